//! Placement of an application's files (`paasmaker.service.filesystem`): they are on one node, where the whole
//! application runs.
//!
//! The node is chosen when the application first has such files. From then on, every version has the node's key in its
//! placement. When the node is removed, the files are lost (`data::lost`).

use common::application::VersionSpec;
use common::id::{ApplicationId, NodeId, ServiceName};

use crate::limits::DELETED_APPLICATIONS_MAX;
use crate::lookups::file_nodes::{self, can_run};
use crate::lookups::{kept_paths, losses, suitable_nodes};
use crate::records::applications::{Application, LostDirectory, Version};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// Binds a version that is about to be added to the node of its application's files, or chooses a node for them.
pub(crate) fn bind_to_files(
    state: &State,
    application: &mut Application,
    version: &mut Version,
) -> Result<(), Rejection> {
    bind_to_written_files(state, application, version, None)
}

/// Binds a version that repeats another one, if it has directories and no node for them.
pub(crate) fn bind_added_directories(
    state: &State,
    application: &mut Application,
    version: &mut Version,
) -> Result<(), Rejection> {
    let has_directories = version.directories().next().is_some();
    let is_bound = version.spec.instance_types.iter().all(|spec| spec.placement.node.is_some());
    if !has_directories || is_bound || !state.follows(ReplayRule::AddedDirectories) {
        return Ok(());
    }

    losses::check_data(state, application, version)?;
    bind_to_files(state, application, version)
}

/// Like `bind_to_files`, but an application's first kept paths go to the node `written_on` if that node can
/// run the version.
pub(crate) fn bind_to_written_files(
    state: &State,
    application: &mut Application,
    version: &mut Version,
    written_on: Option<NodeId>,
) -> Result<(), Rejection> {
    if version.directories().next().is_none() {
        return Ok(());
    }

    let may_have_written = application.may_have_written();
    let previous_node = application.data_node;
    let node_with_files = previous_node.filter(|node| may_have_written && state.nodes.contains_key(node));

    // Files can only be carried over to kept paths on the node where they were written.
    let is_first_keep = !version.spec.keep.is_empty() && !application.has_files;
    // Under older protocol versions, a directory that was added by command got no node. It is where its writer runs.
    let has_unbound_files =
        application.has_files && previous_node.is_none() && state.follows(ReplayRule::AddedDirectories);
    let node_of_writer = if is_first_keep || has_unbound_files {
        kept_paths::nodes_of_writers(state, application)
            .first()
            .copied()
            .or_else(|| last_node_of(state, application, &version.spec))
    } else {
        None
    };
    let written_on =
        written_on.filter(|id| is_first_keep && state.nodes.get(id).is_some_and(|node| can_run(node, &version.spec)));

    let node =
        written_on.or(node_of_writer).or(node_with_files).or_else(|| file_nodes::node_for_files(state, &version.spec));
    let Some(record) = node.and_then(|node| state.nodes.get(&node)) else {
        return Err(RejectionCode::NotOffered.with(format!(
            "no node can run every instance type of `{}`, which its files (`paasmaker.service.filesystem`) \
             require: change `placement` or `runtime`, or what the nodes have (`pm node show N`)",
            application.name
        )));
    };
    if written_on.is_none() {
        kept_paths::check_writers(state, application, version, record.node.id)?;
    }

    application.data_node = node;
    let key = Some(record.node.description.key.as_str());
    version.pin_to_data_node(key);
    if previous_node != node {
        for version in application.versions.values_mut() {
            version.pin_to_data_node(key);
        }
    }

    if let Some(stranded) = version.types().find(|spec| !suitable_nodes::has_feasible_node(state, spec, &[])) {
        return Err(RejectionCode::NotOffered.with(suitable_nodes::describe_stranded(
            state,
            record,
            stranded.name.as_str(),
        )));
    }
    Ok(())
}

