//! `pm why`: plain sentences about the state of something, the reasons, and what to do.
//!
//! Each answer begins with the current state and the problems. Then it says what the cluster waits for, node by node if
//! nodes matter, and what a person can do. Nothing here changes anything.

use common::api::application_problems::{ApplicationProblem, ProblemKind, describe_state};
use common::api::{Explanation, VersionState};
use common::application::InstanceTypeSpec;
use common::id::ApplicationId;
use common::instance::InstanceState;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::instances::desired::DesiredInstance;
use pacemaker_core::instances::desired_state;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::{Application, Version, VersionGoal};
use pacemaker_core::records::instances::{Instance, ObservedState};

use crate::applications::{self, background};
use crate::crons::explain::describe_crons;
use crate::data::standbys::postgres::explain::describe_standbys;
use crate::health::condition;
use crate::health::uploads::describe_slow_uploads;
use crate::instances::explain::{instance_lines, instance_sentence};
use crate::jobs::explain::{job_sentence, last_failure, waits_of_job};
use crate::nodes::explain::{describe_drains, describe_nodes};
use crate::routes::rules;
use crate::scaling::autoscale;

/// Answers `pm why` for an application with these problems.
pub fn explain_application(
    state: &State,
    application: ApplicationId,
    reports: &NodeReports,
    problems: &[ApplicationProblem],
) -> Option<Explanation> {
    let application = state.applications().get(&application)?;
    let workspace = state.workspace_records().get(&application.workspace)?;

    let mut lines = vec![format!("state: {}", describe_state(&condition::condition(state, application), problems))];
    lines.extend(problems.iter().flat_map(|problem| problem_lines(problem, reports.now)));
    lines.extend(describe_slow_uploads(state, application, reports));
    lines.extend(applications::describe_expiry(state, application));
    lines.extend(rules::describe_routing(state, application));
    lines.extend(rules::describe_closed_ports(state, application, reports));
    lines.extend(describe_standbys(state, application, reports.now));

    if let Some(job) = state.running_job(application) {
        lines.push(job_sentence(job));
        lines.extend(waits_of_job(state, job, reports));
    } else if !problems.iter().any(|problem| problem.kind == ProblemKind::FailedDeployment) {
        lines.extend(last_failure(state, application));
    }

    for version in application.versions.values().rev().filter(|version| !is_dormant(state, application, version)) {
        lines.extend(version_lines(state, application, version, reports));
    }

    let argument = state.application_argument(application.id);
    let killed = background::killed_instances(state, application.id, reports);
    lines.extend(killed.iter().map(|killed| killed.describe(&argument, reports.now)));
    lines.extend(describe_crons(state, application));
    lines.extend(advice(application));

    Some(Explanation {
        subject: format!(
            "application `{}` (number {}) in workspace `{}`",
            application.name, application.id, workspace.stub
        ),
        summary: application_summary(state, application),
        lines,
    })
}

/// The lines of a problem, without what other lines of the explanation say.
fn problem_lines(problem: &ApplicationProblem, now: Timestamp) -> Vec<String> {
    if problem.kind == ProblemKind::Unexplained {
        return Vec::new();
    }
    if problem.kind == ProblemKind::Crash {
        return ApplicationProblem { output: String::new(), ..problem.clone() }.describe(now);
    }
    problem.describe(now)
}

/// True for a release about which there is nothing to say: it is removed, or is not current and has stopped.
fn is_dormant(state: &State, application: &Application, version: &Version) -> bool {
    match version.goal {
        VersionGoal::Running => false,
        VersionGoal::Absent => version.instances.is_empty(),
        VersionGoal::Registered => {
            application.current != Some(version.number)
                && state.instances_of(version).all(|instance| is_at_rest(instance, DesiredInstance::Registered))
        }
    }
}

fn application_summary(state: &State, application: &Application) -> String {
    let Some(version) = application.current_version() else {
        return "no release is current, so its hostnames do not work".to_owned();
    };
    let wanted: u64 = version.quantities.values().map(|count| u64::from(*count)).sum();
    let running = state
        .instances_of(version)
        .filter(|instance| instance.assigned && instance.seen.state == InstanceState::Running)
        .count();
    format!("release {} is current, and {running} of {wanted} instances are running", version.number)
}

