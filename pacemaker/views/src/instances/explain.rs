//! Explains one instance: its state, its failure, and whether it is in the routing table.

use common::api::Explanation;
use common::id::InstanceId;
use common::instance::{InstanceGoal, InstanceState};
use common::node::Role;
use common::routing_table::Route;
use pacemaker_core::State;
use pacemaker_core::instances::desired::{DesiredInstance, keeps_failing};
use pacemaker_core::instances::desired_state::desired_state;
use pacemaker_core::instances::leases;
use pacemaker_core::lookups::takeovers;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::instances::{Exposure, Instance};

use crate::instances::{is_exclusive, network_faults};
use crate::routes::waits::{waits_for_drain, waits_for_routers};

/// Answers `pm why` for an instance.
pub fn explain_instance(state: &State, instance: InstanceId, reports: &NodeReports) -> Option<Explanation> {
    let instance = state.instances().get(&instance)?;
    let application = state.applications().get(&instance.application)?;
    Some(Explanation {
        subject: format!(
            "instance {} of type `{}` of release {} of `{}`",
            instance.id, instance.instance_type, instance.version, application.name
        ),
        summary: instance_sentence(state, instance),
        lines: instance_lines(state, instance, reports),
    })
}

/// The instance's state, the reason, and what to do.
pub(crate) fn describe_instance(state: &State, instance: &Instance, reports: &NodeReports) -> Vec<String> {
    let mut lines = vec![instance_sentence(state, instance)];
    lines.extend(instance_lines(state, instance, reports));
    lines
}

/// The desired and the actual state in one sentence.
pub(crate) fn instance_sentence(state: &State, instance: &Instance) -> String {
    let wanted = match desired_state(state, instance) {
        DesiredInstance::Running => "should be running",
        DesiredInstance::Registered => "should be stopped",
        DesiredInstance::Gone => "should be removed",
    };
    let actual = match instance.seen.state {
        InstanceState::Allocated => "is being installed",
        InstanceState::Registered => "is installed, but has no process",
        InstanceState::Starting => "has a process that has not passed its start check yet",
        InstanceState::Running => "runs",
        InstanceState::Stopping => "is being stopped",
        InstanceState::Stopped => "is stopped",
        InstanceState::Failed => "has failed",
        InstanceState::Lost => "is lost: its node is silent",
    };

    format!(
        "instance {} of `{}` on {} {wanted} and {actual} since {}",
        instance.id,
        instance.instance_type,
        state.describe_node(instance.node),
        instance.since
    )
}

/// The reasons for an instance's state, and what to do.
pub(crate) fn instance_lines(state: &State, instance: &Instance, reports: &NodeReports) -> Vec<String> {
    let mut lines = Vec::new();
    lines.extend(heart_line(state, instance, reports));
    lines.extend(failure_lines(state, instance));
    lines.extend(deadline_line(instance, reports));

    match instance.exposure {
        Exposure::In => {
            let problems = [
                network_faults::unreachable_line(state, instance),
                unready_line(state, instance),
                overloaded_line(state, instance),
                moving_line(instance),
            ];
            let before = lines.len();
            lines.extend(problems.into_iter().flatten());
            if lines.len() == before && instance.seen.state != InstanceState::Lost {
                let is_worker = leases::type_of(state, instance).is_some_and(|(_, spec)| spec.standalone);
                let requests = if is_worker { "" } else { ", and gets requests" };
                lines.push(format!("it has passed its start check{requests}"));
            }
        }
        Exposure::Withdrawn => {
            lines.extend(network_faults::unreachable_line(state, instance));
            lines.push("it has left the routing table, and its last requests are finishing".to_owned());
            lines.extend(waits_for_routers(state, instance.left, reports));
            let since = instance.draining_since.unwrap_or(instance.left_at);
            lines.extend(waits_for_drain(state, &[instance.id], since, reports));
        }
        Exposure::Out => {}
    }

    if desired_state(state, instance) == DesiredInstance::Running
        && instance.goal == InstanceGoal::Registered
        && !leases::may_start(state, instance)
    {
        lines.push("its type is exclusive: it starts when the instance of the other release has stopped".to_owned());
    }

    lines
}

/// The deadline of an instance that has been told to stop.
fn deadline_line(instance: &Instance, reports: &NodeReports) -> Option<String> {
    let deadline = reports.stop_deadline_of(instance.id, instance.node)?;
    Some(format!("it is finishing its work, and will be killed if it is still running at {deadline}"))
}

