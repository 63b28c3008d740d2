//! Restores into a managed server that cannot start, has lost its files, or refuses its administrator.
//!
//! ```text
//! EmptyServer ─► the server gets an empty directory ─► the restore continues ─ if it fails ─► it gets its files back
//! ```
//! Both swaps are ordinary restores of the server's own directory, so the replaced files are kept for a week.

use common::assignment::PackageReference;
use common::id::{ApplicationId, ServiceName};
use common::instance::InstanceState;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::backups::orders::{BackupOrder, OrderKind};
use crate::records::backups::{Backup, BackupLocation};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::services::ServiceReference;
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
    const NEEDS: Option<Feature> = Some(Feature::IndependentRestores);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.application;
        let service = &self.service;
        let order = change.state.pending_order(id, service, self.order);
        let files = change.state.replaceable_files(self);
        let (Some(order), Some(files)) = (order, files) else {
            return Err(stale("the server's files cannot be set aside now"));
        };

        let place = BackupLocation::Beside { order: order.loaded_number(), is_part: false };
        change.swap_server_files(&files, Backup::new(change.now(), PackageReference::empty(), place));

        // The restore remembers the server's own order, so that a failure can swap the files back.
        let swap_order = change.state.backups_of(files.application, &files.service).map(|backups| backups.orders);
        if let Some(order) = change.backups(id, service).and_then(|backups| backups.wanted.as_mut())
            && let OrderKind::Restore { server_order, .. } = &mut order.kind
        {
            *server_order = swap_order;
        }

        Ok(Outcome::Done)
    }
}

impl State {
    /// The directory of a service's managed server.
    fn server_files(&self, id: ApplicationId, service: &ServiceName) -> Option<ServiceReference> {
        let server = self.server_of(id, service)?;
        Some(ServiceReference { application: server.id, service: server.directory_names().next()?.clone() })
    }

    /// The directory that a restore may set aside. None if the restore has already done that, or could not replace
    /// all data in the directory.
    pub fn replaceable_files(&self, restore: &EmptyServer) -> Option<ServiceReference> {
        let id = restore.application;
        let service = &restore.service;
        let order = self.pending_order(id, service, restore.order)?;
        let server = self.server_of(id, service)?;

        let is_possible = self.supports(Feature::IndependentRestores)
            && matches!(&order.kind, OrderKind::Restore { source, server_order: None } if source.is_stored())
            && order.stage.is_none()
            && self.image_server(id, service).is_none()
            && self.node_of_steady_files(server).is_some()
            && server.upgrade.is_none()
            && server.orders().next().is_none();
        if !is_possible {
            return None;
        }

        self.server_files(id, service)
    }

    /// True between a crash of a managed server and its next start.
    pub fn has_crashed(&self, server: ApplicationId) -> bool {
        self.applications.get(&server).is_some_and(|server| {
            self.instances_of_application(server).any(|instance| {
                instance.assigned
                    && Some(instance.node) == server.data_node
                    && instance.seen.state == InstanceState::Failed
            })
        })
    }

    /// True while the files of a service's managed server are being swapped.
    pub fn is_swapping_server(&self, id: ApplicationId, service: &ServiceName) -> bool {
        self.server_of(id, service).into_iter().flat_map(Application::orders).any(BackupOrder::loads_backup)
    }
}

impl Transition<'_> {
    /// Gives a server its files back after a restore has failed, if the restore had set them aside.
    pub(crate) fn return_server_files(&mut self, id: ApplicationId, service: &ServiceName, restore: &BackupOrder) {
        if let Some(order) = restore.server_order()
            && let Some(files) = self.state.server_files(id, service)
        {
            self.swap_back(&files, order);
        }
    }

    /// Gives a server its files back when its own order ends, if the restore that needed the swap was canceled in the
    /// meantime.
    pub(crate) fn end_emptying(&mut self, server: ApplicationId, swap: &BackupOrder) {
        // Files that a user restores have a number. The replacement from `EmptyServer` has none.
        let is_emptying = swap.source().is_some_and(|files| files.number == 0);
        if !is_emptying {
            return;
        }
        let Some(ServiceReference { application, service }) = self.state.served_by(server) else {
            return;
        };

        let awaited_swap =
            self.state.backups_of(*application, service).and_then(|backups| backups.wanted.as_ref()?.server_order());
        if awaited_swap != Some(swap.order)
            && let Some(files) = self.state.server_files(*application, service)
        {
            self.swap_back(&files, swap.order);
        }
    }

    /// Restores the files that this order of the server set aside, unless another order is in progress.
    fn swap_back(&mut self, files: &ServiceReference, order: u64) {
        let place = BackupLocation::Beside { order, is_part: false };
        if let Some(backups) = self.state.backups_of(files.application, &files.service)
            && backups.wanted.is_none()
            && let Some(set_aside) = backups.kept.iter().find(|backup| backup.place == place).cloned()
        {
            self.swap_server_files(files, set_aside);
        }
    }

    fn swap_server_files(&mut self, files: &ServiceReference, replacement: Backup) {
        self.unpair(files.application);
        let order = BackupOrder::restore(replacement);
        self.submit_order(files.application, &files.service, order);
    }
}
