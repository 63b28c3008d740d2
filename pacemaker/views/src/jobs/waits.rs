//! Describes for users what the current step of a job waits for.

use common::instance::InstanceState;
use common::job::{JobKind, StepName, waiting_for_builds};
use pacemaker_core::State;
use pacemaker_core::data::backups::final_backups;
use pacemaker_core::job_steps::StepContext;
use pacemaker_core::job_steps::services::missing_data;
use pacemaker_core::job_steps::start::lacks_instances;
use pacemaker_core::job_steps::switch::is_in_phase;
use pacemaker_core::lookups::migrations::{awaited_restore, awaits_backup};
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::{SwitchPhase, Version};
use pacemaker_core::records::definitions::TransferStage;
use pacemaker_core::records::updates::UpdateStage;

use crate::definition::previews;
use crate::instances;
use crate::instances::explain::{describe_instance, instance_sentence};
use crate::jobs::build::builds_ahead;
use crate::jobs::switch::{previous_instances, previous_version};
use crate::nodes::explain::describe_nodes;
use crate::routes::waits::{waits_for_drain, waits_for_routers};

/// One line for each thing that the job's current step waits for.
pub(crate) fn describe_step(context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
    let Some(step) = context.record.step() else {
        return Vec::new();
    };

    let is_applications_job = context.application.job == Some(context.record.job.id);
    if is_applications_job && let Some(service) = awaited_restore(context.state, context.application) {
        return vec![format!("`{service}` is being restored, which must end first: `pm service show` names its job")];
    }

    match (step, context.record.job.kind) {
        (StepName::Prepare, _) => describe_build(context),
        (StepName::Release, _) => describe_release_commands(context),
        (StepName::Place, _) => describe_placement(context),
        (StepName::Register | StepName::Start, _) | (StepName::Drain, JobKind::Stop) => {
            waits_for_instances(context.state, context.version, reports)
        }
        (StepName::Healthy, _) => describe_start_checks(context, reports),
        (StepName::Route, _) => describe_routing(context, reports),
        (StepName::Promote, _) => describe_promotion(context, reports),
        (StepName::Drain | StepName::Deregister, JobKind::Delete) => describe_all_instances(context, reports),
        (StepName::Drain, _) => describe_drain(context, reports),
        (StepName::Restore, _) => describe_data_copy(context),
        (StepName::Stop | StepName::Deregister, _) => instance_sentences(context),
        (StepName::Services, JobKind::Delete) => vec![describe_services("removed")],
        (StepName::Services, _) => vec![missing_data(context).unwrap_or_else(|| describe_services("made"))],
        (StepName::BackUp, JobKind::Delete) => describe_final_backups(context),
        (StepName::BackUp, JobKind::Deploy) => describe_safe_update(context),
        (StepName::Run, _) => describe_one_off_command(context),
        (StepName::Observe, _) => vec!["the leader loads the first page, and looks for new databases".to_owned()],
        (
            StepName::Retire
            | StepName::Source
            | StepName::Manifest
            | StepName::Package
            | StepName::BackUp
            | StepName::Move,
            _,
        ) => Vec::new(),
    }
}

fn describe_build(context: &StepContext<'_>) -> Vec<String> {
    let Some(builder) = context.record.builder else {
        return vec!["no live node can run the prepare commands: start a heart".to_owned()];
    };
    let node = context.state.describe_node(builder);
    let job = context.record.job.id;

    let earlier_builds = builds_ahead(context.state, job, builder);
    if !earlier_builds.is_empty() {
        return vec![waiting_for_builds(&node, &earlier_builds)];
    }

    vec![format!("{node} runs the prepare commands; follow them with `pm job follow {job}`")]
}

fn describe_release_commands(context: &StepContext<'_>) -> Vec<String> {
    if let Some(builder) = context.record.builder {
        let node = context.state.describe_node(builder);
        let job = context.record.job.id;
        return vec![format!("{node} runs the release commands; follow them with `pm job follow {job}`")];
    }

    if awaits_backup(context.state, context.application) {
        return vec!["the data is backed up before the release commands: `pm job list` shows that job".to_owned()];
    }

    if previews::awaits_scrub_servers(context.state, context.application, context.version) {
        return vec!["the private images start, so that the scrubbing command can reach them".to_owned()];
    }

    vec!["no live node can run the release commands: start a heart".to_owned()]
}

