//! Data that a restore or an import replaced. It stays next to the live data for a week, as one more backup.
//!
//! ```text
//! RecordBackup ─► kept until `expires` ─► DeleteBackup ─► discarded ─► the leader deletes the data ─► RecordCleanup
//! ```
//! Nothing is deleted from a server before the state records the deletion. A restore also deletes the replaced data
//! that exceeds the limit (`displaced_data`).

use common::id::{ApplicationId, ServiceName};
use serde::{Deserialize, Serialize};

use crate::data::backups::plans::backups_mut;
use crate::limits::REPLACED_COPIES_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::copies;
use crate::records::applications::Application;
use crate::records::backups::orders::BackupOrder;
use crate::records::backups::{Backup, BackupLocation, Backups};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::replay::ReplayRule;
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

        remove_backup(backups, &backup);
        if let Some(application) = change.application(application) {
            application.remove_from_points(service, |backup| backup == Some(self.number));
        }
        Ok(Outcome::Done)
    }
}

fn remove_backup(backups: &mut Backups, backup: &Backup) {
    backups.kept.retain(|kept| kept.number != backup.number);
    // The alarm about a backup that failed its test ends with that backup.
    backups.tested.take_if(|test| test.backup == backup.number && test.failure.is_some());
    if let BackupLocation::Beside { order, .. } = backup.place {
        backups.discarded.insert(order);
    }
}

/// The replaced data that a service gives up when its live data is replaced once more.
///
/// Replaced data may have writes that no backup has. So the oldest copy stays, which is from before a series of
/// attempts, and so does the newest. A protected application keeps all copies. So does a managed server, because
/// nobody is asked before its files are set aside.
pub fn displaced_data<'a>(state: &State, application: &'a Application, service: &ServiceName) -> Vec<&'a Backup> {
    let keeps_all = application.protection.is_some() || application.serves.is_some();
    if keeps_all || !state.follows(ReplayRule::ReplacedDataLimit) {
        return Vec::new();
    }

    // A machine that is away cannot delete its data.
    let replaced: Vec<&Backup> = application
        .backups
        .get(service)
        .into_iter()
        .flat_map(|backups| &backups.kept)
        .filter(|backup| backup.is_replaced_data() && backup.left_on.is_none())
        .collect();
    let surplus = replaced.len().saturating_add(1).saturating_sub(REPLACED_COPIES_MAX);
    replaced.into_iter().skip(1).take(surplus).collect()
}

/// Deletes the displaced data of a service, because an order has succeeded and is about to add more replaced data.
pub(crate) fn make_room(change: &mut Transition<'_>, id: ApplicationId, service: &ServiceName, order: &BackupOrder) {
    // Replaced data that becomes live again leaves its own place free.
    let swaps_back = order.source().is_some_and(|source| source.is_replaced_data() && !source.is_stored());
    if !order.replaces_data() || swaps_back {
        return;
    }
    let Some(application) = change.state.applications.get(&id) else {
        return;
    };

    let displaced: Vec<Backup> = displaced_data(change.state, application, service).into_iter().cloned().collect();
    for backup in &displaced {
        if let Some(backups) = backups_mut(change, id, service) {
            remove_backup(backups, backup);
        }
    }
}
