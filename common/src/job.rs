//! Jobs: work that the cluster carries out even if the client disconnects.

mod released;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::{ApplicationId, InstanceId, JobId, VersionId, VersionNumber};
use crate::instance::FailureFields;
use crate::time::Timestamp;

/// The application of a job that concerns the whole cluster. No application has this ID.
pub const CLUSTER: ApplicationId = ApplicationId(0);

/// The kind of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum JobKind {
    /// Deploy a source.
    Deploy,
    /// Make a version current, after starting it if it is not running.
    Promote,
    /// Make the previous version current again.
    Rollback,
    /// Start a version's instances without making it current.
    Start,
    /// Stop a version's instances, which stay on their nodes.
    Stop,
    /// Remove a version's instances from their nodes.
    Deregister,
    /// Remove an application with all its versions.
    Delete,
    /// Run a one-off command.
    Run,
    /// Back up a service.
    Backup,
    /// Restore the data of a service.
    Restore,
    /// Move the data of a service to another node, or spread the instances evenly.
    Move,
    /// Try a release on a temporary copy of the data, or prove a recovery.
    Rehearse,
}

impl JobKind {
    /// True for work on the data of a service.
    pub const fn is_about_data(self) -> bool {
        matches!(self, Self::Backup | Self::Restore | Self::Move)
    }
}

/// The state of a job or step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// Waiting for another job of the application.
    Waiting,
    /// In progress.
    Running,
    /// Completed.
    Succeeded,
    /// A step failed, and what the job had started was undone.
    Failed,
    /// Aborted by a user.
    Aborted,
}

impl JobState {
    /// True if the job has ended.
    pub fn is_final(self) -> bool {
        match self {
            Self::Waiting | Self::Running => false,
            Self::Succeeded | Self::Failed | Self::Aborted => true,
        }
    }
}

/// The steps of a deployment, in order. Other jobs have some of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StepName {
    /// The source is uploaded.
    Source,
    /// The manifest is checked.
    Manifest,
    /// Services are created, or deleted with their application.
    Services,
    /// The data of a service, or an instance, moves to another node.
    #[schemars(skip)]
    Move,
    /// Prepare commands run on a builder node.
    Prepare,
    /// The built package is stored. In a deletion or a safe update, backups are made.
    Package,
    /// Backups are made.
    #[schemars(skip)]
    BackUp,
    /// Release commands run, such as migrations.
    Release,
    /// Nodes are chosen for the instances.
    Place,
    /// Instances are prepared on their nodes.
    Register,
    /// Processes start.
    Start,
    /// The processes pass their start checks.
    Healthy,
    /// Every live router sends requests to both the old and the new version.
    Route,
    /// The version is current, and every live router sends requests only to it.
    Promote,
    /// Requests that a stop would interrupt are completed. A switch does not stop anything: the old version completes
    /// its requests while it is kept warm, and is drained when it is stopped.
    Drain,
    /// The old version stops after its last request, or is kept warm until the watch window ends.
    Retire,
    /// Processes are stopped. In a deployment, the data of services is copied.
    Stop,
    /// The data of services is replaced.
    #[schemars(skip)]
    Restore,
    /// Instances are removed from their nodes.
    Deregister,
    /// A one-off command is running. In a deployment, the new release is being observed.
    Run,
    /// The cluster visits the new release, and corrects what its first start shows.
    #[schemars(skip)]
    Observe,
}

impl StepName {
    /// The word that users see.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Source => "source",
            Self::Manifest => "manifest",
            Self::Services => "services",
            Self::Move => "move",
            Self::Prepare => "prepare",
            Self::Package => "package",
            Self::BackUp => "backup",
            Self::Release => "release",
            Self::Place => "place",
            Self::Register => "register",
            Self::Start => "start",
            Self::Healthy => "healthy",
            Self::Route => "route",
            Self::Promote => "promote",
            Self::Drain => "drain",
            Self::Retire => "retire",
            Self::Stop => "stop",
            Self::Restore => "restore",
            Self::Deregister => "deregister",
            Self::Run => "run",
            Self::Observe => "observe",
        }
    }
}

/// One step of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Step {
    /// The name of the step.
    pub name: StepName,
    /// The state of the step.
    pub state: JobState,
    /// When it started.
    #[serde(default)]
    pub started: Option<Timestamp>,
    /// When it ended.
    #[serde(default)]
    pub ended: Option<Timestamp>,
}

