//! Shortens the grace period of workers that are finishing their tasks.

use common::grace::ShorteningReason;
use common::id::InstanceId;
use common::instance::InstanceState;

use crate::instances::leases;
use crate::records::instances::Instance;
use crate::records::outcome::{Rejection, stale};
use crate::state::State;
use crate::transition::Transition;

/// True for a worker that has been told to stop, and still has a process.
pub fn is_finishing_worker(state: &State, instance: &Instance) -> bool {
    let has_process =
        matches!(instance.seen.state, InstanceState::Starting | InstanceState::Running | InstanceState::Stopping);
    if instance.wants_process() || !has_process {
        return false;
    }

    let is_server = state.applications.get(&instance.application).is_some_and(|owner| owner.serves.is_some());
    !is_server && leases::type_of(state, instance).is_some_and(|(_, spec)| spec.standalone)
}

/// True for a finishing worker that still has its whole grace period.
pub fn can_shorten(state: &State, instance: &Instance) -> bool {
    instance.shortened_grace.is_none() && is_finishing_worker(state, instance)
}

/// Shortens the grace periods that the planner has chosen. The action is stale if none of the workers is left.
pub(crate) fn shorten_planned(
    change: &mut Transition<'_>,
    instances: &[InstanceId],
    reason: ShorteningReason,
) -> Result<(), Rejection> {
    if shorten(change, instances, reason) == 0 {
        return Err(stale("none of these workers is finishing"));
    }
    Ok(())
}

/// Shortens the grace period of the finishing workers among these instances, and returns their number.
pub(crate) fn shorten(change: &mut Transition<'_>, instances: &[InstanceId], reason: ShorteningReason) -> usize {
    let finishing: Vec<InstanceId> = instances
        .iter()
        .filter_map(|id| change.state.instances.get(id))
        .filter(|instance| can_shorten(change.state, instance))
        .map(|instance| instance.id)
        .collect();

    for id in &finishing {
        if let Some(instance) = change.instance(*id) {
            instance.shortened_grace = Some(reason);
        }
    }
    finishing.len()
}
