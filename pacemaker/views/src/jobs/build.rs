//! Plans builds and release commands: chooses their node, and turns its reports into actions.

use std::cmp::Reverse;

use common::assignment::{BuildReport, BuildState, PreviewBuild};
use common::id::{JobId, NodeId};
use common::instance::{Failure, FailureCode};
use common::job::StepName;
use common::node::Role;
use common::toolchain::ToolSpec;
use pacemaker_core::State;
use pacemaker_core::action::Action;
use pacemaker_core::definition::previews::release_type;
use pacemaker_core::instances::observe::truncate_failure;
use pacemaker_core::job_steps::StepContext;
use pacemaker_core::jobs::build::{interruption_failure, is_building};
use pacemaker_core::lookups::previews::original_of;
use pacemaker_core::lookups::previews::roles::last_template;
use pacemaker_core::lookups::suitable_nodes::{self, suits};
use pacemaker_core::lookups::{kept_paths, migrations};
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::jobs::JobRecord;

use crate::definition::previews;
use crate::jobs::silence::are_commands_lost;
use crate::plan_builder::PlanBuilder;

/// Plans the next action for an application's build. A silent builder is replaced.
pub(crate) fn plan_build(new_plan: &PlanBuilder<'_>, application: &Application) -> Option<Action> {
    let record = new_plan.state.running_job(application)?;
    let is_waiting = migrations::awaited_restore(new_plan.state, application).is_some()
        || migrations::awaits_backup(new_plan.state, application)
        || kept_paths::due_search(new_plan.state, record.job.id).is_some();
    if !is_building(record) || is_waiting {
        return None;
    }

    let is_release_command = record.step() == Some(StepName::Release);
    match record.builder {
        Some(builder) if can_build(new_plan, builder) => outcome(new_plan, record.job.id, builder, is_release_command),
        // The release commands may have done anything, and may still be running.
        Some(builder) if is_release_command => are_commands_lost(new_plan, builder).then(|| Action::FailBuild {
            job: record.job.id,
            node: builder,
            failure: interruption_failure(),
        }),
        None | Some(_) if is_release_command => assign_release_commands(new_plan, record),
        None | Some(_) => assign_builder(new_plan, record),
    }
}

/// The jobs that a build waits for on its node. Hearts start builds in the order of their arrival, but previews last.
pub(super) fn builds_ahead(state: &State, job: JobId, node: NodeId) -> Vec<JobId> {
    let Some(node) = state.node_records().get(&node) else {
        return Vec::new();
    };
    let is_preview = |record: &JobRecord| {
        let application = state.applications().get(&record.job.application);
        application.is_some_and(|application| original_of(state, application).is_some())
    };

    let records = node.builds.iter().filter_map(|id| state.job_records().get(id));
    let mut builds: Vec<_> = records.filter(|record| record.step() == Some(StepName::Prepare)).collect();
    builds.sort_unstable_by_key(|record| (record.generation, record.job.id));
    let (previews, others): (Vec<_>, Vec<_>) = builds.into_iter().partition(|record| is_preview(record));

    let at_once = usize::from(node.node.description.builds.at_once);
    let previews = previews.into_iter().take(PreviewBuild::places(at_once));
    let running: Vec<JobId> = others.into_iter().chain(previews).take(at_once).map(|record| record.job.id).collect();
    if running.contains(&job) { Vec::new() } else { running }
}

/// Chooses a node that could run the application, with the runtime and the files of the commands' type.
fn assign_release_commands(new_plan: &PlanBuilder<'_>, record: &JobRecord) -> Option<Action> {
    let state = new_plan.state;
    let application = state.applications().get(&record.job.application)?;
    let version = application.versions.get(&record.job.version_number)?;
    if previews::awaits_scrub_servers(state, application, version) {
        return None;
    }

    let spec = release_type(version)?;
    let nodes = suitable_nodes::instance_nodes(state, None)
        .filter(|node| new_plan.reports.hearts.contains_key(&node.node.id) && suits(&node.node.description, spec));
    let node = nodes.min_by_key(|node| (node.builds.len(), node.instances.len(), node.node.id))?;
    Some(Action::AssignBuild { job: record.job.id, node: node.node.id, instead_of: record.builder })
}

fn can_build(new_plan: &PlanBuilder<'_>, node: NodeId) -> bool {
    new_plan.state.node_records().get(&node).is_some_and(|node| !node.silent.contains(&Role::Heart))
}

/// Chooses the node for a build. In this order, it prefers a node whose disk has room, that is reserved for builds,
/// that has the application's cache, and that has the fewest builds, the fewest instances, and the lowest ID.
fn assign_builder(new_plan: &PlanBuilder<'_>, record: &JobRecord) -> Option<Action> {
    let state = new_plan.state;
    let application = state.applications().get(&record.job.application)?;
    let version = application.versions.get(&record.job.version_number)?;

    let nodes = suitable_nodes::builder_nodes(state, &version.spec);
    let template = original_of(state, application).and_then(|original| last_template(state, original));
    let node_with_cache = application.last_builder.or_else(|| template?.last_builder);

    let node = nodes.max_by_key(|node| {
        let report = new_plan.reports.hearts.get(&node.node.id);
        let has_space = report.is_none_or(|report| report.report.load.has_space_for(version.source.size, 1));
        let rank = (node.builds.len(), node.instances.len(), node.node.id);
        let has_cache = node_with_cache == Some(node.node.id);
        (has_space, node.node.description.builds.is_reserved, has_cache, Reverse(rank))
    })?;
    Some(Action::AssignBuild { job: record.job.id, node: node.node.id, instead_of: record.builder })
}

/// The action that records what a node reports about the build or the commands of a job, if there is news.
pub(super) fn outcome(
    new_plan: &PlanBuilder<'_>,
    job: JobId,
    node: NodeId,
    is_release_command: bool,
) -> Option<Action> {
    let report = &new_plan.reports.hearts.get(&node)?.report;
    let build =
        report.builds.iter().find(|build| build.job == job && build.is_release_command == is_release_command)?;
    if let Some(action) = pin_tools(new_plan.state, node, build) {
        return Some(action);
    }

    match &build.state {
        BuildState::Running => None,
        BuildState::Succeeded { package } => new_plan.state.has_package(&package.digest).then(|| Action::FinishBuild {
            job,
            node,
            package: package.clone(),
        }),
        BuildState::Failed { failure } => {
            Some(Action::FailBuild { job, node, failure: truncate_failure(new_plan.state, failure) })
        }
    }
}

/// Records the toolchains that a build has chosen, and that its release does not have yet.
fn pin_tools(state: &State, node: NodeId, build: &BuildReport) -> Option<Action> {
    let job = build.job;
    let spec = &StepContext::of(state, state.job_records().get(&job)?)?.version.spec;
    let is_open = |choice: &&ToolSpec| {
        spec.tools().into_iter().any(|tool| tool.toolchain.is_none() && tool.is_same_request(choice))
    };
    let tools: Vec<ToolSpec> = build.tools.iter().filter(is_open).cloned().collect();

    let has_lost_toolchain = tools
        .iter()
        .filter_map(|tool| tool.toolchain.as_ref())
        .any(|toolchain| !state.has_package(&toolchain.package.digest));
    if has_lost_toolchain {
        let reason = "its toolchain was deleted with the last release that used it: deploy again";
        let failure = Failure::new(FailureCode::FetchFailed, reason);
        return Some(Action::FailBuild { job, node, failure });
    }

    (!tools.is_empty()).then_some(Action::PinTools { job, node, tools })
}
