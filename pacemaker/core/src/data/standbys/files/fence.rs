//! The fence of files whose standby takes over by itself.
//!
//! ```text
//! Offer ─► Offered ─Pair─► Pairing ─Arm─► Armed ─Revoke─► Revoked ─Expire─► Expired ─► TakeOverTogether
//!                 Release ends the fence in any phase, and the primary then needs no lease
//! ```
//! `pacemaker_views::data::standbys::files::fence` finds the next step in the reports of both nodes, and [`StepFence`]
//! records it. Only then do the nodes get their new roles.
//!
//! **Invariant:** a fence is `Expired` only while no process on the primary's node sees the files. `Arm` needs the
//! primary's report that they all end with its lease, and `Expire` the standby's report that the last lease is over.

use std::net::SocketAddr;

use common::id::ApplicationId;
use serde::{Deserialize, Serialize};

use crate::data::file_copies;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::replication::{FencePhase, FileFence};
use crate::state::State;
use crate::transition::Transition;

/// Records a decision of the leader about the fence of an application's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepFence {
    /// The application that has the files.
    pub application: ApplicationId,
    /// The epoch that the decision is based on; none if there was no fence.
    pub epoch: Option<u64>,
    /// The decision.
    pub step: FenceStep,
}

/// A decision about a fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FenceStep {
    /// The node with the complete copy begins to grant leases.
    Offer,
    /// The primary asks for its lease at this address.
    Pair(SocketAddr),
    /// The primary has processes that would not end with its lease.
    MarkUnwatched,
    /// The primary's processes end with its lease.
    Arm,
    /// The standby stops granting leases.
    Revoke,
    /// The last lease is over.
    Expire,
    /// The primary continues without a lease, and its standby cannot take over by itself.
    Release,
}

impl LogCommand for StepFence {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let new_epoch = change.index().0;
        let owner = change.state.find_application(self.application)?;
        let current = owner.file_standby.fence;
        if current.map(|fence| fence.epoch) != self.epoch {
            return Err(stale("the fence has changed"));
        }

        let outdated = || stale("the fence is in another phase");
        let fence = match (current, self.step) {
            (_, FenceStep::Release) => None,
            (None, FenceStep::Offer) => Some(offer(owner, new_epoch).ok_or_else(outdated)?),
            (None, _) => return Err(outdated()),
            (Some(fence), step) => Some(advance(fence, step).ok_or_else(outdated)?),
        };

        file_copies::update_file_standby(change, self.application, |record| record.fence = fence);
        Ok(Outcome::Done)
    }
}

/// A new fence between the live files and their complete copy, if the owner wants one.
fn offer(owner: &Application, epoch: u64) -> Option<FileFence> {
    if !owner.file_standby.is_automatic {
        return None;
    }

    let (copy, _) = owner.file_standby.complete?;
    Some(FileFence { epoch, primary: owner.data_node?, standby: copy.node, address: None, phase: FencePhase::Offered })
}

/// The fence after a step, if the step is possible in its phase.
fn advance(mut fence: FileFence, step: FenceStep) -> Option<FileFence> {
    fence.phase = match (fence.phase, step) {
        (FencePhase::Offered, FenceStep::Pair(address)) => {
            fence.address = Some(address);
            FencePhase::Pairing
        }
        (FencePhase::Pairing | FencePhase::Armed, FenceStep::MarkUnwatched) => FencePhase::Unwatched,
        (FencePhase::Pairing | FencePhase::Unwatched, FenceStep::Arm) => FencePhase::Armed,
        (FencePhase::Armed, FenceStep::Revoke) => FencePhase::Revoked,
        (FencePhase::Revoked, FenceStep::Expire) => FencePhase::Expired,
        _ => return None,
    };
    Some(fence)
}
