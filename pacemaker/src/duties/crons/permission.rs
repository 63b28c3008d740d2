//! Decides, right before the first byte, whether a recorded attempt may still be sent.
//!
//! Only the pacemaker that recorded an attempt ever sends it, and only once. But another leader may have ended its run
//! since. That is impossible while the record is fresh and this pacemaker leads. Otherwise, as on a busy machine, the
//! pacemaker catches up with the group and looks at the run again: late is better than lost.

use std::sync::Arc;

use common::id::NodeId;
use pacemaker_core::records::crons::decision::CronGrant;
use pacemaker_raft::{Proposer, Replica};
use pacemaker_views::crons::calls::cron_call;

use super::stopwatch::Stopwatch;

/// The most attempts to get a confirmation from the group that is still fresh when it arrives.
const CONFIRMATIONS_MAX: usize = 5;

/// An attempt, and the circumstances of its record.
#[derive(Debug)]
pub(super) struct Permission {
    pub(super) proposer: Proposer,
    pub(super) replica: Arc<Replica>,
    pub(super) grant: CronGrant,
    /// The term in which this pacemaker recorded the attempt.
    pub(super) term: u64,
    pub(super) recorded: Stopwatch,
}

impl Permission {
    /// True if the attempt may be sent now.
    pub(super) async fn is_granted(&self) -> bool {
        let status = self.proposer.status();
        let still_leads = status.is_leader && status.term == self.term;
        if self.recorded.is_fresh() && still_leads && self.proposer.has_quorum() {
            return true;
        }

        for _ in 0..CONFIRMATIONS_MAX {
            let since_asking = self.recorded.restarted();
            if self.proposer.barrier().await.is_err() || !self.is_still_wanted() {
                return false;
            }
            if since_asking.is_fresh() {
                return true;
            }
        }
        false
    }

    /// True if the state has the attempt as running here, and some of its time is left.
    fn is_still_wanted(&self) -> bool {
        let me = NodeId(self.proposer.local_id());
        let call = self.replica.read(|state| cron_call(state, self.grant, me));
        call.is_some_and(|call| !self.recorded.time_left(call.timeout).is_zero())
    }
}
