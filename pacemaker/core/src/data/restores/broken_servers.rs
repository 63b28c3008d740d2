//! Restores into a managed server that cannot start, has lost its files, or refuses its administrator.
//!
//! ```text
//! EmptyServer ─► the server gets an empty directory ─► the restore continues ─ if it fails ─► it gets its files back
//! ```
//! Both swaps are ordinary restores of the server's own directory, so the replaced files are kept for a week.

use common::assignment::PackageReference;
use common::id::{ApplicationId, ServiceName};
use serde::{Deserialize, Serialize};

use crate::data::backups::plans::backups_mut;
use crate::data::standbys::files::node_of_steady_files;
use crate::data::{backups, jobs, server_pairs};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::{copies, service_kinds};
use crate::records::backups::orders::{BackupOrder, OrderKind};
use crate::records::backups::{Backup, BackupLocation};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::services::ServiceReference;
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// Sets the files of a managed server aside for a restore. Their replacement is next to them, under the restore's
/// [`BackupOrder::loaded_number`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EmptyServer {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The number of the restore's order.
    pub order: u64,
}

impl LogCommand for EmptyServer {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.application;
        let service = &self.service;
        let order = jobs::pending_order(change.state, id, service, self.order);
        let files = replaceable_files(change.state, self);
        let (Some(order), Some(files)) = (order, files) else {
            return Err(stale("the server's files cannot be set aside now"));
        };

        let place = BackupLocation::Beside { order: order.loaded_number(), is_part: false };
        swap_server_files(change, &files, Backup::new(change.now(), PackageReference::empty(), place));

        // The restore remembers the server's own order, so that a failure can swap the files back.
        let swap_order =
            copies::backups_of(change.state, files.application, &files.service).map(|backups| backups.orders);
        if let Some(order) = backups_mut(change, id, service).and_then(|backups| backups.wanted.as_mut())
            && let OrderKind::Restore { server_order, .. } = &mut order.kind
        {
            *server_order = swap_order;
        }

        Ok(Outcome::Done)
    }
}

/// The directory of a service's managed server.
fn server_files(state: &State, id: ApplicationId, service: &ServiceName) -> Option<ServiceReference> {
    let server = state.server_of(id, service)?;
    Some(ServiceReference { application: server.id, service: server.directory_names().next()?.clone() })
}

/// The directory that a restore may set aside. None if the restore has already done that, or could not replace
/// all data in the directory.
pub fn replaceable_files(state: &State, restore: &EmptyServer) -> Option<ServiceReference> {
    let id = restore.application;
    let service = &restore.service;
    let order = jobs::pending_order(state, id, service, restore.order)?;
    let server = state.server_of(id, service)?;

    let is_possible = state.follows(ReplayRule::IndependentRestores)
        && matches!(&order.kind, OrderKind::Restore { source, server_order: None } if source.is_stored())
        && order.stage.is_none()
        && service_kinds::image_server(state, id, service).is_none()
        && node_of_steady_files(state, server).is_some()
        && server.upgrade.is_none()
        && server.orders().next().is_none();
    if !is_possible {
        return None;
    }

    server_files(state, id, service)
}

/// Gives a server its files back after a restore has failed, if the restore had set them aside.
pub(crate) fn return_server_files(
    change: &mut Transition<'_>,
    id: ApplicationId,
    service: &ServiceName,
    restore: &BackupOrder,
) {
    if let Some(order) = restore.server_order()
        && let Some(files) = server_files(change.state, id, service)
    {
        swap_back(change, &files, order);
    }
}

/// Gives a server its files back when its own order ends, if the restore that needed the swap was canceled in the
/// meantime.
pub(crate) fn end_emptying(change: &mut Transition<'_>, server: ApplicationId, swap: &BackupOrder) {
    // Files that a user restores have a number. The replacement from `EmptyServer` has none.
    let is_emptying = swap.source().is_some_and(|files| files.number == 0);
    if !is_emptying {
        return;
    }
    let Some(ServiceReference { application, service }) = change.state.served_by(server) else {
        return;
    };

    let awaited_swap = copies::backups_of(change.state, *application, service)
        .and_then(|backups| backups.wanted.as_ref()?.server_order());
    if awaited_swap != Some(swap.order)
        && let Some(files) = server_files(change.state, *application, service)
    {
        swap_back(change, &files, swap.order);
    }
}

/// Restores the files that this order of the server set aside, unless another order is in progress.
fn swap_back(change: &mut Transition<'_>, files: &ServiceReference, order: u64) {
    let place = BackupLocation::Beside { order, is_part: false };
    if let Some(backups) = copies::backups_of(change.state, files.application, &files.service)
        && backups.wanted.is_none()
        && let Some(set_aside) = backups.kept.iter().find(|backup| backup.place == place).cloned()
    {
        swap_server_files(change, files, set_aside);
    }
}

fn swap_server_files(change: &mut Transition<'_>, files: &ServiceReference, replacement: Backup) {
    server_pairs::unpair(change, files.application);
    let order = BackupOrder::restore(replacement);
    backups::submit_order(change, files.application, &files.service, order);
}