/// Why a job failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobFailure {
    /// The step that failed.
    pub step: StepName,
    /// A stable code for programs: a [`FailureCode`](crate::instance::FailureCode) in its JSON form, or a code of the
    /// job itself.
    pub code: String,
    /// One sentence: what was tried, and why it failed.
    pub message: String,
    /// The last lines of the output, at most [`OUTPUT_TAIL_MAX_BYTES`](crate::instance::OUTPUT_TAIL_MAX_BYTES).
    #[serde(default)]
    pub output_tail: String,
    /// The instance that failed, if there was one.
    #[serde(default)]
    pub instance: Option<InstanceId>,
    /// The facts in the message that programs act on.
    #[serde(default, skip_serializing_if = "FailureFields::is_empty")]
    pub fields: FailureFields,
}

impl JobFailure {
    /// A failure of the job itself, without an instance or output.
    pub fn new(step: StepName, code: &str, message: String) -> Self {
        Self {
            step,
            code: code.to_owned(),
            message,
            output_tail: String::new(),
            instance: None,
            fields: FailureFields::default(),
        }
    }
}

impl Job {
    /// Removes the steps that succeed without a process if a release only starts during `promote`.
    pub fn hide_empty_start(&mut self) {
        if !matches!(self.kind, JobKind::Deploy | JobKind::Promote | JobKind::Rollback) {
            return;
        }

        self.steps.retain(|step| {
            let is_start = matches!(step.name, StepName::Start | StepName::Healthy);
            let needs_attention = matches!(step.state, JobState::Running | JobState::Failed);
            !is_start || needs_attention
        });
    }

    /// True for a deployment that stops the application and backs it up.
    pub fn is_safe_update(&self) -> bool {
        matches!(self.kind, JobKind::Deploy | JobKind::Rollback)
            && self.steps.iter().any(|step| step.name == StepName::BackUp)
    }

    /// What remains of a job that was not completed, in words.
    pub fn describe_leftovers(&self) -> &'static str {
        let has_started = |name: StepName| self.steps.iter().any(|step| step.name == name && step.started.is_some());
        let has_failed_backup = self.failure.as_ref().is_some_and(|failure| failure.code == "backup_failed");

        if self.kind == JobKind::Run {
            "its changes remain, and it is not run again automatically"
        } else if self.kind == JobKind::Rehearse {
            "production is unchanged, and the copy is deleted"
        } else if self.application == CLUSTER {
            "the instances that have moved stay where they are"
        } else if self.point.is_some() {
            "the application has the definition and the data that it had"
        } else if self.kind.is_about_data() {
            "the service keeps the data that it had"
        } else if self.kind == JobKind::Delete {
            "nothing was deleted"
        } else if self.kind == JobKind::Deploy && has_started(StepName::Restore) {
            "the release is deployed, but may lack data: `pm status` shows what is stopped, and \
             `pm service show` the backups"
        } else if self.is_safe_update() && has_started(StepName::BackUp) {
            "the previous release stays current: `pm status` shows when it runs again"
        } else if has_started(StepName::Release) && !has_failed_backup {
            "what the job had started has been stopped, but the changes made by its release commands remain"
        } else {
            "what the job had started has been undone"
        }
    }
}

/// Work that the cluster carries out even if the client disconnects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(remote = "Self")]
#[schemars(rename = "Job")]
pub struct Job {
    /// The ID of the job.
    pub id: JobId,
    /// The kind of job.
    pub kind: JobKind,
    /// The application; 0 for a rebalancing.
    pub application: ApplicationId,
    /// The ID of the version.
    pub version: VersionId,
    /// The number of the version within its application.
    pub version_number: VersionNumber,
    /// The state of the job.
    pub state: JobState,
    /// The steps, in order. The first one that has not succeeded is in progress.
    pub steps: Vec<Step>,
    /// When it was requested.
    pub created: Timestamp,
    /// When it ended.
    #[serde(default)]
    pub finished: Option<Timestamp>,
    /// Why it failed.
    #[serde(default)]
    pub failure: Option<JobFailure>,
    /// The user or token that requested it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The jobs that this job has started as its parts, each with its own log.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<JobId>,
    /// The job that it is a part of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<JobId>,
    /// The number of the point that it returns to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point: Option<u64>,
}

/// The sentence about a build that waits until one of these `jobs` has been built on `node`.
pub fn waiting_for_builds(node: &str, jobs: &[JobId]) -> String {
    let ids: Vec<String> = jobs.iter().map(ToString::to_string).collect();
    match ids.split_last() {
        Some((last, others @ [_, ..])) => {
            format!("waiting for {} other builds on {node}: jobs {} and {last}", ids.len(), others.join(", "))
        }
        Some((only, [])) => format!("waiting for another build on {node}: job {only}"),
        None => format!("waiting for other builds on {node}"),
    }
}
