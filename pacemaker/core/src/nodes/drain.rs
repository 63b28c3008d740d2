//! Draining a node, and removing it.

use common::id::NodeId;
use common::instance::InstanceState;
use common::job::StepName;
use common::node::Role;
use common::protocol::Feature;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::describe::unknown;
use super::silence::refresh;
use crate::limits::REMOVED_NODES_KEPT;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::jobs::JobRecord;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Drains a node: it gets no new instances, and the existing ones are stopped when their replacements serve elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainNode {
    /// The node.
    pub node: NodeId,
}

impl LogCommand for DrainNode {
    const NEEDS: Option<Feature> = None;

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let text = format!("drained {}", state.describe_node(self.node));
        Some(AuditMessage::cluster(text))
    }

    /// Draining a drained node changes nothing.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.set_draining(self.node, true)
    }
}

/// Ends the draining of a node, so that it gets instances again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndrainNode {
    /// The node.
    pub node: NodeId,
}

impl LogCommand for UndrainNode {
    const NEEDS: Option<Feature> = None;

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let text = format!("undrained {}", state.describe_node(self.node));
        Some(AuditMessage::cluster(text))
    }

    /// Repeating it changes nothing.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.set_draining(self.node, false)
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
    fn needs(&self) -> Option<Feature> {
        self.loses_data.then_some(Feature::LostData)
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let lost = match state.only_copies(self.node).len() {
            0 => String::new(),
            1 => " and the only copy of the data of a service".to_owned(),
            data => format!(" and the only copy of the data of {data} services"),
        };
        let name = state.describe_node(self.node);
        Some(AuditMessage::cluster(format!("removed {name}{lost}")))
    }

    /// Removes the node with its instances. If it has the only copy of some data, it may come back
    /// ([`ReadmitNode`](crate::command::ReadmitNode)).
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.node;
        change.state.check_removal(id, change.now())?;
        if change.state.supports(Feature::LostData) && !self.loses_data {
            change.state.check_only_copies(id)?;
        }
        if change.state.supports(Feature::RecentClusterBackups) {
            change.state.was_redundant |= change.state.has_redundant_pacemakers();
        }
        change.remove_from_pairs(id);
        change.remove_from_file_standbys(id);
        change.cancel_orders_on(id);
        change.mark_files_lost(id);
        for instance in change.instances_on(id) {
            change.remove_instance(instance);
        }
        let builds = change.state.nodes.get(&id).map(|node| node.builds.clone());
        for job in builds.into_iter().flatten() {
            change.lose_builder(job, id);
        }
        let record = change.state.nodes.get(&id).cloned();
        change.remove_node_record(id);
        if !change.state.lost_with(id).is_empty() {
            let removed = &mut change.state.removed_nodes;
            removed.extend(record.map(|record| (id, record)));
            if removed.len() > REMOVED_NODES_KEPT {
                removed.pop_first();
            }
        }
        Ok(Outcome::Done)
    }
}

impl State {
    /// Refuses the removal of a node that is still needed.
    ///
    /// Nothing on it may still serve, and no exclusive instance may still run there, because a successor elsewhere
    /// would not know about it.
    ///
    /// # Errors
    /// Says what prevents the removal, and what to do.
    pub fn check_removal(&self, id: NodeId, now: Timestamp) -> Result<(), Rejection> {
        let Some(node) = self.nodes.get(&id) else {
            return Err(unknown(id));
        };
        let name = &node.node.description.name;
        let busy = |reason: String| Err(RejectionCode::Busy.with(reason));
        let instances = || self.instances_of_node(node);
        let live = instances().filter(|instance| instance.seen.state != InstanceState::Lost).count();
        if live > 0 {
            let data = self.only_copies(id);
            let command = data.first().and_then(|data| self.command_to_move(data));
            let advice = command.map_or_else(
                || format!("drain it first (`pm node drain {id}`), and wait until it is empty"),
                |command| format!("move its data to another machine first, beginning with {command}"),
            );
            return busy(format!("node {id} ({name}) still has {live} instances: {advice}"));
        }
        let awaits_rescue = self.applications.values().find(|owner| owner.file_standby.former.contains_key(&id));
        if let Some(owner) = awaits_rescue
            && !self.is_silent(id)
            && self.supports(Feature::SetAsideCopies)
        {
            return busy(format!(
                "node {id} ({name}) still has the data of `{}` from before a takeover: wait until that is kept as a backup, or switch the machine off to give it up",
                owner.name
            ));
        }
        let mut jobs = node.builds.iter().filter_map(|job| self.jobs.get(job));
        let is_silent = node.silent.contains(&Role::Heart);
        let runs_once = |job: &&JobRecord| matches!(job.step(), Some(StepName::Release | StepName::Run));
        if let Some(job) = jobs.find(runs_once).filter(|_| !is_silent) {
            return busy(format!(
                "node {id} ({name}) runs commands of job {}: wait until they have finished",
                job.job.id
            ));
        }
        if !node.is_draining && self.live_routers().any(|router| router.node.id == id) {
            return busy(format!(
                "the router of node {id} ({name}) is still running: drain it first (`pm node drain {id}`), and wait until it gets no requests"
            ));
        }
        let may_run_until = instances()
            .filter_map(|instance| self.may_still_run_until(instance, Timestamp(0)))
            .filter(|until| *until > now)
            .max();
        may_run_until.map_or(Ok(()), |until| {
            // The log's time may be ahead of every clock.
            let wait = until.since(now).0.div_ceil(1000);
            busy(format!(
                "node {id} ({name}) is down, and an exclusive instance may still run there: it can be removed in {wait}s"
            ))
        })
    }
}

impl Transition<'_> {
    pub(super) fn set_draining(&mut self, id: NodeId, is_draining: bool) -> Result<Outcome, Rejection> {
        for application in self.applications_on(id) {
            self.application(application);
        }
        let Some(node) = self.node(id) else {
            return Err(unknown(id));
        };
        node.is_draining = is_draining;
        node.is_shutting_down = false;
        refresh(node);
        self.update_summary(id);
        Ok(Outcome::Done)
    }
}
