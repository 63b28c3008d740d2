//! Files that users upload in order to restore them. Each is listed as a backup for a week.

use common::api::backups::BackupReason;
use common::assignment::PackageReference;
use common::id::{ApplicationId, ServiceName};
use serde::{Deserialize, Serialize};

use crate::data::backups::plans::{self, backups_mut};
use crate::data::backups::{buckets, check_stored};
use crate::limits::REPLACED_DATA_KEPT;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::copies;
use crate::records::backups::{Backup, BackupLocation};
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// Adds an uploaded file, which is already stored, to the backups of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddUpload {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The bytes.
    pub content: PackageReference,
    /// Their location.
    pub place: BackupLocation,
    /// Their size without compression.
    pub restored_size: Option<u64>,
}

impl LogCommand for AddUpload {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("uploaded a backup of `{}`", self.service);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        check_upload(change.state, self.application, &self.service)?;
        check_stored(change.state, &self.content, &self.place)?;
        buckets::record_object(change.state, &self.place);

        let now = change.now();
        let protocol = change.state.protocol;
        let backup = Backup {
            requested_by: change.author.clone(),
            restored_size: self.restored_size,
            expires: Some(now.after(REPLACED_DATA_KEPT)),
            occasion: Some(BackupReason::Upload),
            ..Backup::new(now, self.content.clone(), self.place.clone())
        };
        if let Some(backups) = backups_mut(change, self.application, &self.service) {
            backups.add(backup);
            plans::prune(backups, protocol);
        }

        Ok(Outcome::Done)
    }
}

/// Checks that a service can have backups, before any bytes are stored.
///
/// # Errors
/// If there is no such service, or its kind has no backups.
pub fn check_upload(state: &State, id: ApplicationId, service: &ServiceName) -> Result<(), Rejection> {
    copies::check_backed_up(state, state.find_application(id)?, service)
}
