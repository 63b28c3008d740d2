//! Detects roles of nodes that are silent, and roles that have come back.
//!
//! Hearts and routers are judged separately: a router that hangs must not make the instances on its machine lost, and
//! a heart that hangs must not be waited for as a router.
//!
//! A node whose reports do not arrive may still answer the leader's direct probe. That is also a sign of life, but
//! only for a limited time, because a node that cannot report is not reliable (`PROBED_TTLS_MAX`).

use std::collections::{BTreeMap, BTreeSet};

use common::id::NodeId;
use common::node::Role;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::action::Action;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::nodes::NodeRecord;

use crate::plan_builder::PlanBuilder;

/// The number of TTLs for which answers to probes may replace reports. This is long enough for a network that briefly
/// loses one direction, and short enough to give up a role that hangs on a machine that still answers.
const PROBED_TTLS_MAX: u64 = 10;

/// The roles that report.
const REPORTING_ROLES: [Role; 2] = [Role::Heart, Role::Router];

/// When each reporting role of each node will become silent, and which roles already are.
///
/// A time in the queue may be too early, because the role has reported since. It is corrected when it comes to the
/// front. So a report costs nothing here.
#[derive(Clone, Debug, Default)]
pub(crate) struct SilenceTracker {
    queue: BTreeSet<(Timestamp, NodeId, Role)>,
    queued: BTreeMap<(NodeId, Role), Timestamp>,
    silent: BTreeSet<(NodeId, Role)>,
}

impl SilenceTracker {
    /// Updates a node whose roles, or whose silent roles, may have changed.
    pub(crate) fn sync(&mut self, state: &State, reports: &NodeReports, id: NodeId) {
        let node = state.node_records().get(&id);
        let ttl = state.settings().node_ttl;
        for role in REPORTING_ROLES {
            let node = node.filter(|node| node.has_role(role));
            let is_silent = node.is_some_and(|node| node.silent.contains(&role));
            if is_silent {
                self.silent.insert((id, role));
            } else {
                self.silent.remove(&(id, role));
            }

            if let Some(node) = node
                && !is_silent
            {
                if !self.queued.contains_key(&(id, role)) {
                    self.set(id, role, Some(silent_at(reports, node, role, ttl)));
                }
            } else {
                self.set(id, role, None);
            }
        }
    }

    fn set(&mut self, node: NodeId, role: Role, at: Option<Timestamp>) {
        let before = match at {
            Some(at) => self.queued.insert((node, role), at),
            None => self.queued.remove(&(node, role)),
        };
        if let Some(before) = before {
            self.queue.remove(&(before, node, role));
        }
        if let Some(at) = at {
            self.queue.insert((at, node, role));
        }
    }

    /// Plans to mark the roles that have become silent, and the silent roles that have reported again.
    pub(crate) fn plan(&mut self, new_plan: &mut PlanBuilder<'_>) {
        let overdue = self.find_overdue_roles(new_plan);
        let ttl = new_plan.state.settings().node_ttl;

        for &(id, role) in self.silent.union(&overdue) {
            let Some(node) = new_plan.state.node_records().get(&id) else {
                continue;
            };

            if overdue.contains(&(id, role)) {
                new_plan.busy_nodes.insert(id);
                new_plan.busy_applications.extend(applications_of_node(new_plan.state, node));
                let reported = if role == Role::Heart { last_report(new_plan.reports, id, role) } else { None };
                new_plan.add(Action::MarkSilent { node: id, role, reported });
            } else if last_report(new_plan.reports, id, role).is_some_and(|at| new_plan.now < at.after(ttl)) {
                new_plan.busy_nodes.insert(id);
                new_plan.add(Action::MarkHeard { node: id, role });
            }
        }
    }

    /// The roles that have become silent but are not marked as such. Afterwards, the time at the front of the queue is
    /// correct.
    fn find_overdue_roles(&mut self, new_plan: &PlanBuilder<'_>) -> BTreeSet<(NodeId, Role)> {
        let ttl = new_plan.state.settings().node_ttl;
        let mut overdue = BTreeMap::new();
        while let Some((at, id, role)) = self.queue.first().copied() {
            let actual =
                new_plan.state.node_records().get(&id).map(|node| silent_at(new_plan.reports, node, role, ttl));
            match actual {
                Some(actual) if actual <= new_plan.now => {
                    self.queue.pop_first();
                    overdue.insert((id, role), at);
                }
                Some(actual) if actual == at => break,
                actual => self.set(id, role, actual),
            }
        }

        // Overdue roles stay in the queue, so that they are returned again until the state marks them as silent.
        for ((id, role), at) in &overdue {
            self.queue.insert((*at, *id, *role));
        }
        overdue.into_keys().collect()
    }

    /// When the next role will become silent.
    pub(crate) fn next(&self, now: Timestamp) -> Option<Timestamp> {
        let (at, _, _) = self.queue.iter().find(|(at, _, _)| *at > now)?;
        Some(*at)
    }
}

/// When each live role will become silent.
pub(crate) fn silence_deadlines<'a>(
    state: &'a State,
    reports: &'a NodeReports,
) -> impl Iterator<Item = Timestamp> + 'a {
    let ttl = state.settings().node_ttl;
    state.node_records().values().flat_map(move |node| {
        REPORTING_ROLES
            .into_iter()
            .filter(|role| node.has_role(*role) && !node.silent.contains(role))
            .map(move |role| silent_at(reports, node, role, ttl))
    })
}

/// When a role becomes silent, unless it reports before.
///
/// The time begins at the last report, the registration, or the leader's election, whichever came last. Each answer to
/// a probe extends it, within limits.
fn silent_at(reports: &NodeReports, node: &NodeRecord, role: Role, ttl: Span) -> Timestamp {
    let last_contact =
        last_report(reports, node.node.id, role).unwrap_or_default().max(reports.elected).max(node.registered);
    let probed = reports.probes.get(&node.node.id).copied().unwrap_or_default();
    let at_most = last_contact.after(Span(ttl.0.saturating_mul(PROBED_TTLS_MAX)));
    last_contact.max(probed).after(ttl).min(at_most)
}

fn last_report(reports: &NodeReports, node: NodeId, role: Role) -> Option<Timestamp> {
    match role {
        Role::Heart => reports.hearts.get(&node).map(|report| report.at),
        Role::Router => reports.routers.get(&node).map(|report| report.at),
        Role::Pacemaker => None,
    }
}

fn applications_of_node(state: &State, node: &NodeRecord) -> impl Iterator<Item = common::id::ApplicationId> {
    state.instances_of_node(node).map(|instance| instance.application)
}