/// What the health check of an instance says, and whether the instance still gets requests.
fn unready_line(state: &State, instance: &Instance) -> Option<String> {
    let reason = instance.seen.unready.as_ref()?;
    let routes = state.route_table().get(&instance.application)?;
    let has_instance = |route: &Route| route.backends.iter().any(|backend| backend.instance == instance.id);
    let gets_requests = routes.values().any(|route| route.any(&has_instance));

    let consequence = if gets_requests {
        "requests still go to it, because no other instance of its type is healthy"
    } else {
        "requests go to other instances until its health check succeeds again"
    };
    Some(format!("{reason}; {consequence}"))
}

fn overloaded_line(state: &State, instance: &Instance) -> Option<String> {
    instance.is_overloaded().then(|| format!("it is {}", overload_advice(state, instance)))
}

/// The diagnosis of an overloaded instance, with the command that helps.
pub(crate) fn overload_advice(state: &State, instance: &Instance) -> String {
    let application = state.applications().get(&instance.application);
    let version = application.and_then(|application| application.versions.get(&instance.version));
    let quantity = version.map_or(1, |version| version.quantity(&instance.instance_type));

    let argument = state.application_argument(instance.application);
    let scale = if is_exclusive(state, instance) {
        "it with more threads or workers, because its type is exclusive".to_owned()
    } else {
        let doubled = quantity.saturating_mul(2);
        format!("it, for example with `pm scale {argument} {}={doubled}`", instance.instance_type)
    };
    format!("too slow for its load: scale {scale}; if it hangs, run `pm restart {argument}`")
}

/// How an instance last ended, its last output, and what its heart does next.
fn failure_lines(state: &State, instance: &Instance) -> Vec<String> {
    let restarts = instance.seen.restarts;
    let Some(failure) = &instance.seen.failure else { return Vec::new() };

    let is_running = matches!(instance.seen.state, InstanceState::Starting | InstanceState::Running);
    let mut lines = vec![match (is_running, restarts) {
        (true, 1) => format!("it was restarted: {}", failure.message),
        (true, _) => format!(
            "it was restarted {restarts} times since it last ran well, most recently because: {}",
            failure.message
        ),
        (false, _) => failure.message.clone(),
    }];
    lines.extend(quote_output(&failure.output_tail));

    if !is_running && desired_state(state, instance) == DesiredInstance::Running {
        lines.push(format!(
            "its heart has restarted it {restarts} times and will try again: \
             immediately at first, then after a delay that doubles from 1 s to 5 min"
        ));
    }
    if instance.seen.state != InstanceState::Running && keeps_failing(instance) {
        lines.push(
            "it has used up its restarts on this node: a replacement is started on another suitable node, if \
             there is one, and this instance stays until the replacement serves"
                .to_owned(),
        );
    }

    lines.push(format!(
        "`pm logs {} --instance {}` shows its complete output",
        state.application_argument(instance.application),
        instance.id
    ));
    lines
}

fn heart_line(state: &State, instance: &Instance, reports: &NodeReports) -> Option<String> {
    let node = state.node_records().get(&instance.node)?;
    let name = state.describe_node(instance.node);

    if node.silent.contains(&Role::Heart) {
        let application = state.applications().get(&instance.application)?;
        let (version, _) = leases::type_of(state, instance)?;
        if let Some(advice) =
            version.directories().find_map(|directory| takeovers::silent_machine(state, application, &directory.name))
        {
            return Some(advice);
        }
        // If its replacement has no node, the lines of its type say what each node lacks.
        return Some(format!("{name} is silent"));
    }

    let Some(report) = reports.hearts.get(&instance.node) else {
        return Some(format!("{name} has not reported to this leader yet"));
    };
    let applied = report.report.assignment;
    (applied < instance.goal_generation).then(|| {
        format!(
            "{name} has not received the assignment of generation {} yet: it still has {applied}",
            instance.goal_generation
        )
    })
}

fn moving_line(instance: &Instance) -> Option<String> {
    let line = "it gets requests until its replacement on another node serves, for a better spread";
    instance.is_moving.then(|| line.to_owned())
}

/// Marks lines of output, to distinguish them from the explanation.
pub(crate) fn quote_output(output: &str) -> impl Iterator<Item = String> {
    output.lines().map(|line| format!("| {line}"))
}
