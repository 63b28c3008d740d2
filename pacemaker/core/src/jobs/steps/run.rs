//! The only step of a one-off command.

use super::{StepContext, StepLogic};
use crate::node_reports::Sightings;

/// The command runs on a node, which reports its end.
pub(crate) struct Run;

impl StepLogic for Run {
    fn is_met(&self, _: &StepContext<'_>) -> bool {
        false
    }

    fn waits(&self, work: &StepContext<'_>, _: &Sightings) -> Vec<String> {
        let place = work
            .record
            .builder
            .map(|node| work.state.node_in_words(node));
        let job = work.record.job.id;
        Vec::from_iter(
            place.map(|place| format!("{place} runs the command; `pm job abort {job}` ends it")),
        )
    }
}
