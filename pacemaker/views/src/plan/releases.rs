//! Plans automatic rollbacks, and stops releases that have been kept warm long enough.

use pacemaker_core::action::Action;
use pacemaker_core::jobs::lifecycle::is_busy_with;
use pacemaker_core::records::applications::Application;
use pacemaker_core::releases::auto_rollback;

use crate::plan_builder::PlanBuilder;

/// Plans an automatic rollback if the application needs it.
pub(crate) fn plan_rollback(new_plan: &PlanBuilder<'_>, application: &Application) -> Option<Action> {
    let from = application.current?;
    auto_rollback::due_rollback(new_plan.state, application, new_plan.now)?;
    Some(Action::AutoRollback { application: application.id, from })
}

/// Plans to stop the warm release once its time is up, unless a job is using it.
pub(crate) fn plan_warm(new_plan: &PlanBuilder<'_>, application: &Application) -> Option<Action> {
    let warm = application.warm?;
    let is_due = new_plan.now >= warm.until && !is_busy_with(new_plan.state, application, warm.version);
    is_due.then_some(Action::EndWarm { application: application.id, version: warm.version, until: warm.until })
}
