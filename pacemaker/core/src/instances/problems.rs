//! Problems of instances for `pm cluster status`: types that are down, too slow, or on a single node.

use common::instance::InstanceState;

use super::spread::{TypeGroup, may_have_files};
use crate::node_reports::NodeReports;
use crate::state::State;

/// The most problems of this kind in one status. `pm status` has the others.
const PROBLEMS_MAX: usize = 20;

impl State {
    /// One sentence for each type with a problem, with the command that helps.
    pub fn problems_of_instances(&self, reports: &NodeReports) -> Vec<String> {
        self.type_groups()
            .iter()
            .filter_map(|group| {
                let problem = self.problem_of(group, reports)?;
                Some(format!("{} {problem}.", self.describe_type(group)))
            })
            .take(PROBLEMS_MAX)
            .collect()
    }

    fn problem_of(&self, group: &TypeGroup<'_>, reports: &NodeReports) -> Option<String> {
        let application = group.application;
        let instances = || group.placements.iter().map(|(instance, _)| *instance);
        let argument = self.application_argument(application.id);

        if let Some(slow) = instances().find(|instance| instance.is_overloaded()) {
            return Some(format!("is {}", self.overload_advice(slow)));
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
        if !self.is_crowded(group) {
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
        Some(format!("has all its {} instances on {}: {advice}", group.placements.len(), self.describe_node(node)))
    }
}