/// The node of the application's latest instance, even a removed instance, among the nodes that can run a version.
fn last_node_of(state: &State, application: &Application, spec: &VersionSpec) -> Option<NodeId> {
    if !state.follows(ReplayRule::KeptPathNode) {
        return None;
    }

    let placed = state.instances_of_application(application).map(|instance| (instance.id, instance.node));
    let removed = application.gone.iter().map(|instance| (instance.id, instance.node));
    placed
        .chain(removed)
        .filter(|(_, node)| state.nodes.get(node).is_some_and(|node| can_run(node, spec)))
        .max()
        .map(|(_, node)| node)
}

/// Runs when a node has a new offer. Looks again for a node for the applications that no other node could run when
/// their own node was removed. Applications that have lost data wait.
pub(crate) fn place_lost_files(change: &mut Transition<'_>) {
    let waiting: Vec<(ApplicationId, NodeId)> = change
        .state
        .applications
        .values()
        .filter(|application| application.lost.is_empty())
        .filter_map(|application| {
            let node = application.data_node?;
            (!change.state.nodes.contains_key(&node)).then_some((application.id, node))
        })
        .collect();

    for (application, node) in waiting {
        leave_node(change, application, node);
    }
}

/// Handles the removal of a node that has files.
pub(crate) fn mark_files_lost(change: &mut Transition<'_>, id: NodeId) {
    let bound: Vec<ApplicationId> = change
        .state
        .applications
        .values()
        .filter(|application| application.data_node == Some(id))
        .map(|application| application.id)
        .collect();

    for application in bound {
        leave_node(change, application, id);
    }
}

/// Moves an application to another node, unless it has data on the removed node.
fn leave_node(change: &mut Transition<'_>, id: ApplicationId, node: NodeId) {
    let has_data = change.state.applications.get(&id).is_some_and(Application::may_have_written);
    if has_data && change.state.follows(ReplayRule::LostData) {
        mark_directories_lost(change, id, node);
    } else {
        reassign_files(change, id, node);
    }
}

/// Chooses another node for the files of an application, if any node can run the application.
pub(crate) fn reassign_files(change: &mut Transition<'_>, id: ApplicationId, lost: NodeId) {
    let node = change
        .state
        .applications
        .get(&id)
        .and_then(|application| file_nodes::new_node_for(change.state, application))
        .filter(|node| *node != lost);
    let Some(key) =
        node.and_then(|node| change.state.nodes.get(&node)).map(|record| record.node.description.key.clone())
    else {
        // The application waits for a suitable node.
        return;
    };

    if let Some(application) = change.application(id) {
        application.data_node = node;
        for version in application.versions.values_mut() {
            version.pin_to_data_node(Some(&key));
        }
    }
}

/// Records that the directories of an application were lost with a node.
fn mark_directories_lost(change: &mut Transition<'_>, id: ApplicationId, node: NodeId) {
    let holds_applications = change.state.follows(ReplayRule::RestoreHolds);
    let Some(application) = change.application(id) else {
        return;
    };

    let names: Vec<ServiceName> = application.directory_names().cloned().collect();
    for name in names {
        let number = application.rotations.get(&name).map_or(0, |rotation| rotation.number);
        application.lost.entry(name).or_insert(LostDirectory { node, number, holds_applications });
    }

    touch_owner(change, id);
}

/// Marks the application that uses a managed server as changed, so that its routes and jobs are updated.
pub(crate) fn touch_owner(change: &mut Transition<'_>, server: ApplicationId) {
    let owner = change
        .state
        .applications
        .get(&server)
        .and_then(|server| server.serves.as_ref())
        .map(|serves| serves.application);
    if let Some(owner) = owner {
        change.touch_application(owner);
    }
}

/// Tells a node to delete a directory of an application.
pub(crate) fn delete_directory(change: &mut Transition<'_>, node: NodeId, id: ApplicationId, directory: String) {
    let index = change.index();
    if let Some(node) = change.node(node) {
        node.deleted_directories.push((id, directory));
        let surplus = node.deleted_directories.len().saturating_sub(DELETED_APPLICATIONS_MAX);
        node.deleted_directories.drain(..surplus);
        node.assignment_generation = index;
    }
}
