//! Restores that have loaded the rows, but not everything else, such as a unique index.
//!
//! The restore fails, and its result becomes a copy (`restores::side_copies`), which a user can repair and swap in.

use common::assignment::PackageReference;
use common::id::{ApplicationId, ServiceName};
use serde::{Deserialize, Serialize};

use crate::data::backups::plans::backups_mut;
use crate::data::jobs::{self, DueOrder};
use crate::data::results::{RecordBackup, cancel_order};
use crate::limits::{COPIES_MAX, MESSAGE_MAX_BYTES, REPLACED_DATA_KEPT};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::backups::orders::OrderKind;
use crate::records::backups::{Backup, BackupLocation, BackupReadInfo};
use crate::records::definitions::DataSource;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::state::State;
use crate::text::truncate;
use crate::transition::Transition;

/// The most bytes of the reason. The rest of the message is for the next steps, which must not be cut off.
const REASON_MAX_BYTES: usize = MESSAGE_MAX_BYTES / 2;

/// Records that a restore is incomplete, and keeps its result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordIncompleteRestore {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The number of the order.
    pub order: u64,
    /// What is missing.
    pub reason: String,
}

impl LogCommand for RecordIncompleteRestore {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let application = state.find_application(self.application)?;
        let order = jobs::pending_order(state, self.application, &self.service, self.order)
            .filter(|order| order.loads_backup() && order.stage.is_none())
            .ok_or_else(|| stale(format!("order {} is not loading a backup", self.order)))?;
        let due = DueOrder { application: self.application, service: self.service.clone(), order: order.clone() };
        let reason = truncate(&self.reason, REASON_MAX_BYTES);

        if let Some(obstacle) = self.obstacle(state, application) {
            cancel_order(change, &due, &format!("{reason}\nThe result was not kept, because {obstacle}"));
            return Ok(Outcome::Done);
        }

        let name = match &order.kind {
            OrderKind::Copy { name, .. } => name.clone(),
            OrderKind::BackUp(_)
            | OrderKind::Adopt(_)
            | OrderKind::Restore { .. }
            | OrderKind::Import(_)
            | OrderKind::Move { .. } => unused_name(application).ok_or_else(|| stale("the copy has no name"))?,
        };
        let argument = state.application_argument(self.application);
        let message = format!(
            "{reason}\nThe result is kept for a week as the copy `{name}`: `pm service shell {argument} {name}` opens \
             it, and `pm service restore {argument} --swap {name}` makes it live"
        );

        keep_copy(change, &due, name);
        RecordBackup::of(&due, Err(message)).apply(change)
    }
}

impl RecordIncompleteRestore {
    /// Why the result must not be kept.
    fn obstacle(&self, state: &State, application: &Application) -> Option<String> {
        // The code of a preview could read the copy, which would never be scrubbed.
        let transfer = state.transfers.get(&self.application);
        if transfer.is_some_and(|transfer| matches!(transfer.source, DataSource::Previewed(_))) {
            return Some("it is the unscrubbed data of a preview".to_owned());
        }

        let service = &self.service;
        let copy_count = application.backups.get(service)?.kept.iter().filter(|backup| backup.copy.is_some()).count();
        (copy_count >= COPIES_MAX).then(|| {
            format!("`{service}` already has {COPIES_MAX} copies: delete one with `pm service backup --delete`")
        })
    }
}

/// The first of `incomplete`, `incomplete-2` and so on that no service or copy of the application has.
fn unused_name(application: &Application) -> Option<ServiceName> {
    let services = application.services.iter().map(|service| &service.name);
    let copies =
        application.backups.values().flat_map(|backups| &backups.kept).filter_map(|backup| backup.copy.as_ref());
    let used: Vec<&str> = services.chain(copies).map(ServiceName::as_str).collect();

    let numbered = (2..=used.len().saturating_add(1)).map(|number| format!("incomplete-{number}"));
    let name = std::iter::once("incomplete".to_owned()).chain(numbered).find(|name| !used.contains(&name.as_str()))?;
    ServiceName::parse(&name).ok()
}

/// Lists what an order has loaded as a copy.
fn keep_copy(change: &mut Transition<'_>, due: &DueOrder, name: ServiceName) {
    let now = change.now();
    let Some(source) = due.order.source() else { return };
    let Some(backups) = backups_mut(change, due.application, &due.service) else { return };

    // The copy is on the server that has replaced a broken one, so the failure must not put the old files back.
    if let Some(order) = &mut backups.wanted
        && let OrderKind::Restore { server_order, .. } = &mut order.kind
    {
        *server_order = None;
    }

    let size = source.restored_size.unwrap_or(source.content.size);
    let location = BackupLocation::Beside { order: due.order.order, is_part: false };
    backups.add(Backup {
        requested_by: due.order.requested_by.clone(),
        expires: Some(now.after(REPLACED_DATA_KEPT)),
        copy: Some(name),
        reading: Some(BackupReadInfo::dated(source.data_time())),
        ..Backup::new(now, PackageReference { size, ..PackageReference::empty() }, location)
    });
}
