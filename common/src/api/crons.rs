//! Crons and their runs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json, LOG_END, LOG_OFFSET, NoQuery, Text};
use crate::id::{ApplicationId, InstanceId, InstanceTypeName, NodeId, RunId, VersionNumber};

pub use crate::manifest::added_cron::NewCron;
use crate::rights::UserRole;
use crate::time::{Span, Timestamp};

/// List the crons of an application.
pub const LIST: Endpoint<ApplicationId, NoQuery, (), Json<Vec<CronView>>> =
    Endpoint::get("/v1/applications/{application}/crons", "list the crons", "List the crons of an application")
        .linearizable();

/// Add a cron to those of the manifest.
pub const ADD: Endpoint<ApplicationId, NoQuery, Json<NewCron>, ()> = Endpoint::post(
    "/v1/applications/{application}/crons",
    "add the cron",
    "Add a cron to those of the manifest; deployments and rollbacks keep it",
)
.role(UserRole::Developer)
.with_dry_run();

/// Remove a cron that was added.
pub const REMOVE: Endpoint<ApplicationId, NoQuery, Json<CronRequest>, ()> = Endpoint::post(
    "/v1/applications/{application}/crons/remove",
    "remove the cron",
    "Remove a cron that is not from the manifest",
)
.role(UserRole::Developer)
.with_dry_run();

/// Suspend a cron.
pub const SUSPEND: Endpoint<ApplicationId, NoQuery, Json<CronRequest>, ()> =
    Endpoint::post("/v1/applications/{application}/crons/suspend", "suspend the cron", "Suspend a cron")
        .role(UserRole::Developer);

/// Resume a cron from its next scheduled time.
pub const RESUME: Endpoint<ApplicationId, NoQuery, Json<CronRequest>, ()> = Endpoint::post(
    "/v1/applications/{application}/crons/resume",
    "resume the cron",
    "Resume a cron from its next scheduled time",
)
.role(UserRole::Developer);

/// List the runs of an application's crons, newest first.
pub const RUNS: Endpoint<ApplicationId, RunFilter, (), Json<Vec<CronRunView>>> = Endpoint::get(
    "/v1/applications/{application}/cron-runs",
    "list the cron runs",
    "List the runs of an application's crons, newest first",
)
.linearizable();

/// Run a cron now.
pub const START: Endpoint<ApplicationId, NoQuery, Json<CronRequest>, Json<CronRunView>> =
    Endpoint::post("/v1/applications/{application}/cron-runs", "run the cron", "Run a cron now")
        .success_status(202)
        .role(UserRole::Developer);

/// Show a run of a cron.
pub const RUN: Endpoint<RunId, NoQuery, (), Json<CronRunView>> =
    Endpoint::get("/v1/cron-runs/{run}", "read the cron run", "Show a run of a cron").linearizable();

/// Abort a run: its command is stopped or its request is dropped, and it is not retried.
pub const ABORT: Endpoint<RunId, NoQuery, (), ()> =
    Endpoint::post("/v1/cron-runs/{run}/abort", "abort the cron run", "Abort a run of a cron")
        .role(UserRole::Developer);

/// Read the log of a run: the headers and the beginning of the body of the last response, stored by the pacemaker that
/// sent the request, or the output of the command.
pub const RUN_LOG: Endpoint<RunId, RunLogQuery, (), Text> = Endpoint::get(
    "/v1/cron-runs/{run}/log",
    "read the cron run's log",
    "Read the log of a run: the headers and the beginning of the body of the response, or the output of the command",
)
.linearizable()
.long_running()
.response_headers(&[LOG_OFFSET, LOG_END]);

/// Filters for the list of runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RunFilter {
    /// `TYPE/NAME`, or the name alone if only one instance type has such a cron.
    pub cron: Option<String>,
    /// Return only runs older than this run.
    pub before: Option<RunId>,
    /// The largest number of runs to return.
    pub limit: Option<u64>,
}

/// The part of a run's log to read.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RunLogQuery {
    /// The byte offset to start at.
    #[serde(default)]
    pub after: u64,
}