fn version_lines(state: &State, application: &Application, version: &Version, reports: &NodeReports) -> Vec<String> {
    let number = version.number;
    let role = if application.current == Some(number) {
        "is current".to_owned()
    } else if let Some(warm) = application.warm.filter(|warm| warm.version == number) {
        if application.fallback_until.is_some() {
            "runs briefly for a comparison, because the current release fails or hangs".to_owned()
        } else {
            format!("stays warm until {}, for an instant rollback", warm.until)
        }
    } else if application.previous == Some(number) {
        "is the target of a rollback".to_owned()
    } else {
        "is not current".to_owned()
    };
    let goal = match version.goal {
        VersionGoal::Absent => "its instances are being removed",
        VersionGoal::Registered => "its instances should be stopped and kept",
        VersionGoal::Running => "its instances should run",
    };

    let mut lines = vec![format!("release {number} {role}; {goal}")];
    for spec in &version.spec.instance_types {
        lines.extend(type_lines(state, application, version, spec, reports));
    }
    lines
}

/// Explains why the instances of a type do not run although their version does.
fn describe_idle(
    state: &State,
    application: &Application,
    version: &Version,
    spec: &InstanceTypeSpec,
) -> Option<String> {
    if version.goal != VersionGoal::Running {
        return None;
    }

    let name = &spec.name;
    if spec.exclusive && application.exclusive_owner != Some(version.number) {
        return Some(format!("`{name}` is exclusive: it runs only while its release is current"));
    }
    desired_state::is_idle_worker(state, application, version, spec)
        .then(|| format!("`{name}` is standalone: it does not run while its release is only kept warm or has a weight"))
}

fn type_lines(
    state: &State,
    application: &Application,
    version: &Version,
    spec: &InstanceTypeSpec,
    reports: &NodeReports,
) -> Vec<String> {
    let desired = desired_state::desired_type(state, application, version, spec);
    let mut lines = Vec::from_iter(describe_idle(state, application, version, spec));

    if desired.missing > 0 {
        lines.push(format!(
            "{} of {} instances of `{}` have no node:",
            desired.missing,
            version.quantity(&spec.name),
            spec.name
        ));
        lines.extend(describe_nodes(state, application, version, spec));
    }
    lines.extend(describe_drains(state, application, version, spec, desired.missing));

    let mut unstable: Vec<&Instance> = state
        .instances_of(version)
        .filter(|instance| instance.instance_type == spec.name)
        .filter(|instance| !is_at_rest(instance, desired.of(instance.id)))
        .collect();
    // Instances with something to report come first.
    let is_stable = |seen: &ObservedState| seen.failure.is_none() && seen.unready.is_none();
    unstable.sort_by_key(|instance| is_stable(&instance.seen));
    for instance in unstable.iter().take(EXPLAINED_MAX) {
        lines.push(instance_sentence(state, instance));
        lines.extend(instance_lines(state, instance, reports));
    }

    let unexplained = unstable.get(EXPLAINED_MAX..).unwrap_or_default();
    if let [next, ..] = unexplained {
        lines.push(format!(
            "and {} more instances of `{}`: `pm why instance:{}` explains the next one",
            unexplained.len(),
            spec.name,
            next.id
        ));
    }

    if lines.is_empty() && desired_state::goal_of_type(state, application, version, spec).is_some() {
        lines.push(match version.quantity(&spec.name) {
            0 => format!("`{}` should have no instances", spec.name),
            1 => format!("the instance of `{}` is in the desired state", spec.name),
            count => format!("all {count} instances of `{}` are in the desired state", spec.name),
        });
    }
    if application.current == Some(version.number) {
        lines.extend(autoscale::describe_demand(state, application, version, spec));
    }

    lines
}

fn advice(application: &Application) -> Option<String> {
    let newest = application.versions.values().next_back()?;
    if application.job.is_some() || application.current.is_some() {
        return None;
    }

    let verb = match newest.state {
        VersionState::New => "deploy again",
        VersionState::Prepared | VersionState::Ready | VersionState::Running => "promote a release, or deploy again",
    };
    Some(format!("to do: {verb}"))
}

/// The number of instances of a type that are explained individually. Usually, the others have the same problem, and
/// would only hide other lines.
const EXPLAINED_MAX: usize = 3;

/// True when there is nothing to say about an instance.
fn is_at_rest(instance: &Instance, wanted: DesiredInstance) -> bool {
    match wanted {
        // An instance that keeps crashing is running in between.
        DesiredInstance::Running => {
            instance.seen.state == InstanceState::Running
                && instance.seen.restarts == 0
                && instance.seen.unreachable.is_none()
                && instance.seen.unready.is_none()
                && !instance.seen.is_overloaded
                && !instance.is_moving
        }
        DesiredInstance::Registered => {
            matches!(instance.seen.state, InstanceState::Registered | InstanceState::Stopped)
        }
        DesiredInstance::Gone => false,
    }
}
