//! Decides how long workers may take to finish their tasks, and when that time must be shortened.

use std::collections::{BTreeMap, BTreeSet};

use common::api::background::AwaitedWorker;
use common::application::InstanceTypeSpec;
use common::application::image::STOP_GRACE;
use common::grace::{FINISHING_RELEASES_MAX, SHORT_GRACE, ShorteningReason, WORKER_GRACE};
use common::id::{InstanceId, NodeId, VersionNumber};
use common::job::{JobKind, StepName};
use common::manifest;
use common::protocol::Feature;
use common::time::Span;
use pacemaker_core::State;
use pacemaker_core::action::Action;
use pacemaker_core::instances::desired::must_not_run;
use pacemaker_core::instances::grace::{can_shorten, is_finishing_worker};
use pacemaker_core::instances::leases;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::instances::Instance;

/// The variable that tells a worker how many seconds its queue may wait for running tasks after the stop signal.
const STOP_TIMEOUT_VARIABLE: &str = "PM_STOP_TIMEOUT";

/// The part of the grace period that a queue keeps for itself, to put unfinished tasks back.
const REQUEUE_SECONDS: u64 = 5;

/// The longer grace period that applies while a worker handles the stop signal. None if only `stop.grace` applies.
pub(crate) fn task_grace(version: &Version, spec: &InstanceTypeSpec) -> Option<Span> {
    if !is_worker_with_default_grace(version, spec) {
        return None;
    }

    // The successor of an exclusive worker waits for it.
    let grace = if spec.exclusive { SHORT_GRACE } else { WORKER_GRACE };
    (grace > spec.stop.grace).then_some(grace)
}

fn is_worker_with_default_grace(version: &Version, spec: &InstanceTypeSpec) -> bool {
    let default = if spec.runtime.image().is_some() { STOP_GRACE } else { SHORT_GRACE };
    // A release stores the same number whether a user has chosen it or not, so only its sources show the difference.
    spec.standalone
        && spec.stop.grace == default
        && !manifest::sets_grace(&version.manifest, &version.overrides, &spec.name)
}

/// The variable for a worker whose longest grace period is `grace`.
pub(super) fn stop_timeout_variable(grace: Span) -> (String, String) {
    let seconds = grace.duration().as_secs().saturating_sub(REQUEUE_SECONDS).max(1);
    (STOP_TIMEOUT_VARIABLE.to_owned(), seconds.to_string())
}

/// The instances of a node whose grace period has been shortened, including those that it is removing.
pub(super) fn shortened_on(state: &State, node: NodeId) -> BTreeMap<InstanceId, ShorteningReason> {
    instances_on(state, node).filter_map(|instance| Some((instance.id, instance.shortened_grace?))).collect()
}

/// The workers that are finishing their tasks on a node.
pub fn awaited_workers(state: &State, node: NodeId) -> Vec<AwaitedWorker> {
    instances_on(state, node)
        .filter(|instance| is_finishing_worker(state, instance))
        .filter_map(|instance| {
            Some(AwaitedWorker {
                application: state.applications().get(&instance.application)?.name.clone(),
                instance: instance.id,
                instance_type: instance.instance_type.clone(),
            })
        })
        .collect()
}

fn instances_on(state: &State, node: NodeId) -> impl Iterator<Item = &Instance> {
    state.placed_on(node).filter_map(|id| state.instances().get(id))
}

/// Plans to shorten the default grace period of workers that an operation waits for, or that belong to too old a
/// release. A grace period that a user has set is never shortened here.
pub(crate) fn plan_shortening(state: &State, application: &Application) -> Option<Action> {
    if !state.supports(Feature::ShortenedGracePeriods) {
        return None;
    }

    let finishing: Vec<&Instance> =
        state.instances_of_application(application).filter(|instance| can_shorten(state, instance)).collect();
    let releases: BTreeSet<VersionNumber> = finishing.iter().map(|instance| instance.version).collect();
    let too_old: Vec<VersionNumber> = releases.into_iter().rev().skip(FINISHING_RELEASES_MAX).collect();

    let mut awaited = Vec::new();
    let mut surplus = Vec::new();
    for instance in finishing {
        let Some((version, spec)) = leases::type_of(state, instance) else { continue };
        if !is_worker_with_default_grace(version, spec) {
            continue;
        }

        if must_not_run(state, application, version, spec) || is_awaited_by_job(state, application, version) {
            awaited.push(instance.id);
        } else if too_old.contains(&version.number) {
            surplus.push(instance.id);
        }
    }

    if !awaited.is_empty() {
        return Some(Action::ShortenGrace { instances: awaited, reason: ShorteningReason::OperationWaits });
    }
    (!surplus.is_empty())
        .then_some(Action::ShortenGrace { instances: surplus, reason: ShorteningReason::TooManyReleases })
}

/// True if the application's job cannot continue before the processes of a release have ended.
fn is_awaited_by_job(state: &State, application: &Application, version: &Version) -> bool {
    let Some(record) = state.running_job(application) else { return false };
    let stops_release = matches!(record.step(), Some(StepName::Stop | StepName::Deregister));

    record.job.kind == JobKind::Delete || (stops_release && record.job.version_number == version.number)
}
