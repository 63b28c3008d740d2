//! When the leader gives up a one-off or release command whose node has fallen silent.
//!
//! Ending the command's job also ends the command, as soon as the node is back.

use common::id::NodeId;
use common::node::Role;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::limits::COMMAND_SILENCE_MAX;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::nodes::NodeRecord;

use crate::plan_builder::PlanBuilder;

/// True if the commands on a node are lost: it was removed, or has been silent for too long.
pub(super) fn are_commands_lost(new_plan: &PlanBuilder<'_>, node: NodeId) -> bool {
    let Some(node) = new_plan.state.node_records().get(&node) else {
        return true;
    };
    deadline_of(node, new_plan.reports.elected).is_some_and(|deadline| new_plan.now >= deadline)
}

/// The times at which an application's commands will count as lost, unless their nodes report again.
pub(crate) fn command_deadlines(state: &State, application: &Application, elected: Timestamp) -> Vec<Timestamp> {
    application
        .runs
        .iter()
        .chain(&application.job)
        .filter_map(|job| state.node_records().get(&state.job_records().get(job)?.builder?))
        .filter_map(|node| deadline_of(node, elected))
        .collect()
}

/// When the commands on a node count as lost. None while the node's heart reports.
///
/// A new leader begins the wait again, because reports had nowhere to go before its election.
fn deadline_of(node: &NodeRecord, elected: Timestamp) -> Option<Timestamp> {
    if !node.silent.contains(&Role::Heart) {
        return None;
    }
    let last_sign = node.silent_since.unwrap_or(node.registered);
    Some(last_sign.max(elected).after(COMMAND_SILENCE_MAX))
}
