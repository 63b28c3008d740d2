//! Describes the routers and the requests in flight that a change of the routing table waits for.

use common::id::{Generation, InstanceId};
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::node_reports::NodeReports;

/// Routers that have not acknowledged a table.
pub(crate) fn waits_for_routers(state: &State, generation: Generation, reports: &NodeReports) -> Vec<String> {
    let needed = generation.min(state.routes_generation());
    state
        .live_routers()
        .filter_map(|router| {
            let name = state.describe_node(router.node.id);
            match reports.routers.get(&router.node.id) {
                None => Some(format!("waiting for the router of {name}, which has not reported to this leader yet")),
                Some(report) if report.report.routes < needed => Some(format!(
                    "waiting for the router of {name} to acknowledge routing table {needed}: it uses {}",
                    report.report.routes
                )),
                Some(_) => None,
            }
        })
        .collect()
}

/// Requests that are still in flight to instances that left the table.
pub(crate) fn waits_for_drain(
    state: &State,
    instances: &[InstanceId],
    since: Timestamp,
    reports: &NodeReports,
) -> Vec<String> {
    let until = since.after(state.settings().drain_limit);
    state
        .live_routers()
        .filter_map(|router| {
            let report = &reports.routers.get(&router.node.id)?.report;
            let count: u64 = instances.iter().filter_map(|instance| report.in_flight.get(instance)).sum();
            (count > 0).then(|| {
                format!(
                    "waiting for {count} requests in flight through the router of {}, until {until} at most",
                    state.describe_node(router.node.id)
                )
            })
        })
        .collect()
}
