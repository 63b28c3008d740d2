//! Records what the leader has learned about an instance from the reports of hearts and routers.

use common::application::keep::PATHS_MAX;
use common::id::{Generation, InstanceId, NodeId};
use common::instance::{Failure, FailureCode, FailureFields, InstanceState, OUTPUT_TAIL_MAX_BYTES};

use crate::instances::desired::has_no_process;
use crate::instances::{goals, moving};
use crate::jobs::failure;
use crate::records::instances::{Exposure, ObservedState};
use crate::records::outcome::{Rejection, stale};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::text::{tail, truncate_message};
use crate::transition::Transition;

/// Records what a heart reported about an instance.
pub(crate) fn observe(
    change: &mut Transition<'_>,
    id: InstanceId,
    generation: Generation,
    assignment: Generation,
    seen: &ObservedState,
) -> Result<(), Rejection> {
    let before = goals::instance_if_unchanged(change, id, generation)?;
    if seen.state == InstanceState::Lost {
        return Err(stale(format!("a heart cannot report instance {id} as lost")));
    }

    if let Some(port) = seen.port {
        free_port(change, before.node, id, port);
    }
    let index = change.index();
    let now = change.now();
    let failure = seen.failure.as_ref().map(|failure| truncate_failure(change.state, failure));
    let Some(instance) = change.instance(id) else {
        return Err(stale(format!("there is no instance {id}")));
    };

    if instance.seen.state != seen.state {
        instance.since = now;
    }
    instance.seen = ObservedState {
        failure: failure.clone(),
        unready: seen.unready.as_deref().map(truncate_message),
        ..seen.clone()
    };
    instance.generation = index;
    let knows_goal = assignment >= instance.goal_generation;
    let wants_process = instance.wants_process();
    instance.quiet = !wants_process && knows_goal && has_no_process(seen.state);

    let exposure = match (instance.exposure, seen.state) {
        (Exposure::Withdrawn, _) => Exposure::Withdrawn,
        // A heart that has not received the goal yet may be about to stop the instance.
        (Exposure::Out, InstanceState::Running) if wants_process && knows_goal => Exposure::In,
        (exposure, InstanceState::Running) => exposure,
        (_, _) => Exposure::Out,
    };
    change.set_exposure(id, exposure);

    // No retry would change the package, so a job that only installs it must not wait.
    let is_refused = change.state.follows(ReplayRule::RefusedPackages)
        && failure.as_ref().is_some_and(|failure| failure.code == FailureCode::PackageRefused);
    let has_failed = seen.state == InstanceState::Failed && knows_goal;
    if has_failed && (wants_process || is_refused) {
        failure::fail_job_of(change, &before, failure.as_ref());
        moving::cancel_sibling_moves(change, &before);
    }

    Ok(())
}

/// An address belongs to one process: the latest report about a port wins.
fn free_port(change: &mut Transition<'_>, node: NodeId, owner: InstanceId, port: u16) {
    let others: Vec<InstanceId> = change
        .state
        .placed_on(node)
        .filter(|id| **id != owner)
        .filter(|id| change.state.instances.get(id).is_some_and(|other| other.seen.port == Some(port)))
        .copied()
        .collect();

    for other in others {
        // The generation stays the same, so that the heart's next report about that instance is not stale.
        if let Some(other) = change.instance(other) {
            other.seen.port = None;
        }
    }
}

/// The failure that a heart reported, within the limits of the state.
pub fn truncate_failure(state: &State, failure: &Failure) -> Failure {
    Failure {
        code: failure.code,
        message: truncate_message(&failure.message),
        output_tail: tail(&failure.output_tail, OUTPUT_TAIL_MAX_BYTES),
        fields: if state.follows(ReplayRule::FailureFields) {
            FailureFields {
                new_databases: failure
                    .fields
                    .new_databases
                    .iter()
                    .take(PATHS_MAX)
                    .map(|path| truncate_message(path))
                    .collect(),
                ..failure.fields
            }
        } else {
            FailureFields::default()
        },
    }
}
