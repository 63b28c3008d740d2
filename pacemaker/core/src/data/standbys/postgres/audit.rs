//! Describes the steps of a database's replication for the audit log.

use crate::data::standbys::postgres::{ReplicationStep, StepReplication};
use crate::log_command::AuditMessage;
use crate::state::State;

/// The entry of the audit log for a step that is about to be taken, if it is worth one.
pub(super) fn describe_step(state: &State, command: &StepReplication) -> Option<AuditMessage> {
    let server = state.applications.get(&command.server)?;
    let served = server.serves.as_ref()?;
    let record = server.replication.as_deref()?;
    let service = &served.service;
    let primary = state.describe_node(server.data_node?);
    let standby = || record.standby.map(|node| state.describe_node(node));

    let text = match &command.step {
        ReplicationStep::Place(node) => {
            format!("started a standby of `{service}` on {}", state.describe_node(*node))
        }
        ReplicationStep::Confirm => {
            format!("found the standby of `{service}` on {} in sync", standby()?)
        }
        ReplicationStep::Unpair => format!("let `{service}` continue without its standby on {}", standby()?),
        ReplicationStep::Promote(reason) => {
            format!("promoted the standby of `{service}` on {} in place of {primary}: {reason}", standby()?)
        }
        ReplicationStep::Follow => format!(
            "promoted the standby of `{service}` on {} in place of {primary}: its application could not reach it",
            standby()?
        ),
        ReplicationStep::Adopt(node, _) => {
            format!("found the primary of `{service}` on {}", state.describe_node(*node))
        }
        ReplicationStep::Pair
        | ReplicationStep::Forget(_)
        | ReplicationStep::EndMove(_)
        | ReplicationStep::Report(_)
        | ReplicationStep::UpdateStandby
        | ReplicationStep::EndUpdate(_)
        | ReplicationStep::HoldClients
        | ReplicationStep::ReleaseClients
        | ReplicationStep::Finish => return None,
    };

    Some(AuditMessage::application(served.application, text))
}
