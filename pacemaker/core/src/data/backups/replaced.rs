//! Data that a restore or an import replaced. It stays next to the live data for a week, as one more backup.
//!
//! ```text
//! RecordBackup ─► kept until `expires` ─► DeleteBackup ─► discarded ─► the leader deletes the data ─► RecordCleanup
//! ```
//! Nothing is deleted from a server before the state records the deletion.

use common::id::{ApplicationId, ServiceName};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::data::backups::plans::backups_mut;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::copies;
use crate::records::backups::BackupLocation;
use crate::records::backups::orders::BackupOrder;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Deletes a backup, or replaced data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteBackup {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The number of the backup.
    pub number: u64,
}

impl LogCommand for DeleteBackup {
    const NEEDS: Option<Feature> = Some(Feature::ReplacedData);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("deleted backup {} of `{}`", self.number, self.service);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = self.application;
        let service = &self.service;
        change.state.find_application(application)?;
        let backup = copies::backup(change.state, application, service, Some(self.number))?;

        let Some(backups) = backups_mut(change, application, service) else {
            return Ok(Outcome::Done);
        };
        let source = backups.wanted.as_ref().and_then(BackupOrder::source);
        if source.is_some_and(|source| source.number == self.number) {
            let reason = format!("backup {} of `{service}` is being restored", self.number);
            return Err(RejectionCode::Busy.with(reason));
        }

        backups.kept.retain(|kept| kept.number != self.number);
        // The alarm about a backup that failed its test ends with that backup.
        backups.tested.take_if(|test| test.backup == self.number && test.failure.is_some());
        if let BackupLocation::Beside { order, .. } = backup.place {
            backups.discarded.insert(order);
        }

        if let Some(application) = change.application(application) {
            application.remove_from_points(service, |backup| backup == Some(self.number));
        }
        Ok(Outcome::Done)
    }
}
