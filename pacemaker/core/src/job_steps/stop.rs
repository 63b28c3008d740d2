//! The steps from running instances to none, for a version that is stopped or deregistered, and for an application
//! that is deleted.

use common::api::VersionState;
use common::id::{ApplicationId, VersionNumber};
use common::instance::InstanceGoal;

use crate::crons::{assigned, versions};
use crate::definition::deleted::remember_deleted;
use crate::instances::desired::{has_no_process, is_silent};
use crate::instances::leases::is_leased;
use crate::job_steps::{StepContext, StepLogic};
use crate::jobs::run::end_runs;
use crate::records::applications::{VersionGoal, VersionTarget};
use crate::records::instances::Instance;
use crate::releases::versions::{set_version_goal, set_version_state};
use crate::releases::warm::forget_warm;
use crate::state::State;
use crate::transition::Transition;

/// Withdraws a version's instances from the table, and waits for their last requests.
pub(crate) struct Withdraw;

impl StepLogic for Withdraw {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        set_version_goal(change, target.application, target.version, VersionGoal::Registered);
        forget_warm(change, target.application, target.version);
        if let Some(application) = change.application(target.application) {
            application.rules.trial.take_if(|trial| trial.version == target.version);
        }
    }

    fn is_met(&self, context: &StepContext<'_>) -> bool {
        context.instances().all(|instance| !instance.assigned || instance.goal == InstanceGoal::Registered)
    }
}

/// Stops a version's processes.
pub(crate) struct Stop;

impl StepLogic for Stop {
    fn is_met(&self, context: &StepContext<'_>) -> bool {
        context.instances().all(|instance| {
            // An instance that is about to start has no process either.
            let is_wanted = context.application.stopped.is_some() && instance.wants_process();
            let has_stopped = !is_wanted && has_no_process(instance.seen.state);
            has_stopped || is_silent(context.state, instance)
        })
    }

    fn end(&self, change: &mut Transition<'_>, target: VersionTarget) {
        // The release of a stopped application stays current.
        let is_not_current = change
            .application(target.application)
            .is_some_and(|application| application.current != Some(target.version));
        if is_not_current {
            set_version_state(change, target.application, target.version, VersionState::Ready);
        }
    }
}

/// Removes a version's instances from their nodes.
pub(crate) struct Deregister;

impl StepLogic for Deregister {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        set_version_goal(change, target.application, target.version, VersionGoal::Absent);
        set_version_state(change, target.application, target.version, VersionState::Prepared);
    }

    fn is_met(&self, context: &StepContext<'_>) -> bool {
        context.instances().all(|instance| !instance.assigned && is_silent(context.state, instance))
    }
}

/// Withdraws everything of a deleted application, and waits for its last requests.
pub(crate) struct Abandon;

impl StepLogic for Abandon {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        set_goals_to_absent(change, target.application);
    }

    fn is_met(&self, context: &StepContext<'_>) -> bool {
        context.all_instances().all(|instance| !instance.assigned)
    }
}

/// Waits until hearts have removed everything of a deleted application.
pub(crate) struct AwaitRemoval;

impl StepLogic for AwaitRemoval {
    fn is_met(&self, context: &StepContext<'_>) -> bool {
        context.all_instances().all(|instance| is_left_behind(context.state, instance))
    }
}

/// True for a removed instance that remains on a silent node. The heart removes it when the node comes back. An
/// instance with a lease only counts once it cannot have a process.
fn is_left_behind(state: &State, instance: &Instance) -> bool {
    let may_hold_lease = !instance.quiet && is_leased(state, instance);
    !instance.assigned && is_silent(state, instance) && !may_hold_lease
}

/// Sets the goal of everything in an application to absent.
fn set_goals_to_absent(change: &mut Transition<'_>, id: ApplicationId) {
    remember_deleted(change, id);
    let Some(application) = change.application(id) else {
        return;
    };

    // Services that are being removed are deleted with the other services.
    let removing = std::mem::take(&mut application.services_being_removed);
    application.services.extend(removing);
    application.current = None;
    application.previous = None;
    application.exclusive_owner = None;
    application.handover = false;
    application.warm = None;
    application.rules.trial = None;

    let versions: Vec<VersionNumber> = application.versions.keys().copied().collect();
    for number in versions {
        mark_version_absent(change, id, number);
    }
    assigned::abort_commands(change, id, "the application is being deleted");
    versions::retire_crons(change, id, "the application is being deleted");
    end_runs(change, id);
}

fn mark_version_absent(change: &mut Transition<'_>, id: ApplicationId, number: VersionNumber) {
    use common::api::VersionState::{New, Prepared, Ready, Running};
    if let Some(version) = change.version(id, number) {
        version.goal = VersionGoal::Absent;
        version.state = match version.state {
            New => New,
            Prepared | Ready | Running => Prepared,
        };
    }
}
