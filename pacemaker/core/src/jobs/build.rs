//! Builds: which node builds a job's version, and the result.

use std::cmp::Reverse;

use common::api::VersionState;
use common::assignment::{BuildReport, BuildState, PackageReference};
use common::id::{JobId, NodeId};
use common::instance::{Failure, FailureCode};
use common::job::{JobState, StepName};
use common::node::Role;
use common::protocol::Feature;
use common::toolchain::ToolSpec;

use super::failure::job_failure;
use super::run;
use super::silence::are_commands_lost;
use super::steps::StepContext;
use crate::action::Action;
use crate::instances::truncate_failure;
use crate::nodes::suits;
use crate::plan_builder::PlanBuilder;
use crate::records::applications::Application;
use crate::records::jobs::JobRecord;
use crate::records::outcome::{Rejection, stale};
use crate::state::State;
use crate::transition::Transition;

/// Plans the next action for an application's build. A silent builder is replaced.
pub(crate) fn plan_build(new_plan: &PlanBuilder<'_>, application: &Application) -> Option<Action> {
    let record = new_plan.state.running_job(application)?;
    if !is_building(record) || new_plan.state.due_search(record.job.id).is_some() {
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

/// True while a node has something to run for a job.
fn is_building(record: &JobRecord) -> bool {
    matches!(record.step(), Some(StepName::Prepare | StepName::Release | StepName::Run))
}

/// The jobs that a build waits for on its node. Hearts start builds in the order of their arrival.
pub(super) fn builds_ahead(state: &State, job: JobId, node: NodeId) -> Vec<JobId> {
    let Some(node) = state.nodes.get(&node) else {
        return Vec::new();
    };

    let mut builds: Vec<_> = node
        .builds
        .iter()
        .filter_map(|id| state.jobs.get(id))
        .filter(|record| record.step() == Some(StepName::Prepare))
        .map(|record| (record.generation, record.job.id))
        .collect();
    builds.sort_unstable();

    let at_once = usize::from(node.node.description.builds.at_once);
    let running: Vec<JobId> = builds.iter().take(at_once).map(|(_, id)| *id).collect();
    if running.contains(&job) { Vec::new() } else { running }
}

/// The failure of release commands whose node is gone.
fn interruption_failure() -> Failure {
    Failure::new(
        FailureCode::ReleaseFailed,
        "the node was lost while they ran, and they are not run again by themselves: \
         see what they have done, then deploy again",
    )
}

/// Chooses a node that could run the application, with the runtime and the files of the commands' type.
fn assign_release_commands(new_plan: &PlanBuilder<'_>, record: &JobRecord) -> Option<Action> {
    let state = new_plan.state;
    let application = state.applications.get(&record.job.application)?;
    let version = application.versions.get(&record.job.version_number)?;
    if state.awaits_scrub_servers(application, version) {
        return None;
    }

    let spec = version.release_type()?;
    let nodes = state.instance_nodes(None).filter(|node| {
        let report = new_plan.reports.hearts.get(&node.node.id);
        let supports_commands = report.is_some_and(|heart| heart.report.protocol.supports(Feature::ReleaseCommands));
        supports_commands && suits(&node.node.description, spec)
    });
    let node = nodes.min_by_key(|node| (node.builds.len(), node.instances.len(), node.node.id))?;
    Some(Action::AssignBuild { job: record.job.id, node: node.node.id, instead_of: record.builder })
}

fn can_build(new_plan: &PlanBuilder<'_>, node: NodeId) -> bool {
    new_plan.state.nodes.get(&node).is_some_and(|node| !node.silent.contains(&Role::Heart))
}

/// Chooses the node for a build. In this order, it prefers a node whose disk has room, that is reserved for builds,
/// that has the application's cache, and that has the fewest builds, the fewest instances, and the lowest ID.
fn assign_builder(new_plan: &PlanBuilder<'_>, record: &JobRecord) -> Option<Action> {
    let state = new_plan.state;
    let application = state.applications.get(&record.job.application)?;
    let version = application.versions.get(&record.job.version_number)?;

    // Older hearts cannot build without a source, as for the image of a managed server.
    let nodes = state.builder_nodes(&version.spec).filter(|node| {
        let report = new_plan.reports.hearts.get(&node.node.id);
        application.serves.is_none() || report.is_some_and(|heart| heart.report.protocol.supports(Feature::MongoDb))
    });

    let node = nodes.max_by_key(|node| {
        let report = new_plan.reports.hearts.get(&node.node.id);
        let has_space = report.is_none_or(|report| report.report.load.has_space_for(version.source.size, 1));
        let rank = (node.builds.len(), node.instances.len(), node.node.id);
        let has_cache = application.last_builder == Some(node.node.id);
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
    let spec = &StepContext::of(state, state.jobs.get(&job)?)?.version.spec;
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

impl Transition<'_> {
    /// Assigns a build to a node.
    pub(crate) fn assign_build(
        &mut self,
        id: JobId,
        node: NodeId,
        instead_of: Option<NodeId>,
    ) -> Result<(), Rejection> {
        self.check_building(id, instead_of)?;
        if !self.state.nodes.get(&node).is_some_and(|node| node.takes_work()) {
            return Err(stale(format!("node {node} cannot build")));
        }

        self.unassign_builder(id);
        if let Some(node) = self.node(node) {
            node.builds.insert(id);
        }
        if let Some(record) = self.job(id) {
            record.builder = Some(node);
        }
        self.touch_job(id);
        Ok(())
    }

    /// Records the built package. The next steps follow when the command is settled.
    pub(crate) fn finish_build(
        &mut self,
        id: JobId,
        node: NodeId,
        package: &PackageReference,
    ) -> Result<(), Rejection> {
        self.check_building(id, Some(node))?;
        let Some(package) = self.state.package(&package.digest) else {
            return Err(stale(format!("package {} is not in the store", package.digest)));
        };
        let Some((application, number)) = self.target_of(id) else {
            return Err(stale(format!("there is no job {id}")));
        };

        let step = self.step_of(id);
        if step == Some(StepName::Run) {
            self.end_single_step_job(id, JobState::Succeeded, None);
            return Ok(());
        }

        let is_release_command = step == Some(StepName::Release);
        self.unassign_builder(id);
        if let Some(version) = self.version(application, number) {
            if is_release_command {
                version.is_released = true;
            } else {
                version.package = Some(package);
                version.state = VersionState::Prepared;
            }
        }

        if !is_release_command
            && self.state.supports(Feature::Builders)
            && let Some(application) = self.application(application)
        {
            application.last_builder = Some(node);
        }
        Ok(())
    }

    /// Fails a job because its build failed.
    pub(crate) fn fail_build(&mut self, id: JobId, node: NodeId, failure: &Failure) -> Result<(), Rejection> {
        self.check_building(id, Some(node))?;
        let name = self.state.node_name(node);
        let (step, subject) = match self.step_of(id) {
            Some(StepName::Release) => (StepName::Release, "the release commands"),
            Some(StepName::Run) => (StepName::Run, "the command"),
            _ => (StepName::Prepare, "the build"),
        };
        let message = format!("{subject} on node {node} ({name}) failed: {}", failure.message);

        let failure = job_failure(step, failure, &message, None);
        if step == StepName::Run {
            self.end_single_step_job(id, JobState::Failed, Some(failure));
        } else {
            self.end_and_undo(id, Some(failure));
        }
        Ok(())
    }

    pub(crate) fn check_building(&self, id: JobId, builder: Option<NodeId>) -> Result<(), Rejection> {
        let Some(record) = self.state.jobs.get(&id) else {
            return Err(stale(format!("there is no job {id}")));
        };
        if !is_building(record) || record.builder != builder {
            return Err(stale(format!("job {id} is not building on that node")));
        }
        Ok(())
    }

    pub(super) fn step_of(&self, id: JobId) -> Option<StepName> {
        self.state.jobs.get(&id)?.step()
    }

    /// Handles the loss of a builder. Another node takes over, except for release commands, which may have done
    /// anything.
    pub(crate) fn lose_builder(&mut self, id: JobId, node: NodeId) {
        let failure = match self.step_of(id) {
            Some(StepName::Release) => Some(interruption_failure()),
            Some(StepName::Run) => Some(run::lost_failure()),
            _ => None,
        };
        match failure {
            // The job is building there, so this cannot be stale.
            Some(failure) => self.fail_build(id, node, &failure).unwrap_or_default(),
            None => self.unassign_builder(id),
        }
        self.touch_job(id);
    }

    pub(crate) fn unassign_builder(&mut self, id: JobId) {
        let Some(builder) = self.state.jobs.get(&id).and_then(|record| record.builder) else {
            return;
        };
        if let Some(node) = self.node(builder) {
            node.builds.remove(&id);
        }
        if let Some(record) = self.job(id) {
            record.builder = None;
        }
    }
}
