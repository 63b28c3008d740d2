//! Draining a node, and removing it.

use common::grace::ShorteningReason;
use common::id::{InstanceId, NodeId};
use common::instance::InstanceState;
use common::job::StepName;
use common::node::Role;
use common::protocol::Feature;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::applications::files::mark_files_lost;
use crate::crons::assigned::{commands_on, lose_commands_on};
use crate::data::abort::cancel_orders_on;
use crate::data::lost::lost_with;
use crate::data::only_copies::{check_only_copies, only_copies};
use crate::data::standbys::files::remove_from_file_standbys;
use crate::data::standbys::postgres;
use crate::instances::{grace, leases};
use crate::jobs::build::lose_builder;
use crate::limits::REMOVED_NODES_KEPT;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::data_owners;
use crate::nodes::describe::{self, node_not_found};
use crate::nodes::silence::{self, refresh_node_state};
use crate::records::jobs::JobRecord;
use crate::records::nodes::NodeRecord;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// Drains a node: it gets no new instances, and its instances are stopped when their replacements serve elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainNode {
    /// The node.
    pub node: NodeId,
}

impl LogCommand for DrainNode {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let text = format!("drained {}", state.describe_node(self.node));
        Some(AuditMessage::cluster(text))
    }

    /// Draining a drained node changes nothing.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        set_draining(change, self.node, true)
    }
}

/// Ends the draining of a node, so that it gets instances again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndrainNode {
    /// The node.
    pub node: NodeId,
}

impl LogCommand for UndrainNode {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let text = format!("undrained {}", state.describe_node(self.node));
        Some(AuditMessage::cluster(text))
    }

    /// Repeating it changes nothing.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        set_draining(change, self.node, false)
    }
}

/// Shortens the grace period of the workers that are finishing on a node, so that its drain need not wait for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopWorkers {
    /// The node.
    pub node: NodeId,
}

impl LogCommand for StopWorkers {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::ShortenedGracePeriods)
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let text = format!("stopped the finishing workers on {}", state.describe_node(self.node));
        Some(AuditMessage::cluster(text))
    }

    /// Workers that have not been told to stop are not affected.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if !change.state.nodes.contains_key(&self.node) {
            return Err(node_not_found(self.node));
        }

        let instances: Vec<InstanceId> = change.state.placed_on(self.node).copied().collect();
        grace::shorten(change, &instances, ShorteningReason::Requested);
        Ok(Outcome::Done)
    }
}

/// Removes a node that is drained or down. Its ID is never given to another machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveNode {
    /// The node, which the shell has already removed from the Raft group.
    pub node: NodeId,
    /// True if the administrator gives up the data that only this node has.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub loses_data: bool,
}

impl LogCommand for RemoveNode {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let lost_data = match only_copies(state, self.node).len() {
            0 => String::new(),
            1 => " and the only copy of the data of a service".to_owned(),
            count => format!(" and the only copy of the data of {count} services"),
        };
        let name = state.describe_node(self.node);
        Some(AuditMessage::cluster(format!("removed {name}{lost_data}")))
    }

    /// Removes the node with its instances. If it has the only copy of some data, it may come back
    /// ([`ReadmitNode`](crate::command::ReadmitNode)).
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.node;
        check_removal(change.state, id, change.now())?;
        if change.state.follows(ReplayRule::LostData) && !self.loses_data {
            check_only_copies(change.state, id)?;
        }

        if change.state.follows(ReplayRule::RecentClusterBackups) {
            change.state.was_redundant |= has_redundant_pacemakers(change.state);
        }
        postgres::remove_from_pairs(change, id);
        remove_from_file_standbys(change, id);
        cancel_orders_on(change, id);
        mark_files_lost(change, id);
        for instance in silence::instances_on(change, id) {
            change.remove_instance(instance);
        }
        let builds = change.state.nodes.get(&id).map(|node| node.builds.clone());
        for job in builds.into_iter().flatten() {
            lose_builder(change, job, id);
        }
        lose_commands_on(change, id, &format!("node {id}, which ran it, was removed"));

        let record = change.state.nodes.get(&id).cloned();
        change.remove_node_record(id);
        if !lost_with(change.state, id).is_empty() {
            let removed = &mut change.state.removed_nodes;
            if let Some(record) = record {
                removed.insert(id, record);
            }
            if removed.len() > REMOVED_NODES_KEPT {
                removed.pop_first();
            }
        }
        Ok(Outcome::Done)
    }
}

