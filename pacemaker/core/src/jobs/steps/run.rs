//! The only step of a one-off command.

use super::{StepContext, StepLogic};
use crate::node_reports::NodeReports;

/// The command runs on a node, which reports its end.
pub(crate) struct Run;

impl StepLogic for Run {
    fn is_met(&self, _: &StepContext<'_>) -> bool {
        false
    }

    fn waits(&self, context: &StepContext<'_>, _: &NodeReports) -> Vec<String> {
        let location = context.record.builder.map(|node| context.state.describe_node(node));
        let job = context.record.job.id;
        Vec::from_iter(location.map(|location| format!("{location} runs the command; `pm job abort {job}` ends it")))
    }
}
