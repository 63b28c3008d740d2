//! Types that a release does not change keep running: it takes over their instances when it becomes current.
//!
//! Hearts notice nothing, because the assignment keeps the package of the version that started the instance.

use std::collections::{BTreeMap, BTreeSet};

use common::id::{ApplicationId, InstanceTypeName, VersionNumber};
use common::job::StepName;

use crate::lookups::releases;
use crate::records::applications::VersionTarget;
use crate::state::State;
use crate::transition::Transition;

/// The untouched types of a version that the running job will promote. None without such a job, and in a safe
/// update.
fn untouched_at_promotion(state: &State, target: VersionTarget) -> Option<BTreeSet<InstanceTypeName>> {
    let application = state.applications.get(&target.application)?;
    let will_promote = state.running_job(application)?.job.steps.iter().any(|step| step.name == StepName::Promote);
    if !will_promote || application.update.is_some() {
        return None;
    }

    Some(releases::untouched_types(state, application.current_version()?, application.versions.get(&target.version)?))
}

/// Decides which types of a version get no instances. A version that only starts next to the current version needs
/// instances of all types.
pub(crate) fn mark_untouched(change: &mut Transition<'_>, target: VersionTarget) {
    let untouched = untouched_at_promotion(change.state, target);
    if let Some(version) = change.version(target.application, target.version) {
        version.untouched = untouched.unwrap_or_default();
    }
}

/// Moves the instances of untouched types to the version that becomes current.
pub(crate) fn adopt_untouched(change: &mut Transition<'_>, id: ApplicationId, from: VersionNumber, to: VersionNumber) {
    let types = change.version(id, to).map(|version| std::mem::take(&mut version.untouched)).unwrap_or_default();
    let index = change.index();
    let mut moved = change.version(id, from).map(|version| version.instances.clone()).unwrap_or_default();
    moved.retain(|instance| {
        change.state.instances.get(instance).is_some_and(|instance| types.contains(&instance.instance_type))
    });

    let mut origins = BTreeMap::new();
    if let Some(version) = change.version(id, from) {
        version.untouched = types;
        version.instances.retain(|instance| !moved.contains(instance));
        for instance in &moved {
            origins.insert(*instance, version.adopted.remove(instance).unwrap_or(from));
        }
    }
    if let Some(version) = change.version(id, to) {
        version.instances.extend(&moved);
        version.adopted.extend(origins);
    }

    for instance_id in moved {
        if let Some(instance) = change.instance(instance_id) {
            instance.version = to;
            instance.generation = index;
        }
    }
}