/// Refuses the removal of a node that is still needed.
///
/// Nothing on the node may still serve, and no exclusive instance may still run there, because a successor
/// elsewhere would not know about that instance.
///
/// # Errors
/// Says what prevents the removal, and what to do.
pub fn check_removal(state: &State, id: NodeId, now: Timestamp) -> Result<(), Rejection> {
    let Some(node) = state.nodes.get(&id) else {
        return Err(node_not_found(id));
    };
    let name = &node.node.description.name;
    let busy = |reason: String| Err(RejectionCode::Busy.with(reason));
    let instances = || state.instances_of_node(node);

    let live_count = instances().filter(|instance| instance.seen.state != InstanceState::Lost).count();
    if live_count > 0 {
        let data = only_copies(state, id);
        let command = data.first().and_then(|data| data_owners::command_to_move(state, data));
        let advice = command.map_or_else(
            || format!("drain it first (`pm node drain {id}`), and wait until it is empty"),
            |command| format!("move its data to another machine first, beginning with {command}"),
        );
        return busy(format!("node {id} ({name}) still has {live_count} instances: {advice}"));
    }

    let owner_awaiting_rescue = state.applications.values().find(|owner| owner.file_standby.former.contains_key(&id));
    if let Some(owner) = owner_awaiting_rescue
        && !state.is_silent(id)
        && state.follows(ReplayRule::SetAsideCopies)
    {
        return busy(format!(
            "node {id} ({name}) still has the data of `{}` from before a takeover: \
             wait until that is kept as a backup, or switch the machine off to give it up",
            owner.name
        ));
    }

    let is_silent = node.silent.contains(&Role::Heart);
    if !is_silent && let Some(job) = jobs_with_commands(state, node).next() {
        return busy(format!("node {id} ({name}) runs commands of job {}: wait until they have finished", job.job.id));
    }
    if !is_silent && let Some(run) = commands_on(state, id).next() {
        return busy(format!(
            "node {id} ({name}) runs the command of the cron `{}`: \
             wait until it has finished, or end it with `pm cron abort {}`",
            run.cron, run.id
        ));
    }

    if !node.is_draining && state.live_routers().any(|router| router.node.id == id) {
        return busy(format!(
            "the router of node {id} ({name}) is still running: \
             drain it first (`pm node drain {id}`), and wait until it gets no requests"
        ));
    }

    let may_run_until = instances()
        .filter_map(|instance| leases::may_still_run_until(state, instance, Timestamp(0)))
        .filter(|until| *until > now)
        .max();
    if let Some(until) = may_run_until {
        // The log's time may be ahead of every clock, so the message gives a duration.
        let wait = until.since(now).0.div_ceil(1000);
        return busy(format!(
            "node {id} ({name}) is down, and an exclusive instance may still run there: \
             it can be removed in {wait}s"
        ));
    }

    Ok(())
}

/// The jobs whose one-off command or release commands are running on a node.
pub fn jobs_with_commands<'a>(state: &'a State, node: &'a NodeRecord) -> impl Iterator<Item = &'a JobRecord> {
    node.builds
        .iter()
        .filter_map(|job| state.jobs.get(job))
        .filter(|job| matches!(job.step(), Some(StepName::Release | StepName::Run)))
}

pub(super) fn set_draining(change: &mut Transition<'_>, id: NodeId, is_draining: bool) -> Result<Outcome, Rejection> {
    for application in describe::applications_on(change, id) {
        change.touch_application(application);
    }

    let Some(node) = change.node(id) else {
        return Err(node_not_found(id));
    };
    node.is_draining = is_draining;
    node.is_shutting_down = false;
    refresh_node_state(node);

    change.update_summary(id);
    Ok(Outcome::Done)
}

/// True with three or more pacemakers. While a single pacemaker is moved or restored, there are two.
pub fn has_redundant_pacemakers(state: &State) -> bool {
    state.nodes_with_role(Role::Pacemaker).count() >= 3
}
