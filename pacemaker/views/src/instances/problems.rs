//! Problems of instances for `pm cluster status`: types that are down, too slow, or on a single node.

use common::instance::InstanceState;
use pacemaker_core::State;
use pacemaker_core::node_reports::NodeReports;

use crate::instances::explain::overload_advice;
use crate::instances::spread::{self, TypeGroup, loss, may_have_files};

/// The most problems of this kind in one status. `pm status` has the others.
const PROBLEMS_MAX: usize = 20;

/// One sentence for each type with a problem, with the command that helps.
pub fn problems_of_instances(state: &State, reports: &NodeReports) -> Vec<String> {
    spread::type_groups(state)
        .iter()
        .filter_map(|group| {
            let problem = problem_of(state, group, reports)?;
            Some(format!("{} {problem}.", loss::describe_type(state, group)))
        })
        .take(PROBLEMS_MAX)
        .collect()
}

fn problem_of(state: &State, group: &TypeGroup<'_>, reports: &NodeReports) -> Option<String> {
    let application = group.application;
    let instances = || group.placements.iter().map(|(instance, _)| *instance);
    let argument = state.application_argument(application.id);

    if let Some(slow) = instances().find(|instance| instance.is_overloaded()) {
        return Some(format!("is {}", overload_advice(state, slow)));
    }
    if application.job.is_some() {
        return None;
    }

    // A crashing application is a problem of its developers, but the cluster runs the database servers.
    let is_down = |state| matches!(state, InstanceState::Failed | InstanceState::Lost);
    if application.serves.is_some()
        && application.replication.is_none()
        && instances().any(|instance| is_down(instance.seen.state))
    {
        return Some(format!("is down: `pm why {argument}` explains why"));
    }

    let node = group.only_node()?;
    if !spread::is_crowded(state, group) {
        return None;
    }

    let advice = if instances().all(|instance| may_have_files(reports, instance)) {
        format!(
            "they stay, because they may have written files; keep those with `pm keep {argument} PATH`, or give \
             them up with `pm restart {argument}`"
        )
    } else if group.spec.exclusive {
        format!("`pm restart {argument}` spreads them, with an interruption")
    } else {
        "`pm cluster rebalance` spreads them, if another machine has room and can be reached".to_owned()
    };
    Some(format!("has all its {} instances on {}: {advice}", group.placements.len(), state.describe_node(node)))
}
