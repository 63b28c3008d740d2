//! What runs on this node, as shown to pacemakers, users and metrics.

use std::collections::{BTreeMap, BTreeSet};

use common::assignment::{Assignment, BuildReport, DeadlineKill, InstanceReport, Usage};
use common::id::{Generation, InstanceId};
use common::instance::{FailureCode, InstanceGoal, InstanceState};
use common::time::{Span, Timestamp};

use super::local::{Condition, Local, LocalInstance, StopReason, Work};
use crate::process::kind::ProcessKind;
use crate::process::shim::ProcessRecord;

/// The state that the main loop publishes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Snapshot {
    /// The assignment's cluster; empty if it has none, or if there is no assignment.
    pub(crate) cluster: String,
    /// The TTL in the assignment; zero if it has none.
    pub(crate) node_ttl: Span,
    pub(crate) assignment: Generation,
    pub(crate) instances: Vec<InstanceReport>,
    pub(crate) builds: Vec<BuildReport>,
    pub(crate) stop_deadlines: BTreeMap<InstanceId, Timestamp>,
    pub(crate) deadline_kills: BTreeMap<InstanceId, DeadlineKill>,
    pub(crate) older_supervisors: BTreeSet<InstanceId>,
}

impl Snapshot {
    /// Converts the internal state.
    pub(crate) fn of(assignment: Option<&Assignment>, local: &Local) -> Self {
        let goals: BTreeMap<InstanceId, InstanceGoal> = assignment
            .iter()
            .flat_map(|assignment| &assignment.instances)
            .map(|assigned| (assigned.id, assigned.goal))
            .collect();

        Self {
            cluster: assignment.map_or_else(String::new, |assignment| assignment.cluster.clone()),
            node_ttl: assignment.map_or(Span(0), |assignment| assignment.node_ttl),
            assignment: assignment.map_or(Generation(0), |assignment| assignment.generation),
            instances: local
                .instances
                .iter()
                .map(|(id, instance)| {
                    let mut report = instance_report(*id, instance, goals.get(id).copied());
                    if local.queued.contains(id) {
                        report.state = InstanceState::Starting;
                    }
                    report
                })
                .collect(),
            builds: local
                .builds
                .iter()
                .map(|(job, build)| BuildReport {
                    job: *job,
                    is_release_command: build.kind == ProcessKind::ReleaseCommand,
                    state: build.state.clone(),
                    tools: build.tools.clone(),
                })
                .collect(),
            stop_deadlines: local
                .instances
                .iter()
                .filter_map(|(id, instance)| Some((*id, instance.stop_deadline?)))
                .collect(),
            deadline_kills: local.deadline_kills.clone(),
            older_supervisors: local
                .instances
                .iter()
                .filter(|(_, instance)| instance.condition.process().is_some_and(ProcessRecord::has_older_shim))
                .map(|(id, _)| *id)
                .collect(),
        }
    }
}

fn instance_report(id: InstanceId, instance: &LocalInstance, goal: Option<InstanceGoal>) -> InstanceReport {
    let state = state(instance, goal);
    let failure = match state {
        // Users still want to know why an instance failed while it is being removed.
        InstanceState::Failed | InstanceState::Stopping | InstanceState::Stopped => instance.failure(),
        // A process that keeps crashing spends much of its time starting. A port that was taken is not its fault.
        InstanceState::Starting => instance.failure().filter(|failure| failure.code != FailureCode::PortTaken),
        InstanceState::Running => instance.entry.last_failure.as_ref(),
        _ => None,
    };

    InstanceReport {
        id,
        state,
        port: instance.entry.port,
        pid: instance.condition.process().map(|process| process.application.pid),
        restarts: instance.entry.restarts,
        failure: failure.cloned(),
        unready: if state == InstanceState::Running { instance.entry.unready.clone() } else { None },
        // The reporter adds the usage (`sandbox::Watched`), because it changes constantly.
        usage: None,
    }
}

/// The state that pacemakers and users see.
fn state(instance: &LocalInstance, goal: Option<InstanceGoal>) -> InstanceState {
    let is_completed = instance.entry.is_finished && instance.entry.failure.is_none();
    if (instance.entry.is_asleep || is_completed) && goal == Some(InstanceGoal::Running) {
        return InstanceState::Running;
    }

    match instance.work {
        Some(Work::LayingOut) => return InstanceState::Allocated,
        // Startup commands are part of the registration.
        Some(Work::Launching) if instance.entry.needs_startup => return InstanceState::Registered,
        Some(Work::Launching) => return InstanceState::Starting,
        Some(Work::Canceling) => return InstanceState::Stopping,
        Some(Work::Removing) => return InstanceState::Stopped,
        Some(Work::Clearing) | None => {}
    }

    match &instance.condition {
        Condition::Starting(_) => InstanceState::Starting,
        // Hide that other processes listen on the first ports, because another port is tried.
        _ if instance.tries_another_port() => InstanceState::Starting,
        Condition::Running { .. } => InstanceState::Running,
        Condition::Failing { .. } => InstanceState::Failed,
        Condition::Stopping { reason: StopReason::Failed(_), .. } => InstanceState::Failed,
        Condition::Stopping { .. } => InstanceState::Stopping,
        Condition::Idle => idle_state(instance, goal),
    }
}

fn idle_state(instance: &LocalInstance, goal: Option<InstanceGoal>) -> InstanceState {
    let is_wanted = match goal {
        Some(InstanceGoal::Running) => true,
        Some(InstanceGoal::Registered) => !instance.entry.is_laid_out,
        None => false,
    };

    if instance.entry.failure.is_some() && is_wanted {
        InstanceState::Failed
    } else if goal.is_none() || instance.entry.runs > 0 {
        InstanceState::Stopped
    } else if instance.entry.is_laid_out {
        InstanceState::Registered
    } else {
        InstanceState::Allocated
    }
}

/// The resource usage of each instance.
pub(crate) type Usages = BTreeMap<InstanceId, Usage>;

#[cfg(test)]
mod tests;
