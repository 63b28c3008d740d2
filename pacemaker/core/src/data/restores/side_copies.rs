//! Copies: a backup is restored next to the live data under a name, to be inspected and perhaps made live.
//!
//! This is the first half of a restore. The copy is listed as a backup for a week, and restoring that backup is the
//! second half.

use common::id::{ApplicationId, ServiceName};
use common::manifest::service::{ExportedData, exported_data, runs_in_image};
use serde::{Deserialize, Serialize};

use crate::data::backups::{self, stored_backup};
use crate::limits::COPIES_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::{copies, data_owners, losses, service_kinds};
use crate::records::backups::Backup;
use crate::records::backups::orders::{BackupOrder, OrderKind};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Orders a copy of a backup next to the live data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyBackup {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The number of the backup; the latest if none is given.
    pub backup: Option<u64>,
    /// The name of the copy.
    pub name: ServiceName,
}

impl LogCommand for CopyBackup {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("restored a backup of `{}` as the copy `{}`", self.service, self.name);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        self.order(change, None)
    }
}

impl CopyBackup {
    /// Orders the copy. An `unlisted` source takes the place of the backup.
    pub(crate) fn order(&self, change: &mut Transition<'_>, unlisted: Option<Backup>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let service = &self.service;
        let application = state.find_application(self.application)?;
        copies::check_backed_up(state, application, service)?;
        data_owners::check_not_moving(state, application, service)?;
        losses::check_not_lost(state, application, service)?;
        self.check_possible(state)?;

        let source = match unlisted {
            Some(source) => source,
            None => stored_backup(state, self.application, service, self.backup)?,
        };
        let order = BackupOrder::new(OrderKind::Copy { source, name: self.name.clone() });
        if application.is_new_order(service, &order)? {
            backups::submit_order(change, self.application, service, order);
        }
        Ok(Outcome::Done)
    }

    /// Refuses a copy that cannot be made. A copy is opened like a service, so no service or copy may have its name.
    pub(crate) fn check_possible(&self, state: &State) -> Result<(), Rejection> {
        let name = &self.name;
        let service = &self.service;
        let application = state.find_application(self.application)?;
        let kind = service_kinds::kind_by_name(state, application, service);
        let has_no_copies = |kind| exported_data(kind) == ExportedData::All || runs_in_image(kind);

        let copies = application.backups.iter().flat_map(|(original, backups)| {
            backups.kept.iter().filter(|backup| backup.copy.is_some()).map(move |backup| (original, backup))
        });
        let namesake = copies.clone().find(|(_, backup)| backup.copy.as_ref() == Some(name));

        let reason = if kind.as_ref().is_some_and(|kind| has_no_copies(kind.as_str())) {
            format!("`{service}` cannot have copies: restore its backup into another application")
        } else if application.services.iter().any(|spec| spec.name == *name) {
            format!("`{name}` is the name of a service: choose another one for the copy")
        } else if let Some((original, backup)) = namesake {
            format!(
                "there is already a copy `{name}`: choose another name, or delete it with \
                 `pm service backup {} {original} --delete {}`",
                application.name, backup.number
            )
        } else if copies.filter(|(original, _)| *original == service).count() >= COPIES_MAX {
            format!(
                "`{service}` has {COPIES_MAX} copies, which is the limit: delete one with `pm service backup --delete`"
            )
        } else {
            return Ok(());
        };
        Err(RejectionCode::Invalid.with(reason))
    }
}
