//! Derives the failure of a job from a heart's report.

use common::id::{JobId, NodeId};
use common::instance::{Failure, FailureCode, OUTPUT_TAIL_MAX_BYTES};
use common::job::{JobFailure, StepName};

use crate::jobs::lifecycle::{
    end_and_undo, is_abortable_when_current, is_preparing_deletion, pass_steps_before, step_of,
};
use crate::records::instances::Instance;
use crate::state::State;
use crate::text::{tail, truncate_message};
use crate::transition::Transition;

/// The failure of a job, from a heart's report.
pub(crate) fn job_failure(
    step: StepName,
    failure: &Failure,
    message: &str,
    instance: Option<common::id::InstanceId>,
) -> JobFailure {
    // The wire name of the code. Every code is serialized as a string, so this cannot fail.
    let code = serde_json::to_value(failure.code)
        .ok()
        .and_then(|code| code.as_str().map(ToOwned::to_owned))
        .unwrap_or_default();

    JobFailure {
        step,
        code,
        message: truncate_message(message),
        output_tail: tail(&failure.output_tail, OUTPUT_TAIL_MAX_BYTES),
        instance,
        fields: failure.fields.clone(),
    }
}

/// Ends a job at the first failed start of the version that it is bringing up.
pub(crate) fn fail_job_of(change: &mut Transition<'_>, instance: &Instance, failure: Option<&Failure>) {
    let Some(job) = job_bringing_up(change, instance) else {
        return;
    };

    let unknown = Failure::new(FailureCode::Exited, "its heart does not say why");
    let failure = failure.unwrap_or(&unknown);
    let node = node_name(change.state, instance.node);
    let message = format!(
        "instance {} of type `{}` on node {} ({node}) failed: {}",
        instance.id, instance.instance_type, instance.node, failure.message
    );

    let step = step_of(change, job).map_or(StepName::Start, |step| failed_step(failure.code, step));
    pass_steps_before(change, job, step);
    let failure = job_failure(step, failure, &message, Some(instance.id));
    end_and_undo(change, job, Some(failure));
}

/// The running job that is bringing up an instance's version and can still be undone.
fn job_bringing_up(change: &Transition<'_>, instance: &Instance) -> Option<JobId> {
    let application = change.state.applications.get(&instance.application)?;
    let record = change.state.running_job(application)?;
    // The final backups need no instance.
    let is_keeping_files = is_preparing_deletion(record) && record.step() != Some(StepName::BackUp);
    let can_be_undone = application.current != Some(instance.version)
        || is_abortable_when_current(change.state, record)
        || is_keeping_files;
    let is_bringing_up =
        record.job.version_number == instance.version && can_be_undone && record.step()? < StepName::Drain;
    is_bringing_up.then_some(record.job.id)
}

/// The step at which an instance with this failure stopped, or the job's current step if that is later.
fn failed_step(code: FailureCode, step: StepName) -> StepName {
    let reached = match code {
        FailureCode::FetchFailed
        | FailureCode::PackageDamaged
        | FailureCode::PackageRefused
        | FailureCode::Disk
        | FailureCode::PrepareFailed
        | FailureCode::ReleaseFailed
        | FailureCode::StartupFailed
        | FailureCode::Unsupported => StepName::Register,
        FailureCode::LaunchFailed | FailureCode::NoPort | FailureCode::PortTaken => StepName::Start,
        FailureCode::Exited | FailureCode::NotListening | FailureCode::Unhealthy | FailureCode::Aborted => {
            StepName::Healthy
        }
    };
    reached.max(step)
}

/// The name of a node; empty if it does not exist.
pub(super) fn node_name(state: &State, node: NodeId) -> String {
    state.node(node).map_or_else(String::new, |node| node.description.name.clone())
}
