//! The nodes that keep the copies of managed PostgreSQL servers, and the services whose files a copy is made from.

use common::api::definitions::Stopped;
use common::application::image::Capability;
use common::id::{ApplicationId, NodeId, ServiceName};
use common::protocol::Feature;
use pacemaker_core::State;
use pacemaker_core::data::archives::plans::is_managed_postgres;
use pacemaker_core::data::backups::nightly;
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::lookups::suitable_nodes::node_has_capability;
use pacemaker_core::lookups::{copies, previews};
use pacemaker_core::records::backups::{Backup, BackupLocation};
use pacemaker_core::records::replication::Replication;
use pacemaker_core::records::services::ServiceReference;

/// A managed PostgreSQL server on a node that can work on its copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CopyHost {
    /// The application that represents the server.
    pub server: ApplicationId,
    /// The node.
    pub node: NodeId,
}

/// The primary of a service, if its copies are servers of their own. Otherwise, they are inside the live server.
pub fn host_of(state: &State, application: ApplicationId, service: &ServiceName) -> Option<CopyHost> {
    if !is_managed_postgres(state, application, service) {
        return None;
    }
    let server = state.server_of(application, service)?;
    let node = server.data_node?;

    // Upgrade from format 7: its pacemakers and hearts know only copies inside the live server.
    let is_supported = state.supports(Feature::ServerCopies) && has_copy_tasks(state, node);
    is_supported.then_some(CopyHost { server: server.id, node })
}

fn has_copy_tasks(state: &State, node: NodeId) -> bool {
    state.node(node).is_some_and(|node| node_has_capability(&node.description, Capability::ServerCopies))
}

/// The other responsive servers of a pair. They may have copies from a time when they were the primary.
pub fn partners(state: &State, primary: CopyHost) -> Vec<CopyHost> {
    other_members(state, primary)
        .filter(|node| !state.is_silent(*node) && has_copy_tasks(state, *node))
        .map(|node| CopyHost { node, ..primary })
        .collect()
}

/// Another server of a pair whose machine does not respond.
pub fn silent_partner(state: &State, primary: CopyHost) -> Option<NodeId> {
    other_members(state, primary).find(|node| state.is_silent(*node))
}

fn other_members(state: &State, primary: CopyHost) -> impl Iterator<Item = NodeId> {
    let record = state.applications().get(&primary.server).and_then(|server| server.replication.as_deref());
    // After a failover, the caller's primary is one of the members.
    record.into_iter().flat_map(Replication::members).filter(move |node| *node != primary.node)
}

/// The numbers of the copies and the replaced data that users can see.
pub fn listed_numbers(state: &State, application: ApplicationId, service: &ServiceName) -> Vec<u64> {
    let backups = copies::backups_of(state, application, service);
    let number_of = |backup: &Backup| match backup.place {
        BackupLocation::Beside { order, .. } => Some(order),
        BackupLocation::Pacemakers
        | BackupLocation::Bucket { .. }
        | BackupLocation::Archive
        | BackupLocation::ArchiveOf(_)
        | BackupLocation::ServerOf(_) => None,
    };
    backups.into_iter().flat_map(|backups| &backups.kept).filter_map(number_of).collect()
}

/// The services with copies that may be on another node than their primary, each with that primary.
pub fn services_with_partners(state: &State) -> Vec<(ServiceReference, CopyHost)> {
    nightly::all_backups(state)
        .filter(|(_, _, backups)| backups.kept.iter().any(|backup| !backup.is_stored()))
        .filter_map(|(application, service, _)| {
            let host = host_of(state, application.id, service)?;
            let service = ServiceReference { application: application.id, service: service.clone() };
            (!partners(state, host).is_empty()).then_some((service, host))
        })
        .collect()
}

/// The service whose archive or server the source of an order is read from. None for a stored backup.
pub fn origin_of(state: &State, due: &DueOrder, source: &Backup) -> Option<ServiceReference> {
    match &source.place {
        BackupLocation::Archive => {
            // The copy of a rehearsal gets its data from the archive of its original.
            let original = state.applications().get(&due.application).and_then(|application| application.copy_of);
            Some(ServiceReference { application: original.unwrap_or(due.application), service: due.service.clone() })
        }
        BackupLocation::ArchiveOf(origin) | BackupLocation::ServerOf(origin) => Some(origin.clone()),
        BackupLocation::Pacemakers | BackupLocation::Bucket { .. } | BackupLocation::Beside { .. } => None,
    }
}

/// True for the air-gapped application in which production's data is scrubbed. A rehearsal's copy is air-gapped too.
pub fn is_for_scrubbing(state: &State, application: ApplicationId) -> bool {
    state.applications().get(&application).is_some_and(|record| record.is_air_gapped && record.copy_of.is_none())
}

/// True for a template: a stopped application without an archive, from which previews are cloned.
pub fn is_template(state: &State, application: ApplicationId) -> bool {
    let Some(application) = state.applications().get(&application) else {
        return false;
    };
    application.stopped == Some(Stopped::All) && previews::is_disposable(state, application)
}
