//! Restores into a managed server that cannot start, has lost its files, or refuses its administrator.
//!
//! ```text
//! EmptyServer ─► the server's files are swapped with none ─► the restore continues ─ if it fails ─► they are swapped back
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
        let (id, service) = (self.application, &self.service);
        let order = change.state.pending_order(id, service, self.order);
        let Some((order, files)) = order.zip(change.state.replaceable_files(self)) else {
            return Err(stale("the server's files cannot be set aside now"));
        };
        let place = BackupLocation::Beside { order: order.loaded_number(), is_part: false };
        change.swap_server_files(&files, Backup::new(change.now(), PackageReference::empty(), place));
        let number = change.state.backups_of(files.application, &files.service).map(|backups| backups.orders);
        if let Some(order) = change.backups(id, service).and_then(|backups| backups.wanted.as_mut())
            && let OrderKind::Restore { server_order, .. } = &mut order.kind
        {
            *server_order = number;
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

    /// The directory that a restore may set aside. None if it has done so, or could not replace all data in it.
    pub fn replaceable_files(&self, restore: &EmptyServer) -> Option<ServiceReference> {
        let (id, service) = (restore.application, &restore.service);
        let (order, server) = (self.pending_order(id, service, restore.order)?, self.server_of(id, service)?);
        let is_possible = self.supports(Feature::IndependentRestores)
            && matches!(&order.kind, OrderKind::Restore { source, server_order: None } if source.is_stored())
            && order.stage.is_none()
            && self.image_server(id, service).is_none()
            && self.node_of_steady_files(server).is_some()
            && server.upgrade.is_none()
            && server.orders().next().is_none();
        is_possible.then(|| self.server_files(id, service))?
    }

    /// True between a crash of a managed server and its next start.
    pub fn has_crashed(&self, server: ApplicationId) -> bool {
        self.applications.get(&server).is_some_and(|server| {
            let mut instances = self.instances_of_application(server);
            instances.any(|instance| {
                instance.assigned
                    && Some(instance.node) == server.data_node
                    && instance.seen.state == InstanceState::Failed
            })
        })
    }

    /// True while the files of a service's managed server are being swapped.
    pub fn is_swapping_server(&self, id: ApplicationId, service: &ServiceName) -> bool {
        let mut orders = self.server_of(id, service).into_iter().flat_map(Application::orders);
        orders.any(BackupOrder::loads_backup)
    }
}

impl Transition<'_> {
    /// Gives a server its files back after a restore has failed, if that had set them aside.
    pub(crate) fn return_server_files(&mut self, id: ApplicationId, service: &ServiceName, restore: &BackupOrder) {
        if let Some((order, files)) = restore.server_order().zip(self.state.server_files(id, service)) {
            self.swap_back(&files, order);
        }
    }

    /// Does the same when a server's own order ends, if the restore that needed it was canceled in the meantime.
    pub(crate) fn end_emptying(&mut self, server: ApplicationId, swap: &BackupOrder) {
        let served = self.state.served_by(server);
        // Files that a user restores have a number.
        if swap.source().is_some_and(|files| files.number == 0)
            && let Some(ServiceReference { application, service }) = served
            && let Some(files) = self.state.server_files(*application, service)
            && self.state.backups_of(*application, service).and_then(|backups| backups.wanted.as_ref()?.server_order())
                != Some(swap.order)
        {
            self.swap_back(&files, swap.order);
        }
    }

    fn swap_back(&mut self, files: &ServiceReference, order: u64) {
        let place = BackupLocation::Beside { order, is_part: false };
        let backups =
            self.state.backups_of(files.application, &files.service).filter(|backups| backups.wanted.is_none());
        if let Some(earlier) = backups.and_then(|backups| backups.kept.iter().find(|kept| kept.place == place)) {
            self.swap_server_files(files, earlier.clone());
        }
    }

    fn swap_server_files(&mut self, files: &ServiceReference, other: Backup) {
        self.unpair(files.application);
        let order = BackupOrder::restore(other);
        self.submit_order(files.application, &files.service, order);
    }
}
