//! Log drains: assigning them to nodes, and adding up what the nodes report.
//!
//! Hearts do the sending. Their figures are in their reports, and never enter the log.

use common::api::log_drains::LogDrainView;
use common::id::NodeId;
use common::log_drain::{AssignedLogDrain, LogDrainStatus};
use common::node::Role;
use common::secret::Secret;
use pacemaker_core::State;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::log_drains::LogDrain;

/// True if any application has a log drain.
pub fn has_log_drains(state: &State) -> bool {
    !state.log_drain_records().by_application.is_empty()
}

/// The drains in a node's assignment. Their URLs are still sealed.
pub(crate) fn assigned_log_drains(state: &State, node: NodeId) -> Vec<AssignedLogDrain> {
    state
        .log_drain_records()
        .by_application
        .iter()
        .flat_map(|(application, drains)| {
            drains.iter().filter(|drain| drain.nodes.contains(&node)).map(|drain| AssignedLogDrain {
                id: drain.id,
                application: *application,
                url: Secret::new(drain.url.0.clone()),
                newest_instance: drain.newest_instance,
                added: drain.added,
            })
        })
        .collect()
}

/// A drain as the API shows it.
pub fn log_drain_view(state: &State, drain: &LogDrain, reports: &NodeReports) -> LogDrainView {
    let status_on = |node: &NodeId| reports.hearts.get(node)?.report.log_drains.get(&drain.id);
    let nodes = drain.nodes.iter().filter(|node| state.is_node(**node));
    let statuses = nodes.clone().filter_map(|node| Some((*node, status_on(node)?)));
    let total = |metric: fn(&LogDrainStatus) -> u64| {
        statuses.clone().map(|(_, status)| metric(status)).fold(0, u64::saturating_add)
    };

    let errors =
        statuses.clone().filter_map(|(node, status)| Some((node, status.failures, status.last_error.as_ref()?)));
    let worst_error = errors.max_by_key(|(_, failures, error)| (*failures, error.at));

    let is_silent = |node: &&NodeId| {
        let silent_roles = state.silent_roles(**node);
        status_on(node).is_none() || silent_roles.is_some_and(|roles| roles.contains(&Role::Heart))
    };

    LogDrainView {
        id: drain.id,
        receiver: drain.receiver.clone(),
        by: drain.added_by.clone(),
        status: LogDrainStatus {
            sent_lines: total(|status| status.sent_lines),
            waiting_bytes: total(|status| status.waiting_bytes),
            lost_bytes: total(|status| status.lost_bytes),
            failures: worst_error.map_or(0, |(_, failures, _)| failures),
            last_error: worst_error.map(|(_, _, error)| error.clone()),
        },
        error_node: worst_error.map(|(node, _, _)| node),
        silent_nodes: nodes.filter(is_silent).copied().collect(),
    }
}
