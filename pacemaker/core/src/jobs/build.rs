//! Builds: recording which node builds a job's version, and the result.

use common::api::VersionState;
use common::assignment::PackageReference;
use common::id::{JobId, NodeId};
use common::instance::{Failure, FailureCode};
use common::job::{JobState, StepName};

use crate::jobs::failure::{job_failure, node_name};
use crate::jobs::lifecycle::{end_and_undo, step_of, target_of, touch_job, unassign_builder};
use crate::jobs::run::{end_single_step_job, lost_failure};
use crate::records::jobs::JobRecord;
use crate::records::outcome::{Rejection, stale};
use crate::replay::ReplayRule;
use crate::transition::Transition;

/// True while a node has something to run for a job.
pub fn is_building(record: &JobRecord) -> bool {
    matches!(record.step(), Some(StepName::Prepare | StepName::Release | StepName::Run))
}

/// The failure of release commands whose node is gone.
pub fn interruption_failure() -> Failure {
    Failure::new(
        FailureCode::ReleaseFailed,
        "the node was lost while they ran, and they are not run again by themselves: \
         see what they have done, then deploy again",
    )
}

/// Assigns a build to a node.
pub(crate) fn assign_build(
    change: &mut Transition<'_>,
    id: JobId,
    node: NodeId,
    instead_of: Option<NodeId>,
) -> Result<(), Rejection> {
    check_building(change, id, instead_of)?;
    if !change.state.nodes.get(&node).is_some_and(|node| node.takes_work()) {
        return Err(stale(format!("node {node} cannot build")));
    }

    unassign_builder(change, id);
    if let Some(node) = change.node(node) {
        node.builds.insert(id);
    }
    if let Some(record) = change.job(id) {
        record.builder = Some(node);
    }
    touch_job(change, id);
    Ok(())
}

/// Records the built package. The next steps follow when the command is settled.
pub(crate) fn finish_build(
    change: &mut Transition<'_>,
    id: JobId,
    node: NodeId,
    package: &PackageReference,
) -> Result<(), Rejection> {
    check_building(change, id, Some(node))?;
    let Some(package) = change.state.package(&package.digest) else {
        return Err(stale(format!("package {} is not in the store", package.digest)));
    };
    let Some((application, number)) = target_of(change, id) else {
        return Err(stale(format!("there is no job {id}")));
    };

    let step = step_of(change, id);
    if step == Some(StepName::Run) {
        end_single_step_job(change, id, JobState::Succeeded, None);
        return Ok(());
    }

    let is_release_command = step == Some(StepName::Release);
    let migrated_at = change.state.follows(ReplayRule::ExclusiveRestores).then_some(change.now());
    unassign_builder(change, id);
    if let Some(version) = change.version(application, number) {
        if is_release_command {
            version.is_released = true;
            version.migrated_at = version.migrated_at.or(migrated_at);
        } else {
            version.package = Some(package);
            version.state = VersionState::Prepared;
        }
    }

    if !is_release_command
        && change.state.follows(ReplayRule::Builders)
        && let Some(application) = change.application(application)
    {
        application.last_builder = Some(node);
    }
    Ok(())
}

/// Fails a job because its build failed.
pub(crate) fn fail_build(
    change: &mut Transition<'_>,
    id: JobId,
    node: NodeId,
    failure: &Failure,
) -> Result<(), Rejection> {
    check_building(change, id, Some(node))?;
    let name = node_name(change.state, node);
    let (step, subject) = match step_of(change, id) {
        Some(StepName::Release) => (StepName::Release, "the release commands"),
        Some(StepName::Run) => (StepName::Run, "the command"),
        _ => (StepName::Prepare, "the build"),
    };
    let message = format!("{subject} on node {node} ({name}) failed: {}", failure.message);

    let failure = job_failure(step, failure, &message, None);
    if step == StepName::Run {
        end_single_step_job(change, id, JobState::Failed, Some(failure));
    } else {
        end_and_undo(change, id, Some(failure));
    }
    Ok(())
}

pub(crate) fn check_building(change: &Transition<'_>, id: JobId, builder: Option<NodeId>) -> Result<(), Rejection> {
    let Some(record) = change.state.jobs.get(&id) else {
        return Err(stale(format!("there is no job {id}")));
    };
    if !is_building(record) || record.builder != builder {
        return Err(stale(format!("job {id} is not building on that node")));
    }
    Ok(())
}

/// Handles the loss of a builder. Another node takes over, except for release commands, which may have done
/// anything.
pub(crate) fn lose_builder(change: &mut Transition<'_>, id: JobId, node: NodeId) {
    let failure = match step_of(change, id) {
        Some(StepName::Release) => Some(interruption_failure()),
        Some(StepName::Run) => Some(lost_failure()),
        _ => None,
    };
    match failure {
        // The job is building there, so this cannot be stale.
        Some(failure) => fail_build(change, id, node, &failure).unwrap_or_default(),
        None => unassign_builder(change, id),
    }
    touch_job(change, id);
}
