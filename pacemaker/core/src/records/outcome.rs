//! The context in which a command is applied, and its outcome: what it created, or why it was refused.

use common::id::{ApplicationId, Generation, JobId, NodeId, RunId, VersionNumber, WorkspaceId};
use common::time::Timestamp;
use common::version_checks::SpecError;
use serde::{Deserialize, Serialize};

use crate::records::crons::decision::CronGrant;

/// The context that the log adds to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplyContext {
    /// The time at which the leader proposed it.
    pub now: Timestamp,
    /// The log index of the entry, which becomes the generation of what it changes.
    pub index: Generation,
}

/// The outcome of an accepted command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// No content.
    Done,
    /// The workspace exists.
    Workspace(WorkspaceId),
    /// The node is registered.
    Node(NodeId),
    /// A job was created.
    Job {
        /// The job to follow.
        job: JobId,
        /// The application.
        application: ApplicationId,
        /// The version that it concerns.
        version: VersionNumber,
    },
    /// Decisions about crons were applied.
    CronsDecided {
        /// The attempt that each `Fire` or `Claim` begins, by position. None for every other decision, and for stale
        /// decisions, which must not send a request.
        grants: Vec<Option<CronGrant>>,
    },
    /// A run of a cron waits for the leader.
    CronRun(RunId),
    /// Reports of runs were applied.
    CronRunsReported {
        /// Runs with a stale report: the attempt was reported before, or is not the latest one.
        stale: Vec<RunId>,
    },
    /// The plan was applied, except for these actions.
    Acted {
        /// The position in the list of actions, and why the action was skipped.
        rejected: Vec<(u32, Rejection)>,
    },
}

/// Why a command was refused. The state is unchanged.
///
/// The message says what to do next; the code is stable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Rejection {
    /// The reason, for programs.
    pub code: RejectionCode,
    /// What was refused, why, and what to do.
    pub message: String,
    /// The application that caused the refusal. The message does not name that application, because the user may have
    /// no role for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other: Option<ApplicationId>,
}

impl Rejection {
    /// Records which application caused the refusal.
    pub(crate) fn because_of(self, other: ApplicationId) -> Self {
        Self { other: Some(other), ..self }
    }
}

/// The reasons for a refusal, in snake case in JSON and in problem documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RejectionCode {
    /// The cluster already exists, or does not exist yet.
    ClusterState,
    /// No such workspace.
    WorkspaceNotFound,
    /// The stub is taken.
    WorkspaceExists,
    /// No such application.
    ApplicationNotFound,
    /// No such version.
    VersionNotFound,
    /// The version is not in a state that allows this.
    VersionState,
    /// No such instance type in the current version.
    InstanceTypeNotFound,
    /// No such instance.
    InstanceNotFound,
    /// No such node.
    NodeNotFound,
    /// No such job.
    JobNotFound,
    /// No such cron in the current version.
    CronNotFound,
    /// The package is not in the store.
    PackageNotFound,
    /// Another job of this application is running, a node still has instances, or a workspace has applications.
    Busy,
    /// A hostname belongs to another application.
    HostnameTaken,
    /// No node offers this plugin or runtime version.
    NotOffered,
    /// A named limit of the state would be exceeded.
    LimitExceeded,
    /// There is no earlier version to roll back to.
    NothingToRollBack,
    /// The action was planned against a state that has changed.
    Stale,
    /// A join token that does not exist, has expired, was used, or does not grant the roles.
    TokenRefused,
    /// No such token of a user or a program.
    TokenNotFound,
    /// No such user.
    PersonNotFound,
    /// The login is not valid.
    LoginRefused,
    /// Some pacemakers do not support this yet, because their program is older.
    #[serde(rename = "release_not_in_force")]
    ProtocolNotActive,
    /// The node has the only copy of some data.
    OnlyCopy,
    /// The data of a service is missing, because its machine was removed.
    DataLost,
    /// A value that is not allowed.
    Invalid,
    /// A preview would inherit production's address of an outside database or queue.
    PreviewHeld,
}

impl RejectionCode {
    /// A rejection with this code.
    pub fn with(self, message: impl Into<String>) -> Rejection {
        Rejection { code: self, message: message.into(), other: None }
    }
}

/// Refuses an action because the state has changed since it was planned.
pub(crate) fn stale(message: impl Into<String>) -> Rejection {
    RejectionCode::Stale.with(message)
}

/// Fails as busy unless the condition holds, so that a transfer, an update or a procedure continues after a later
/// command.
pub(crate) fn wait_until(condition: bool) -> Result<(), Rejection> {
    if condition { Ok(()) } else { Err(RejectionCode::Busy.with("")) }
}

impl From<SpecError> for Rejection {
    fn from(error: SpecError) -> Self {
        let code = if matches!(error, SpecError::DuplicateType(_)) {
            RejectionCode::Invalid
        } else {
            RejectionCode::LimitExceeded
        };
        code.with(error.to_string())
    }
}
