//! Checks whether the standby of files can take over, and advises users whose machine is down.

use common::id::{ApplicationId, NodeId, ServiceName};
use common::time::Timestamp;

use crate::lookups::copies::copies_of;
use crate::lookups::{data_owners, file_nodes, stored_data};
use crate::records::applications::Application;
use crate::records::replication::NodeCopy;
use crate::state::State;

/// A takeover that is possible now.
#[derive(Debug)]
pub struct TakeoverPlan {
    /// The node that has the live files, and is down.
    pub(crate) from: NodeId,
    /// The copy that replaces the live files.
    pub(crate) copy: NodeCopy,
    /// The copy has all writes before this time.
    at: Timestamp,
}

/// Returns the takeover that is possible for the files of an application, or else the reason why there is none.
pub fn check_takeover(state: &State, owner: &Application) -> Result<TakeoverPlan, String> {
    if owner.replication.is_some() {
        return Err("the standby of a PostgreSQL takes over by itself".to_owned());
    }
    let Some((from, (copy, at))) = owner.data_node.zip(owner.file_standby.complete) else {
        return Err("it has no standby with a complete copy".to_owned());
    };
    if owner.orders().filter_map(|order| order.moves()).any(|moves| moves.has_arrived || moves.is_takeover) {
        return Err("it is being moved: wait, or abort its job, which `pm job list` shows".to_owned());
    }
    if !state.is_silent(from) {
        let source = state.describe_node(from);
        let command = stored_data::move_command(state, owner).unwrap_or_default();
        return Err(format!("{source} responds, so no write needs to be lost: run {command}"));
    }

    let node = copy.node;
    let target = state.describe_node(node);
    if is_being_emptied(state, node) {
        return Err(format!(
            "its standby is on {target}, which is drained: `pm node undrain {node}` lets it take over"
        ));
    }
    if !file_nodes::can_take_files(state, owner, node) {
        return Err(format!(
            "its standby is on {target}, which cannot run it now: \
             `pm node show {node}` shows its state and what it has"
        ));
    }

    Ok(TakeoverPlan { from, copy, at })
}

/// The advice for a service whose only machine does not respond.
pub fn silent_machine(state: &State, application: &Application, service: &ServiceName) -> Option<String> {
    let (owner, _) = data_owners::owner_of_files(state, application, service).ok()?;
    let node = owner.data_node?;
    if !state.is_node(node) || !state.is_silent(node) || owner.replication.is_some() {
        return None;
    }

    let (application, service) = data_owners::owning_service(state, application, service)?;
    let advice = takeover_advice(state, owner).unwrap_or_else(|| {
        let name = state.application_argument(application.id);
        let has_copy =
            copies_of(state, application, service).iter().any(|copy| copy.is_stored() && copy.survives(node));
        let ending = if has_copy { "`" } else { " --empty`, because it has no backup" };
        let first_step =
            if file_nodes::new_node_for(state, owner).is_some() { "" } else { "add a machine that can run it, " };
        format!("{first_step}run `pm node remove {node}` and then `pm service restore {name} {service}{ending}")
    });

    Some(format!(
        "the data of `{service}` is on {}, which does not respond: \
         start that machine, or if it is lost for good, {advice}",
        state.describe_node(node),
    ))
}

/// True if a node should give its standbys to other nodes. A node that only reboots keeps them.
pub fn is_being_emptied(state: &State, node: NodeId) -> bool {
    state.nodes.get(&node).is_some_and(|node| node.is_draining && !node.is_shutting_down)
}

/// The command that lets a standby take over.
pub fn takeover_command(state: &State, owner: ApplicationId) -> Option<String> {
    let (application, service) = data_owners::service_with_files(state, owner)?;
    Some(format!("`pm service takeover {} {service}`", state.application_argument(application)))
}

/// Advice for taking over with the standby of files whose machine is down. None if a takeover is not possible.
pub fn takeover_advice(state: &State, owner: &Application) -> Option<String> {
    let TakeoverPlan { copy, at, .. } = check_takeover(state, owner).ok()?;
    Some(format!(
        "{} continues with the standby on {}, which has all writes before {at}",
        takeover_command(state, owner.id)?,
        state.describe_node(copy.node)
    ))
}

/// For files whose machine is down: the advice for a takeover, or why their complete copy cannot take over now.
pub fn describe_last_copy(state: &State, owner: &Application) -> Option<String> {
    let is_down = owner.data_node.is_some_and(|node| state.is_silent(node));
    if !is_down || owner.file_standby.complete.is_none() {
        return None;
    }

    takeover_advice(state, owner).or_else(|| check_takeover(state, owner).err())
}
