//! The leader's decisions that continue a procedure: the next move of a rebalancing, and the steps of `first_start`.

pub mod first_start;

use common::id::JobId;
use common::node::Role;
use pacemaker_core::State;
use pacemaker_core::command::ContinueRebalancing;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::procedures::rebalancing::rebalancing_job;

use crate::instances::spread;

/// The rebalancing that waits for its next move.
pub fn due_rebalancing(state: &State) -> Option<JobId> {
    let (job, work) = rebalancing_job(state)?;
    work.moving.is_none().then_some(job)
}

/// The command that continues the rebalancing. None while a new leader lacks reports, because without them no
/// instance seems movable.
pub fn continue_rebalancing(state: &State, reports: &NodeReports) -> Option<ContinueRebalancing> {
    let job = due_rebalancing(state)?;
    let has_all_reports = state
        .node_records()
        .values()
        .filter(|node| node.has_role(Role::Heart) && node.takes_instances())
        .all(|node| reports.hearts.contains_key(&node.node.id));

    has_all_reports.then(|| ContinueRebalancing { job, next: spread::rebalancing(state, reports).into_iter().next() })
}
