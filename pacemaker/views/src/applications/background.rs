//! Finds the work of an application besides its current instances, and the instances that were killed at a deadline.

use common::api::background::{FinishingWorker, KilledInstance, WarmRelease};
use common::application::InstanceTypeSpec;
use common::grace::SHORT_GRACE;
use common::id::ApplicationId;
use common::instance::{InstanceGoal, InstanceState};
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::instances::desired::DesiredInstance;
use pacemaker_core::instances::desired_state::{desired_type, goal_of_type};
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::{Application, Version};

use crate::instances::grace::task_grace;

/// The warm release. None if nothing of it keeps running, because it has only workers and exclusive types.
pub(super) fn warm_release(state: &State, application: &Application) -> Option<WarmRelease> {
    // A release that was started for a comparison is not kept warm.
    if application.fallback_until.is_some() {
        return None;
    }

    let warm = application.warm?;
    let version = application.versions.get(&warm.version)?;

    let keeps_running = version.types().any(|spec| {
        version.quantity(&spec.name) > 0
            && goal_of_type(state, application, version, spec) == Some(InstanceGoal::Running)
    });
    keeps_running.then_some(WarmRelease { version: warm.version, until: warm.until })
}

/// True for a type without a port, unless it only exists for crons or for the release command.
pub(super) fn is_worker(version: &Version, spec: &InstanceTypeSpec) -> bool {
    let is_meant_to_run = version.quantity(&spec.name) > 0 || spec.scale.is_some();
    (spec.standalone && is_meant_to_run) || is_unscaled_worker(version, spec)
}

/// True for a worker without instances, unless it is there for the release command, for crons, or for the autoscaler.
pub(super) fn is_unscaled_worker(version: &Version, spec: &InstanceTypeSpec) -> bool {
    let release_type = version.spec.release.as_ref().and_then(|release| release.instance_type.as_ref());
    let has_other_purpose = release_type == Some(&spec.name) || !spec.crons.is_empty() || spec.scale.is_some();

    spec.standalone && version.quantity(&spec.name) == 0 && !has_other_purpose
}

/// The workers that are being stopped, with estimated deadlines.
///
/// This includes workers that are about to get their signal, because a job may end before they do.
pub fn finishing_workers(state: &State, application: ApplicationId, now: Timestamp) -> Vec<FinishingWorker> {
    let Some(application) = application_of_users(state, application) else {
        return Vec::new();
    };

    let mut workers = Vec::new();
    for version in application.versions.values().filter(|version| !version.instances.is_empty()) {
        for spec in version.types().filter(|spec| spec.standalone) {
            workers.extend(finishing_workers_of_type(state, application, version, spec, now));
        }
    }
    workers
}

fn finishing_workers_of_type(
    state: &State,
    application: &Application,
    version: &Version,
    spec: &InstanceTypeSpec,
    now: Timestamp,
) -> Vec<FinishingWorker> {
    let desired = desired_type(state, application, version, spec);

    state
        .instances_of(version)
        .filter(|instance| instance.instance_type == spec.name && instance.seen.pid.is_some())
        .filter_map(|instance| {
            let is_wanted = desired.of(instance.id) == DesiredInstance::Running;
            let is_working = matches!(instance.seen.state, InstanceState::Starting | InstanceState::Running);
            let signal_time = if instance.seen.state == InstanceState::Stopping {
                instance.since
            } else if is_working && !is_wanted {
                now
            } else {
                return None;
            };
            let mut deadline = signal_time.after(task_grace(version, spec).unwrap_or(spec.stop.grace));
            if instance.shortened_grace.is_some() {
                deadline = deadline.min(now.after(SHORT_GRACE));
            }
            Some(FinishingWorker {
                instance: instance.id,
                instance_type: spec.name.clone(),
                version: version.number,
                node: instance.node,
                deadline,
            })
        })
        .collect()
}

/// The instances that their nodes have recently killed at the end of the grace period, oldest first.
pub fn killed_instances(state: &State, application: ApplicationId, reports: &NodeReports) -> Vec<KilledInstance> {
    let Some(application) = application_of_users(state, application) else {
        return Vec::new();
    };

    let existing = application
        .versions
        .values()
        .flat_map(|version| state.instances_of(version))
        .map(|instance| (instance.id, instance.node, &instance.instance_type, instance.version));
    let removed = application.gone.iter().map(|gone| (gone.id, gone.node, &gone.instance_type, gone.version));

    let mut killed: Vec<KilledInstance> = existing
        .chain(removed)
        .filter_map(|(instance, node, instance_type, version)| {
            let kill = *reports.hearts.get(&node)?.report.deadline_kills.get(&instance)?;
            let current_type = application.current_types().find(|spec| spec.name == *instance_type);
            Some(KilledInstance {
                instance,
                instance_type: instance_type.clone(),
                version,
                kill,
                current_grace: current_type.map(|spec| spec.stop.grace),
            })
        })
        .collect();

    killed.sort_by_key(|killed| killed.kill.at);
    killed
}

/// An application, unless it is a managed server, which has no tasks and whose grace period users cannot change.
fn application_of_users(state: &State, id: ApplicationId) -> Option<&Application> {
    state.applications().get(&id).filter(|application| application.serves.is_none())
}
