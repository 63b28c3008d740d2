//! Proofs of recovery: their schedule, and the report for an auditor. Each proof is a rehearsal of the current release.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::data_copies::DataCopy;
use super::{ApplicationFilter, Endpoint, Json, NoQuery};
use crate::id::{ApplicationId, ApplicationName, JobId, ServiceName, VersionNumber, WorkspaceStub};
use crate::rights::UserRole;
use crate::time::{Span, Timestamp};

/// Show when each application last started from its backups, and how much of its data would be lost today.
pub const REPORT: Endpoint<(), ApplicationFilter, (), Json<RecoveryReport>> = Endpoint::get(
    "/v1/recovery-report",
    "make the recovery report",
    "Show when each application last started from its backups, and how much of its data would be lost today",
)
.linearizable()
.in_any_scope();

/// Set how often the recovery of an application is proven.
pub const SCHEDULE: Endpoint<ApplicationId, NoQuery, Json<ProofScheduleRequest>, ()> = Endpoint::put(
    "/v1/applications/{application}/proof-schedule",
    "schedule proofs of recovery",
    "Set how often the cluster proves that the application starts from its backups",
)
.role(UserRole::Developer);

/// A request to schedule proofs of recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProofScheduleRequest {
    /// The time between two proofs, at least an hour. Without it, the schedule is removed.
    pub every: Option<Span>,
}

/// The recovery of all applications that the caller may see.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryReport {
    /// The cluster's hostname.
    pub cluster: String,
    /// The time of the report.
    pub at: Timestamp,
    /// The applications that have a current release, by workspace and name.
    pub applications: Vec<ApplicationRecovery>,
    /// The risks that concern all applications, one sentence each.
    pub notes: Vec<String>,
}

impl RecoveryReport {
    /// The meaning of the figures, for readers who do not know the platform.
    pub const METHOD: &str = "A proof restores the newest backups into an isolated copy, starts the application there, \
        and requests its pages. The recovery time is that of the restore and the start. The data loss is the age of \
        the backups that would be left if the machine with the data were lost now. Standbys do not count.";
}

/// The recovery of one application.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApplicationRecovery {
    /// The application's ID.
    pub id: ApplicationId,
    /// The application's workspace.
    pub workspace: WorkspaceStub,
    /// The application's name.
    pub name: ApplicationName,
    /// The state of its proofs.
    pub status: ProofStatus,
    /// The time between two scheduled proofs; omitted without a schedule.
    pub every: Option<Span>,
    /// The last proof that succeeded.
    pub proof: Option<RecoveryProof>,
    /// The job of a proof that has failed since.
    pub failed_job: Option<JobId>,
    /// The age of the oldest copy in `services`. Omitted if a service has no copy, or if there is no such service.
    pub data_loss: Option<Span>,
    /// The services with data that the cluster can back up.
    pub services: Vec<ServiceRecovery>,
    /// The reasons for the status, and the data that the report does not cover, one sentence each.
    pub notes: Vec<String>,
}

impl ApplicationRecovery {
    /// The data that would be lost today, in a few words.
    pub fn describe_loss(&self) -> String {
        let without_copy = self.services.iter().filter(|service| service.copy.is_none());
        let names: Vec<&str> = without_copy.map(|service| service.service.as_str()).collect();
        if !names.is_empty() {
            return format!("all of {}", names.join(" and "));
        }

        self.data_loss.map_or_else(|| "no data".to_owned(), Span::rounded)
    }
}

/// The state of an application's proofs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProofStatus {
    /// The last proof has succeeded.
    Proven,
    /// In the last proof, the application did not start from its backups.
    Failed,
    /// A scheduled proof is more than a day late.
    Overdue,
    /// No proof has had a result yet, or no page has worked in the last one.
    Unproven,
}

impl fmt::Display for ProofStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Proven => "proven",
            Self::Failed => "failed",
            Self::Overdue => "overdue",
            Self::Unproven => "unproven",
        })
    }
}

/// A rehearsal in which the application has started from its backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryProof {
    /// The rehearsal's job.
    pub job: JobId,
    /// When it ended.
    pub at: Timestamp,
    /// The release that was started.
    pub release: VersionNumber,
    /// The time from the beginning of the restore until that release ran.
    pub recovery_time: Span,
}

/// The copy that a service would be recovered from.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceRecovery {
    /// The service.
    pub service: ServiceName,
    /// The newest backup or archive that survives the machine with the live data; omitted if there is none.
    pub copy: Option<DataCopy>,
}