fn describe_placement(context: &StepContext<'_>) -> Vec<String> {
    context
        .version
        .types()
        .filter(|spec| lacks_instances(context, spec))
        .flat_map(|spec| describe_nodes(context.state, context.application, context.version, spec))
        .collect()
}

fn describe_start_checks(context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
    let mut lines = waits_for_instances(context.state, context.version, reports);
    if context.application.page_check.is_some() {
        lines.push("`GET /` must work if it does in the current release".to_owned());
    }
    lines
}

fn describe_routing(context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
    let mut lines = waits_for_instances(context.state, context.version, reports);
    lines.extend(describe_routers(context, reports));
    lines
}

fn describe_promotion(context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
    if !is_in_phase(context, SwitchPhase::Handover) {
        return describe_routers(context, reports);
    }

    let state = context.state;
    let mut lines = vec!["the new release is taking over the exclusive types, and requests to them wait".to_owned()];
    for version in previous_version(context).into_iter().chain([context.version]) {
        for instance in state.instances_of(version).filter(|instance| instances::is_exclusive(state, instance)) {
            lines.push(instance_sentence(state, instance));
        }
    }
    lines
}

fn describe_drain(context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
    let Some(switch) = context.application.switch else {
        return Vec::new();
    };

    let mut lines = waits_for_drain(context.state, &previous_instances(context), switch.since, reports);
    lines.extend(describe_routers(context, reports));
    lines
}

fn describe_data_copy(context: &StepContext<'_>) -> Vec<String> {
    let transfer = context.state.transfers().get(&context.application.id);
    let progress = transfer.and_then(|transfer| Some((transfer.stage, transfer.services.last()?)));
    let line = match progress {
        Some((TransferStage::BackingUp, service)) => format!("`{service}` of the original is being backed up"),
        Some((TransferStage::Restoring, service)) => format!("`{service}` is being restored"),
        Some(_) => "the original is stopping".to_owned(),
        None => "the instances are starting, or the original's jobs, commands and crons must end first".to_owned(),
    };
    vec![line]
}

fn describe_final_backups(context: &StepContext<'_>) -> Vec<String> {
    final_backups::awaited_backups(context.application)
        .map(|service| format!("a final backup of `{service}` is being made"))
        .collect()
}

fn describe_safe_update(context: &StepContext<'_>) -> Vec<String> {
    let text = match context.application.update.map(|update| update.stage) {
        Some(UpdateStage::Preparing | UpdateStage::Waiting) => "one-off commands, crons and backups must end first",
        Some(UpdateStage::Stopping) => "the application is stopping, and requests wait",
        _ => "the data is being backed up, and requests wait",
    };
    vec![text.to_owned()]
}

fn describe_one_off_command(context: &StepContext<'_>) -> Vec<String> {
    let location = context.record.builder.map(|node| context.state.describe_node(node));
    let job = context.record.job.id;
    Vec::from_iter(location.map(|location| format!("{location} runs the command; `pm job abort {job}` ends it")))
}

fn describe_services(action: &str) -> String {
    format!("its services are being {action}; if this takes long, the leader's `pm.log` says why")
}

/// One sentence for each instance of the job's version.
fn instance_sentences(context: &StepContext<'_>) -> Vec<String> {
    context.instances().map(|instance| instance_sentence(context.state, instance)).collect()
}

fn describe_all_instances(context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
    context.all_instances().flat_map(|instance| describe_instance(context.state, instance, reports)).collect()
}

/// Describes the routers that have not acknowledged the routing table of the current phase.
fn describe_routers(context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
    let Some(switch) = context.application.switch else {
        return Vec::new();
    };
    waits_for_routers(context.state, switch.generation, reports)
}

/// Instances of a version that are not running yet.
fn waits_for_instances(state: &State, version: &Version, reports: &NodeReports) -> Vec<String> {
    state
        .instances_of(version)
        .filter(|instance| instance.assigned)
        .filter(|instance| instance.seen.state != InstanceState::Running)
        .flat_map(|instance| describe_instance(state, instance, reports))
        .collect()
}
