//! The audit log.

use std::fmt;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json};
use crate::api::rehearsals::Verdict;
use crate::id::{ApplicationId, Generation, JobId, WorkspaceStub};
use crate::job::{Job, JobState};
use crate::time::Timestamp;

/// List the changes that users and programs have made, newest first.
pub const LIST: Endpoint<(), ChangeFilter, (), Json<Vec<ChangeView>>> =
    Endpoint::get("/v1/changes", "list the changes", "List the entries of the audit log, newest first")
        .in_any_scope()
        .linearizable();

/// Filters for the audit log.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ChangeFilter {
    /// The ID of an application.
    pub application: Option<ApplicationId>,
    /// The largest number of changes to return.
    pub limit: Option<u64>,
    /// Return only changes before this generation.
    pub before: Option<Generation>,
    /// Return only changes after this generation.
    pub after: Option<Generation>,
    /// Words that must all occur in the description, the result, the user, the workspace or the application.
    pub search: Option<String>,
    /// Return only the change that began this job.
    pub job: Option<JobId>,
    /// `false`: leave out one-off commands, exports and revealed secrets.
    pub accesses: Option<bool>,
}

/// An entry of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeView {
    /// The position in the log. Later changes have higher numbers.
    pub id: Generation,
    /// When the change was made.
    pub at: Timestamp,
    /// The user, or the name of the token.
    pub by: String,
    /// The address that the request came from.
    pub address: Option<IpAddr>,
    /// The workspace that was affected.
    pub workspace: Option<WorkspaceStub>,
    /// The application that was affected.
    pub application: Option<String>,
    /// A description of the change, such as "scaled `web` from 2 to 4".
    pub text: String,
    /// The job that it began. Of several jobs, this is one that still runs, or else the one with the worst result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<JobResult>,
}

impl ChangeView {
    /// The part of the cluster that was affected, such as `live/shop`; none for the whole cluster.
    pub fn scope(&self) -> Option<String> {
        let workspace = self.workspace.as_ref()?;
        Some(self.application.as_ref().map_or_else(|| workspace.to_string(), |name| format!("{workspace}/{name}")))
    }
}

/// A job in the audit log, which outlives the job's details.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobResult {
    /// The ID of the job.
    pub id: JobId,
    /// The result of the job.
    pub result: JobEnding,
}

/// The result of a job, with the most notable first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum JobEnding {
    /// It has not ended yet.
    Running,
    /// A step failed.
    Failed,
    /// It was aborted.
    Aborted,
    /// It was a rehearsal that has neither passed nor failed.
    Inconclusive,
    /// It was completed.
    Succeeded,
}

impl JobResult {
    /// The result of a job so far.
    pub fn of(job: &Job) -> Self {
        let code = job.failure.as_ref().map(|failure| failure.code.as_str());
        let result = match job.state {
            JobState::Waiting | JobState::Running => JobEnding::Running,
            JobState::Failed if code == Verdict::Inconclusive.failure_code() => JobEnding::Inconclusive,
            JobState::Failed => JobEnding::Failed,
            JobState::Aborted => JobEnding::Aborted,
            JobState::Succeeded => JobEnding::Succeeded,
        };
        Self { id: job.id, result }
    }
}

impl fmt::Display for JobEnding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Running => "running",
            Self::Failed => "failed",
            Self::Aborted => "aborted",
            Self::Inconclusive => "inconclusive",
            Self::Succeeded => "succeeded",
        })
    }
}
