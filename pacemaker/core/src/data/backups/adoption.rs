//! Adopting a backup in a bucket that the cluster does not know, for example after recovery from an older copy of its
//! state. The leader reads the whole object, to learn its size and digest.

use common::id::{ApplicationId, ServiceName};
use serde::{Deserialize, Serialize};

use crate::data::backups::{buckets, submit_order};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::copies;
use crate::records::backups::orders::{BackupOrder, OrderKind};
use crate::records::backups::{BackupLocation, UnknownObject};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Adds an unknown object in a bucket to the backups of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptBackup {
    /// The application that gets the backup.
    pub application: ApplicationId,
    /// The service that gets the backup.
    pub service: ServiceName,
    /// The object.
    pub object: UnknownObject,
}

impl LogCommand for AdoptBackup {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("added a backup from a bucket to `{}`", self.service);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        copies::check_backed_up(change.state, application, &self.service)?;

        if application.backups.get(&self.service).is_some_and(|backups| backups.wanted.is_some()) {
            let reason =
                format!("a backup of `{}` is being made or restored: wait until it has finished", self.service);
            return Err(RejectionCode::Busy.with(reason));
        }
        if let BackupLocation::Bucket { key, .. } = &self.object.place
            && buckets::known_objects(change.state).contains(key)
        {
            let reason = format!("`{key}` already belongs to a backup");
            return Err(RejectionCode::Invalid.with(reason));
        }

        let order = BackupOrder::new(OrderKind::Adopt(self.object.clone()));
        submit_order(change, self.application, &self.service, order);
        Ok(Outcome::Done)
    }
}
