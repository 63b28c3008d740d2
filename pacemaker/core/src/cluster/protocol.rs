//! Activating a protocol version.

use common::id::ApplicationId;
use common::protocol::ProtocolVersion;
use serde::{Deserialize, Serialize};

use crate::data::backups::buckets;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// Activates a protocol version that every pacemaker supports, as the leader has found. Its new rules apply from this
/// entry on, which programs with an earlier version never see.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptProtocol {
    /// The protocol version.
    #[serde(rename = "release")]
    pub protocol: ProtocolVersion,
}

impl LogCommand for AdoptProtocol {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// Adopts the protocol version unless the active version is at least as new. The cluster never goes back.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if self.protocol <= change.state.protocol {
            return Ok(Outcome::Done);
        }

        change.state.protocol = self.protocol;
        buckets::record_objects_of_backups(change.state);
        if change.state.follows(ReplayRule::Isolation) {
            // A new mesh makes the nodes report their addresses again, which could not be stored before.
            change.renew_firewalls();
        }

        // Mark every application as touched, because the new rules may change the goals of its instances.
        let applications: Vec<ApplicationId> = change.state.applications.keys().copied().collect();
        for application in applications {
            change.touch_application(application);
        }

        Ok(Outcome::Done)
    }
}
