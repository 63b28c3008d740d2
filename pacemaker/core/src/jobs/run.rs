//! One-off commands in an application. They are jobs too, but run independently of the jobs that change it.
//!
//! ```text
//! Running ──its node says that it has ended──► Succeeded, Failed
//!    ├──its node is lost─────────────────────► Failed    it may have done anything, and is not run again
//!    └──a user aborted───────────────────────► Aborted
//! ```

use common::api::definitions::Stopped;
use common::id::{ApplicationId, InstanceTypeName, JobId, NodeId};
use common::instance::{Failure, FailureCode};
use common::job::{JobFailure, JobKind, JobState, StepName};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::jobs::lifecycle::{add_job, unassign_builder};
use crate::limits::{NAME_MAX_CHARACTERS, RUNS_PER_APPLICATION_MAX};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::VersionTarget;
use crate::records::jobs::Run;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::settings::Sealed;
use crate::replay::ReplayRule;
use crate::state::State;
use crate::text::truncate;
use crate::transition::Transition;

/// Runs a one-off command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRun {
    /// The version.
    pub target: VersionTarget,
    /// The instance type whose environment it gets.
    pub instance_type: InstanceTypeName,
    /// The node.
    pub node: NodeId,
    /// The program without its arguments, which may contain secrets.
    pub program: String,
    /// The program and its arguments, sealed. None if the client that runs the command sends them itself, and waits for
    /// the end.
    pub command: Option<Sealed>,
    /// The program and its arguments for the audit log, in which secrets are masked. None if `program` says it all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command_line: Option<String>,
}

impl LogCommand for StartRun {
    fn needs(&self) -> Option<Feature> {
        self.command_line.is_some().then_some(Feature::History)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let program = truncate(&self.program, NAME_MAX_CHARACTERS);
        let text = format!("ran `{program}`");
        Some(AuditMessage::application(self.target.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let VersionTarget { application: id, version } = self.target;
        let application = change.state.find_application(id)?;
        application.check_not_managed()?;

        // The clients that copy the data have no author.
        if let Some(stopped) = application.stopped
            && stopped >= Stopped::Publishing
            && change.author.is_some()
        {
            return Err(RejectionCode::VersionState.with(format!("`{}` is {}", application.name, stopped.describe())));
        }
        // The clients that copy the data have no author.
        if application.is_updating() && change.author.is_some() {
            let reason = format!("`{}` is being updated: try again in a moment", application.name);
            return Err(RejectionCode::Busy.with(reason));
        }

        if application.has_holding_order() {
            let reason =
                format!("the files of `{}` are being replaced or moved: try again in a moment", application.name);
            return Err(RejectionCode::Busy.with(reason));
        }
        if application.runs.len() >= RUNS_PER_APPLICATION_MAX {
            let name = &application.name;
            return Err(RejectionCode::LimitExceeded.with(format!(
                "{RUNS_PER_APPLICATION_MAX} commands are already running in `{name}`, which is the limit: \
                 wait for one to finish, or end one with `pm job abort`"
            )));
        }

        let is_deleting =
            change.state.running_job(application).is_some_and(|record| record.job.kind == JobKind::Delete);
        let is_node_available = change.state.nodes.get(&self.node).is_some_and(|node| {
            let runs_while_draining = change.state.follows(ReplayRule::CommandsDuringDrains) && node.takes_commands();
            node.takes_instances() || runs_while_draining
        });
        if !application.versions.contains_key(&version) || is_deleting || !is_node_available {
            return Err(RejectionCode::NotOffered
                .with("the chosen release or node has just been removed: run the command again"));
        }

        let outcome = add_job(change, JobKind::Run, self.target, &[StepName::Run]);
        if let Outcome::Job { job, .. } = outcome {
            begin_run(change, job, self);
            bind_files_of_run(change, self.target);
        }
        Ok(outcome)
    }
}

/// The failure message of a command whose node was lost.
pub const NODE_LOST_MESSAGE: &str =
    "the node was lost while it ran; it may have done anything, and is not run again by itself";

/// The failure of a command that has exited.
pub fn command_failure(reason: &str) -> Failure {
    Failure::new(FailureCode::Exited, reason)
}

/// The failure of a command whose node was removed.
pub(super) fn lost_failure() -> Failure {
    command_failure(NODE_LOST_MESSAGE)
}

/// Makes the next release stay on the node where a command in a failed release may write files.
fn bind_files_of_run(change: &mut Transition<'_>, target: VersionTarget) {
    if change.state.follows(ReplayRule::FailedReleases)
        && let Some(application) = change.application(target.application)
        && let Some(version) = application.versions.get(&target.version)
    {
        application.has_files |= version.is_untried && version.directories().next().is_some();
    }
}

/// Starts the step of a job that has only one step.
pub(crate) fn start_steps(change: &mut Transition<'_>, id: JobId) {
    let now = change.now();
    for step in change.job(id).into_iter().flat_map(|record| &mut record.job.steps) {
        step.state = JobState::Running;
        step.started = Some(now);
    }
}

fn begin_run(change: &mut Transition<'_>, id: JobId, command: &StartRun) {
    start_steps(change, id);
    if let Some(record) = change.job(id) {
        record.builder = Some(command.node);
        record.run = Some(Run { instance_type: command.instance_type.clone(), command: command.command.clone() });
    }
    if let Some(node) = change.node(command.node) {
        node.builds.insert(id);
    }
    if let Some(application) = change.application(command.target.application) {
        application.runs.insert(id);
    }
}

/// Ends a job that has one step. The node of a command ends the processes that are left.
pub(crate) fn end_single_step_job(
    change: &mut Transition<'_>,
    id: JobId,
    state: JobState,
    failure: Option<JobFailure>,
) {
    unassign_builder(change, id);
    let now = change.now();
    let Some(record) = change.job(id) else {
        return;
    };

    // The log has the command, and nothing else needs it.
    record.run = None;
    let job = &mut record.job;
    job.state = state;
    job.failure = failure;
    job.finished = Some(now);
    for step in &mut job.steps {
        step.state = state;
        step.ended = Some(now);
    }

    let application = job.application;
    if let Some(application) = change.application(application) {
        application.runs.remove(&id);
    }
}

/// Ends all commands of an application.
pub(crate) fn end_runs(change: &mut Transition<'_>, application: ApplicationId) {
    let runs = change.state.applications.get(&application).map(|application| application.runs.clone());
    for job in runs.unwrap_or_default() {
        end_single_step_job(change, job, JobState::Aborted, None);
    }
}
