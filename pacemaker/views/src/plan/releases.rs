//! Plans automatic rollbacks, and the end of the time in which they may happen.

use pacemaker_core::action::Action;
use pacemaker_core::jobs::lifecycle::is_busy_with;
use pacemaker_core::records::applications::Application;
use pacemaker_core::releases::auto_rollback;
use pacemaker_core::releases::warm::{warm_deadline, watched_previous};

use crate::plan_builder::PlanBuilder;

/// Plans an automatic rollback if the application needs it.
pub(crate) fn plan_rollback(new_plan: &PlanBuilder<'_>, application: &Application) -> Option<Action> {
    let from = application.current?;
    auto_rollback::due_rollback(new_plan.state, application, new_plan.now)?;
    Some(Action::AutoRollback { application: application.id, from })
}

/// Plans to stop the warm release, or to end the watch window, once its time is up. A job that uses the release
/// comes first.
pub(crate) fn plan_warm(new_plan: &PlanBuilder<'_>, application: &Application) -> Option<Action> {
    let warm = watched_previous(new_plan.state, application)?;
    let deadline = warm_deadline(new_plan.state, application)?;
    let is_due = new_plan.now >= deadline && !is_busy_with(new_plan.state, application, warm.version);
    is_due.then_some(Action::EndWarm { application: application.id, version: warm.version, until: warm.until })
}
