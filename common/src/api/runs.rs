//! One-off commands that users run in an application, with a terminal.
//!
//! Request and response are streams of [frames](crate::frames): one carries the input, the other the output.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::jobs::JobStarted;
use super::{Endpoint, Json, NoQuery, Octets};
use crate::assignment::AssignedInstance;
use crate::id::{
    ApplicationId, ApplicationName, InstanceId, InstanceTypeName, JobId, NodeId, RunId, ServiceName, VersionNumber,
    WorkspaceStub,
};
pub use crate::instance::RunEnd;
use crate::rights::UserRole;
use crate::time::Timestamp;

/// The path of `pm` for the processes of applications.
pub const SANDBOX_PM: &str = "/run/paasmaker/pm";

/// Run a one-off command in a new instance of the current release. The instance ends with the command.
pub const RUN: Endpoint<ApplicationId, NoQuery, Octets, Octets> = Endpoint::post(
    "/v1/applications/{application}/runs",
    "run the command",
    "Run a one-off command in a new instance, with input and output as frames; the first frame is a RunRequest in JSON",
)
.role(UserRole::Developer)
.long_running()
.without_idempotency_key();

/// Run `pm` itself in an empty sandbox with the caller's rights, as over SSH. The console deploys and imports this way.
pub const SESSION: Endpoint<(), NoQuery, Octets, Octets> = Endpoint::post(
    "/v1/commands",
    "run the command",
    "Run `pm` in an empty sandbox with your rights, with input and output as frames; \
     the first frame is a JSON array of its arguments",
)
.role(UserRole::Developer)
.in_any_scope()
.long_running()
.without_idempotency_key();

/// Run a one-off command in the background, as a job whose log has the output.
pub const START: Endpoint<ApplicationId, NoQuery, Json<StartRun>, Json<JobStarted>> = Endpoint::post(
    "/v1/applications/{application}/runs/detached",
    "start the command",
    "Run a one-off command in the background, as a job whose log has the output",
)
.role(UserRole::Developer);

/// Run a one-off command directly on a heart; the first frame is a [`HeartRun`].
pub const HEART_RUN: Endpoint<(), NoQuery, Octets, Octets> =
    Endpoint::post("/v1/heart/runs", "run the command", "Run a one-off command in a new instance").long_running();

/// The remote port with which `ssh -L` asks for a read-only tunnel. Any other port means an ordinary tunnel.
pub const READ_ONLY_FORWARD_PORT: u16 = u16::MAX;

/// A request to run a one-off command.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RunRequest {
    /// The program and its arguments; they are not passed through a shell.
    pub command: Vec<String>,
    /// The instance type to run as; the first one if omitted.
    pub instance_type: Option<InstanceTypeName>,
    /// A release that has never been current. If omitted, the current one, or else the newest one.
    pub release: Option<VersionNumber>,
    /// The running instance in which to run the command, instead of a new instance.
    pub instance: Option<InstanceId>,
    /// True if standard output goes to a file or another program. Then secrets in it are not masked, because that
    /// would damage a database dump.
    #[serde(default)]
    pub keeps_output: bool,
    /// True to skip the `startup` commands of the new instance.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_startup: bool,
    /// A database to read. The command then runs without the application's code, files and variables, and has only the
    /// read-only account of this database. It makes no point of a protected application.
    pub read_only: Option<ServiceName>,
    /// The user's terminal; omitted if input or output is a file or a pipe.
    pub terminal: Option<Terminal>,
}

/// A request to run a one-off command in the background.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StartRun {
    /// The program and its arguments; they are not passed through a shell.
    pub command: Vec<String>,
    /// The instance type to run as; the first one if omitted.
    pub instance_type: Option<InstanceTypeName>,
    /// A release that has never been current. If omitted, the current one, or else the newest one.
    pub release: Option<VersionNumber>,
}

/// A terminal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Terminal {
    /// The terminal type, as in `TERM`.
    pub kind: String,
    /// The initial size. Frames report later changes.
    pub size: TerminalSize,
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TerminalSize {
    /// The number of lines.
    pub rows: u16,
    /// The number of characters in a line.
    pub columns: u16,
}

/// The first frame that a heart receives.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HeartRun {
    /// The instance to run, in the form of an assignment. Its ID is unique.
    pub assigned: AssignedInstance,
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The terminal.
    pub terminal: Option<Terminal>,
    /// See [`RunRequest`].
    #[serde(default)]
    pub keeps_output: bool,
    /// The instance in which the command runs, unless it gets its own instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub beside: Option<InstanceId>,
    /// The job, if the command runs in the background.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<JobId>,
    /// True if it runs `pm` itself with these arguments: in an empty sandbox that keeps its cache from one run to the
    /// next.
    #[serde(rename = "is_errand", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_delegated: bool,
}

/// A command that is running on a node. It cannot move to another node, so a drain waits for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunningCommand {
    /// The application.
    pub application: ApplicationName,
    /// The application's workspace.
    pub workspace: WorkspaceStub,
    /// The node.
    pub node: NodeId,
    /// When it started.
    pub started: Timestamp,
    /// The command's origin.
    pub origin: CommandOrigin,
}

/// The origin of a command: a user, a deployment or a cron.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum CommandOrigin {
    /// A user started a one-off command.
    OneOff {
        /// The command's job.
        job: JobId,
    },
    /// A deployment started its release commands.
    Release {
        /// The deployment's job.
        job: JobId,
    },
    /// A cron started its command.
    Cron {
        /// The run.
        run: RunId,
        /// The cron, as `TYPE/NAME`.
        cron: String,
    },
}

impl RunningCommand {
    /// Names the command for people, without its application.
    pub fn describe(&self) -> String {
        match &self.origin {
            CommandOrigin::OneOff { job } => format!("one-off command (job {job})"),
            CommandOrigin::Release { job } => format!("release command (job {job})"),
            CommandOrigin::Cron { run, cron } => format!("run {run} of cron `{cron}`"),
        }
    }

    /// The command line that prints its output until it ends.
    pub fn follow_command(&self) -> String {
        match &self.origin {
            CommandOrigin::OneOff { job } | CommandOrigin::Release { job } => format!("pm job follow {job}"),
            CommandOrigin::Cron { run, .. } => format!("pm cron follow {run}"),
        }
    }

    /// The command line that ends it.
    pub fn abort_command(&self) -> String {
        match &self.origin {
            CommandOrigin::OneOff { job } | CommandOrigin::Release { job } => format!("pm job abort {job}"),
            CommandOrigin::Cron { run, .. } => format!("pm cron abort {run}"),
        }
    }
}
