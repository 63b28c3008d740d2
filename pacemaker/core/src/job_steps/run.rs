//! The only step of a one-off command.

use crate::job_steps::{StepContext, StepLogic};

/// The command runs on a node, which reports its end.
pub(crate) struct Run;

impl StepLogic for Run {
    fn is_met(&self, _: &StepContext<'_>) -> bool {
        false
    }
}
