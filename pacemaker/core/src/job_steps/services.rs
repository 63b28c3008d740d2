//! Services are created for a version, and removed with their application.

use common::api::VersionState;

use crate::data::backups::final_backups::{self, order_final_backups};
use crate::instances::progress::is_type_settled;
use crate::job_steps::{StepContext, StepLogic};
use crate::lookups::losses;
use crate::records::applications::{Version, VersionGoal, VersionTarget};
use crate::records::updates::UpdateStage;
use crate::replay::ReplayRule;
use crate::services::remember_services;
use crate::transition::Transition;

/// Waits until the services of a version exist as its manifest describes them.
pub(crate) struct Provide;

impl StepLogic for Provide {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        if change.state.follows(ReplayRule::Services) {
            remember_services(change, target);
        }
    }

    fn is_met(&self, context: &StepContext<'_>) -> bool {
        // The first protocol version has this step, but creates nothing.
        if !context.state.follows(ReplayRule::Services) {
            return true;
        }

        context.version.credentials.is_some() && missing_data(context).is_none()
    }
}

/// Waits until each service of an application that is about to be deleted has a final backup.
pub(crate) struct BackUp;

impl StepLogic for BackUp {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        order_final_backups(change, target.application);
    }

    fn is_met(&self, context: &StepContext<'_>) -> bool {
        final_backups::awaited_backups(context.application).next().is_none()
    }
}

/// Waits until a safe update has stopped the application and backed it up (`definition::update`).
pub(crate) struct BackUpFirst;

impl StepLogic for BackUpFirst {
    fn is_met(&self, context: &StepContext<'_>) -> bool {
        let state = context.state;
        let application = context.application;
        let are_servers_settled = |version: &Version| {
            version
                .types()
                .filter(|spec| application.serves_migration(version, spec))
                .all(|spec| is_type_settled(state, application, version, spec))
        };

        application.update.is_none_or(|update| {
            update.stage > UpdateStage::BackingUp && application.current_version().is_none_or(are_servers_settled)
        })
    }
}

/// Waits until all services of a deleted application are removed.
pub(crate) struct Remove;

impl StepLogic for Remove {
    fn is_met(&self, context: &StepContext<'_>) -> bool {
        context.application.services.is_empty()
    }
}

/// The missing data that a user must restore first.
pub fn missing_data(context: &StepContext<'_>) -> Option<String> {
    losses::check_data(context.state, context.application, context.version).err().map(|rejection| rejection.message)
}

/// Waits until the data of another application, or of a deleted application, is in place (`definition::transfer`).
pub(crate) struct CopyData;

impl StepLogic for CopyData {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        let Some(application) = change.application(target.application) else {
            return;
        };

        // The release is current, and stays so whatever happens to the job.
        application.switch = None;
        if let Some(record) = application.job.and_then(|job| change.job(job)) {
            record.goal_before = VersionGoal::Running;
            record.state_before = VersionState::Running;
        }
    }

    fn is_met(&self, context: &StepContext<'_>) -> bool {
        !context.state.transfers.contains_key(&context.application.id) && !context.application.is_resuming
    }
}
