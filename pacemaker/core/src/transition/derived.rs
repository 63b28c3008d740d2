//! Keeps the firewalls, the isolation and the log drains in the assignments of nodes up to date.

use common::id::{ApplicationId, LogDrainId, NodeId};

use crate::lookups::suitable_nodes::cannot_isolate;
use crate::records::log_drains::LogDrain;
use crate::replay::ReplayRule;
use crate::transition::Transition;

impl Transition<'_> {
    /// Renews the mesh after a change of nodes or networks, and all assignments unless the ports are open.
    pub(crate) fn renew_firewalls(&mut self) {
        self.renew_isolation();
        if self.state.follows(ReplayRule::Firewall) {
            self.state.network.generation = self.index();
        }
        if !self.state.has_closed_ports() {
            return;
        }

        let index = self.index();
        for node in self.state.nodes.keys().copied().collect::<Vec<_>>() {
            if let Some(node) = self.node(node) {
                node.assignment_generation = index;
            }
        }
    }

    /// Marks the nodes that cannot isolate, and sends every node the boundary, after the setting or a node changed.
    pub(crate) fn renew_isolation(&mut self) {
        let Some(is_on) = self.state.network.isolation.is_on else {
            return;
        };

        let index = self.index();
        for node in self.state.nodes.keys().copied().collect::<Vec<_>>() {
            if let Some(node) = self.node(node) {
                node.lacks_isolation = is_on && cannot_isolate(&node.node.description);
                node.assignment_generation = index;
            }
        }
    }

    /// Removes the chosen drains of an application.
    pub(crate) fn remove_log_drains(&mut self, application: ApplicationId, is_chosen: impl Fn(LogDrainId) -> bool) {
        let by_application = &mut self.state.log_drains.by_application;
        let (removed, remaining): (Vec<_>, Vec<_>) =
            by_application.remove(&application).into_iter().flatten().partition(|drain| is_chosen(drain.id));

        if !remaining.is_empty() {
            by_application.insert(application, remaining);
        }

        for drain in &removed {
            self.renew_assignments(drain);
        }
    }

    /// Assigns an application's drains to the node of a new instance, whose assignment changes anyway.
    pub(crate) fn assign_log_drains(&mut self, application: ApplicationId, node: NodeId) {
        let drains = self.state.log_drains.by_application.get_mut(&application);
        for drain in drains.into_iter().flatten() {
            drain.nodes.insert(node);
        }
    }

    pub(crate) fn renew_assignments(&mut self, drain: &LogDrain) {
        let index = self.index();
        for node in &drain.nodes {
            if let Some(node) = self.node(*node) {
                node.assignment_generation = index;
            }
        }
    }
}
