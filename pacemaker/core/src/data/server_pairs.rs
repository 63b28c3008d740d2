//! Changes the roles and the epoch of a managed PostgreSQL server and its standby.
//!
//! `standbys::postgres` explains the life of such a pair.

use common::id::{ApplicationId, InstanceId, NodeId};
use common::instance::InstanceGoal;

use crate::instances::placing;
use crate::records::applications::{Application, VersionTarget};
use crate::records::instances::Exposure;
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::replication::{Replication, StandbyPhase};
use crate::transition::Transition;

/// Refuses to stop a managed server for a move or an upgrade while its standby is being removed.
pub(crate) fn check_standby_gone(application: &Application) -> Result<(), Rejection> {
    if application.replication.as_ref().is_none_or(|record| record.is_wanted) {
        return Ok(());
    }

    let reason = format!(
        "the standby of `{}` is still being removed: wait, or if its machine is lost, run `pm node remove`",
        application.name
    );
    Err(RejectionCode::Busy.with(reason))
}

/// Keeps a standby from taking over until it has caught up again, because its primary gets other data.
pub(crate) fn unpair(change: &mut Transition<'_>, id: ApplicationId) {
    if let Some(server) = change.state.applications.get(&id)
        && let Some(primary) = server.data_node
        && let Some(mut record) = server.replication.as_deref().cloned()
    {
        record.phase = StandbyPhase::Joining;
        next_epoch(change, &mut record);
        set_servers(change, id, primary, Some(record));
    }
}

/// Begins a new epoch. It is at least the index of the log, so epochs also grow when a server gets a new record.
pub(crate) fn next_epoch(change: &Transition<'_>, record: &mut Replication) {
    record.epoch = record.epoch.saturating_add(1).max(change.index().0);
}

/// Stores the roles, and gives an instance to exactly the nodes that have a role.
pub(crate) fn set_servers(
    change: &mut Transition<'_>,
    id: ApplicationId,
    primary: NodeId,
    record: Option<Replication>,
) {
    let members: Vec<NodeId> = record.iter().flat_map(Replication::members).collect();
    let old_record = change.state.applications.get(&id).and_then(|server| server.replication.as_deref());
    let former_members: Vec<NodeId> = old_record
        .into_iter()
        .flat_map(Replication::members)
        .filter(|node| *node != primary && !members.contains(node))
        .collect();

    // The assignment of a node names the role of its server, so each of these nodes needs a new assignment.
    let index = change.index();
    for node in members.iter().copied().chain([primary]) {
        if let Some(node) = change.node(node) {
            node.assignment_generation = index;
        }
    }

    let has_standby = record.as_ref().is_some_and(|record| record.standby.is_some());
    let quantity = if has_standby { 2 } else { 1 };
    let primary_key = change.state.nodes.get(&primary).map(|node| node.node.description.key.clone());
    let Some(server) = change.application(id) else {
        return;
    };

    server.data_node = Some(primary);
    server.replication = record.map(Box::new);
    for version in server.versions.values_mut() {
        if primary_key.is_some() {
            version.pin_to_data_node(primary_key.as_deref());
        }
        for count in version.quantities.values_mut() {
            *count = quantity;
        }
    }

    assign_member_instances(change, id, &members, &former_members);
}

/// Stops the instances on former members of a pair, and starts an instance on each member that has none.
fn assign_member_instances(
    change: &mut Transition<'_>,
    id: ApplicationId,
    members: &[NodeId],
    former_members: &[NodeId],
) {
    let Some(version) = change.state.applications.get(&id).and_then(Application::current_version) else {
        return;
    };
    let target = VersionTarget::new(id, version.number);
    let instance_type = version.quantities.keys().next().cloned();

    let instances = || change.state.instances_of(version).filter(|instance| instance.assigned);
    let missing: Vec<NodeId> =
        members.iter().copied().filter(|node| instances().all(|instance| instance.node != *node)).collect();
    let surplus: Vec<InstanceId> =
        instances().filter(|instance| former_members.contains(&instance.node)).map(|instance| instance.id).collect();

    for instance in surplus {
        change.set_exposure(instance, Exposure::Out);
        change.set_goal(instance, InstanceGoal::Registered, false);
    }
    if let Some(instance_type) = instance_type {
        for node in missing {
            placing::add_instance(change, target, &instance_type, node, InstanceGoal::Running);
        }
    }
}
