//! Plans the actions that record the progress of one-off commands.

use pacemaker_core::action::Action;
use pacemaker_core::jobs::run::{NODE_LOST_MESSAGE, command_failure};
use pacemaker_core::records::applications::Application;

use crate::jobs::build::outcome;
use crate::jobs::silence::are_commands_lost;
use crate::plan_builder::PlanBuilder;

/// Plans the next action for an application's commands.
pub(crate) fn plan_runs(new_plan: &PlanBuilder<'_>, application: &Application) -> Option<Action> {
    application.runs.iter().find_map(|job| {
        let record = new_plan.state.job_records().get(job)?;
        let node = record.builder?;
        let failure_reason = match application.versions.get(&record.job.version_number) {
            None => Some("its release was removed while it was running"),
            Some(_) if are_commands_lost(new_plan, node) => Some(NODE_LOST_MESSAGE),
            Some(_) => None,
        };

        match failure_reason {
            None => outcome(new_plan, *job, node, false),
            Some(reason) => Some(Action::FailBuild { job: *job, node, failure: command_failure(reason) }),
        }
    })
}
