//! The steps that wait until found files are in their kept paths (`deployment::keep_in_place`).

use crate::job_steps::start::Healthy;
use crate::job_steps::{StepContext, StepLogic};
use crate::lookups::backups::check_final_backups;
use crate::records::instances::Instance;

/// Waits until the instances have stopped that were started without the new kept paths.
pub(crate) struct StopWriters;

impl StepLogic for StopWriters {
    fn is_met(&self, context: &StepContext<'_>) -> bool {
        context.application.carry_over.stopping.is_empty()
    }
}

/// Waits until the instances run with the new kept paths, and the final backups can begin.
pub(crate) struct AwaitCarryOver;

impl StepLogic for AwaitCarryOver {
    fn is_met(&self, context: &StepContext<'_>) -> bool {
        // Instances that must not run count as healthy, but their files have not been carried over.
        let has_started = context.instances().any(Instance::wants_process) && Healthy.is_met(context);
        has_started && check_final_backups(context.state, context.application).is_ok()
    }
}
