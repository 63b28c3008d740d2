//! Data directories that upgrades replaced. They stay next to the live one for a week.
//!
//! ```text
//! RecordUpgrade ─► kept until it expires, or until DeleteOldData ─► the leader deletes it ─► RecordOldDataDeleted
//! ```

use common::api::upgrades::UpgradeView;
use common::id::{ApplicationId, ServiceName};
use serde::{Deserialize, Serialize};

use crate::data::upgrades::find_upgradable_server;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Deletes the old data of a service's server before it expires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteOldData {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
}

/// Records that old data has been deleted from its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RecordOldDataDeleted {
    /// The application that represents the server.
    pub server: ApplicationId,
    /// The number of the data.
    pub number: u64,
}

impl LogCommand for DeleteOldData {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("deleted the data of `{}` before its upgrade", self.service);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let server = find_upgradable_server(change.state, self.application, &self.service, None)?;
        if last_upgrade(server).is_none() {
            let reason = format!("`{}` has no data from before an upgrade", self.service);
            return Err(RejectionCode::Invalid.with(reason));
        }

        let id = server.id;
        if let Some(server) = change.application(id) {
            for old in &mut server.old_data {
                old.kept = None;
            }
        }
        Ok(Outcome::Done)
    }
}

impl LogCommand for RecordOldDataDeleted {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.find_application(self.server)?;
        if let Some(server) = change.application(self.server) {
            server.old_data.retain(|old| old.number != self.number);
        }
        Ok(Outcome::Done)
    }
}

/// The last upgrade of a server whose old data is kept, with the number of that data.
pub fn last_upgrade(application: &Application) -> Option<(u64, UpgradeView)> {
    application.old_data.iter().rev().find_map(|old| Some((old.number, old.kept?)))
}