/// A cron of an application: its definition, and its state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CronView {
    /// The instance type that it belongs to.
    pub instance_type: InstanceTypeName,
    /// The name, unique within its instance type.
    pub name: String,
    /// The schedule, as written in the manifest.
    pub runspec: String,
    /// The IANA name of the time zone of the schedule.
    pub timezone: String,
    /// The HTTP method; empty if the cron runs a command.
    pub method: String,
    /// The URI that the cron requests from the instance; empty if it runs a command.
    pub uri: String,
    /// The command that it runs in a new instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// True if the cron was added to the application, false if it is from the manifest.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_added: bool,
    /// True for an added cron that does not run, because the current release lacks its instance type.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_type: bool,
    /// True while it is suspended.
    pub suspended: bool,
    /// The next scheduled time; none if the cron is suspended or no version is current.
    pub next: Option<Timestamp>,
    /// The runs that have not finished, oldest first.
    pub running: Vec<RunId>,
    /// The newest run.
    pub last: Option<CronRunView>,
    /// How many runs in a row have failed, up to now.
    pub failures: u32,
    /// The timeout of one attempt.
    pub timeout: Span,
    /// What happens if the previous run has not finished: `allow`, `forbid` or `replace`.
    pub overlap: String,
    /// What happens to runs that were missed: `skip` or `once`.
    pub missed: String,
    /// How many retries follow the first attempt.
    pub retries: u32,
}

impl CronView {
    /// The name of the cron in the API: `TYPE/NAME`.
    pub fn key(&self) -> String {
        format!("{}/{}", self.instance_type, self.name)
    }
}

/// A run of a cron, or a scheduled time that was skipped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CronRunView {
    /// The run's ID, sent as `PM-Cron-Run` with its requests.
    pub id: RunId,
    /// The application.
    pub application: ApplicationId,
    /// The cron, as `TYPE/NAME`.
    pub cron: String,
    /// The version that the cron belonged to.
    pub version: Option<VersionNumber>,
    /// The scheduled time, or the time of the request for a run on demand.
    pub scheduled: Timestamp,
    /// What started the run.
    pub trigger: CronTrigger,
    /// The state of the run.
    pub state: CronRunState,
    /// True if the run was aborted, for example by `pm stop`. Its state is then `failed`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_aborted: bool,
    /// How many attempts were started.
    pub attempts: u32,
    /// When the first attempt started.
    pub started: Option<Timestamp>,
    /// When the last attempt ended.
    pub ended: Option<Timestamp>,
    /// The duration of the last attempt.
    pub duration: Option<Span>,
    /// The instance that received the last request, or in which the command ran.
    pub instance: Option<InstanceId>,
    /// The node that sent the last request or ran the command, and stores the log.
    pub node: Option<NodeId>,
    /// The HTTP status of the last response.
    pub status: Option<u16>,
    /// The result in words; empty until there is one.
    pub outcome: String,
    /// How many scheduled times this record covers: more than 1 if several in a row were skipped.
    pub count: u64,
    /// The last scheduled time that it covers.
    pub last_scheduled: Timestamp,
}

impl CronRunView {
    /// The instance type that the cron belongs to.
    pub fn instance_type(&self) -> Option<InstanceTypeName> {
        let (instance_type, _) = self.cron.split_once('/')?;
        instance_type.parse().ok()
    }
}

/// What started a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CronTrigger {
    /// The schedule.
    Schedule,
    /// A request to run it now.
    Manual,
}

/// The state of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CronRunState {
    /// Requested, but not started yet.
    Waiting,
    /// An attempt is in progress.
    Running,
    /// An attempt failed, and a retry will follow.
    Backoff,
    /// The response had a 2xx status, or the command exited with 0.
    Succeeded,
    /// The response had another status or never came, or the command failed or could not start.
    Failed,
    /// The response or the command took longer than the timeout.
    TimedOut,
    /// The result is unknown: the node that sent the request or ran the command was lost.
    Lost,
    /// A newer run replaced it.
    Replaced,
    /// Skipped: the previous run had not finished, or no version was current.
    Skipped,
    /// Skipped: the cluster had no leader at the time.
    Missed,
}

impl CronRunState {
    /// True if the run has finished and nothing will change any more.
    pub fn is_final(self) -> bool {
        match self {
            Self::Waiting | Self::Running | Self::Backoff => false,
            Self::Succeeded
            | Self::Failed
            | Self::TimedOut
            | Self::Lost
            | Self::Replaced
            | Self::Skipped
            | Self::Missed => true,
        }
    }
}

/// A request to run, suspend, resume or remove a cron of an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CronRequest {
    /// `TYPE/NAME`, or the name alone if only one instance type has such a cron.
    pub cron: String,
}

/// From this many failures in a row, a cron counts as failing in an application's view and in the metrics. One failure
/// may be due to a deployment, and two may be a coincidence.
pub const CRON_FAILURES_SHOWN: u32 = 3;

/// A cron that keeps failing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailingCron {
    /// The cron, as `TYPE/NAME`.
    pub cron: String,
    /// How many runs in a row have failed, up to now.
    pub failures: u32,
    /// The result of the last run, in words.
    pub outcome: String,
}
