//! The plan under construction, which each subject extends.

pub mod reachability;

use std::collections::BTreeSet;

use common::id::{ApplicationId, Generation, InstanceId, NodeId};
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::action::Action;
use pacemaker_core::limits::ACTIONS_PER_TICK_MAX;
use pacemaker_core::node_reports::NodeReports;

use crate::plan_builder::reachability::Reachability;

/// The plan under construction.
pub(crate) struct PlanBuilder<'a> {
    pub(crate) state: &'a State,
    pub(crate) reports: &'a NodeReports,
    pub(crate) reach: Reachability<'a>,
    pub(crate) now: Timestamp,
    pub(crate) actions: Vec<Action>,
    /// Applications and nodes for which this tick already has an action.
    pub(crate) busy_applications: BTreeSet<ApplicationId>,
    pub(crate) busy_nodes: BTreeSet<NodeId>,
}

impl<'a> PlanBuilder<'a> {
    pub(crate) fn new(state: &'a State, reports: &'a NodeReports, reach: Reachability<'a>, now: Timestamp) -> Self {
        Self {
            state,
            reports,
            reach,
            now,
            actions: Vec::new(),
            busy_applications: BTreeSet::new(),
            busy_nodes: BTreeSet::new(),
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.remaining_capacity() == 0
    }

    pub(crate) fn remaining_capacity(&self) -> usize {
        ACTIONS_PER_TICK_MAX.saturating_sub(self.actions.len())
    }

    /// Adds an action. If the plan is full, the action is dropped, and proposed again in the next tick.
    pub(crate) fn add(&mut self, action: Action) {
        if !self.is_full() {
            self.actions.push(action);
        }
    }

    /// True if every live router uses a table that is at least as new as `generation`.
    ///
    /// The table may not have changed at that index. Then its last earlier change is the newest that routers can
    /// acknowledge.
    pub(crate) fn is_acknowledged(&self, generation: Generation) -> bool {
        let needed = generation.min(self.state.routes_generation());
        self.state.live_routers().all(|router| {
            self.reports.routers.get(&router.node.id).is_some_and(|report| report.report.routes >= needed)
        })
    }

    /// True if no live router reports requests in flight to the instance. Routers only report instances that have left
    /// their table. Instances in the table may have requests too.
    pub(crate) fn is_drained(&self, instance: InstanceId) -> bool {
        self.state.live_routers().all(|router| {
            self.reports
                .routers
                .get(&router.node.id)
                .is_some_and(|report| report.report.in_flight.get(&instance).is_none_or(|count| *count == 0))
        })
    }
}
