//! The remedies for problems. Each is a command for `pm` and a button in the console.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::{InstanceId, InstanceTypeName, JobId, NodeId, RunId, ServiceName, VersionNumber};
use crate::text::shell_word;
use crate::time::Timestamp;

/// A step that shows more about a problem, or ends it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Remedy {
    /// The step, for programs.
    pub action: RemedyAction,
    /// The command that takes the step.
    pub command: String,
    /// The effect of that command, as the rest of a sentence.
    pub purpose: String,
}

/// The step that a remedy takes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[expect(missing_docs, reason = "the names say it")]
pub enum RemedyAction {
    ShowLogs,
    ShowInstanceLog {
        instance: InstanceId,
    },
    ShowJob {
        job: JobId,
    },
    ShowCronRun {
        run: RunId,
    },
    ShowService {
        service: ServiceName,
    },
    ShowNode {
        node: NodeId,
    },
    ShowDisks,
    Restart,
    RollBack {
        release: VersionNumber,
    },
    Scale {
        instance_type: InstanceTypeName,
        quantity: u32,
    },
    RunCron {
        cron: String,
    },
    BackUp {
        service: ServiceName,
    },
    EndSession {
        service: ServiceName,
        process: i32,
    },
    ShowLosses,
    AcceptLosses {
        until: Timestamp,
    },
    /// A step that a newer pacemaker has sent.
    #[serde(other)]
    Other,
}

impl Remedy {
    /// The remedy that takes this step. `application` is the argument for `pm`.
    pub fn new(action: RemedyAction, application: &str) -> Self {
        let (command, purpose) = match &action {
            RemedyAction::ShowLogs => (format!("pm logs {application}"), "shows its output"),
            RemedyAction::ShowInstanceLog { instance } => {
                (format!("pm logs {application} --instance {instance}"), "shows the complete output")
            }
            RemedyAction::ShowJob { job } => (format!("pm job follow {job}"), "shows the log of the job"),
            RemedyAction::ShowCronRun { run } => (format!("pm cron log {run}"), "shows the output of that run"),
            RemedyAction::ShowService { service } => {
                (format!("pm service show {application} {service}"), "shows its server and its backups")
            }
            RemedyAction::ShowNode { node } => (format!("pm node show {node}"), "shows what else is affected"),
            RemedyAction::ShowDisks => ("pm cluster disk".to_owned(), "shows what takes the space"),
            RemedyAction::Restart => (format!("pm restart {application}"), "replaces its processes"),
            RemedyAction::RollBack { .. } => {
                (format!("pm rollback {application}"), "goes back to the previous release")
            }
            RemedyAction::Scale { instance_type, quantity } => {
                (format!("pm scale {application} {instance_type}={quantity}"), "adds instances")
            }
            RemedyAction::RunCron { cron } => {
                (format!("pm cron run {application} {}", shell_word(cron)), "runs it again")
            }
            RemedyAction::BackUp { service } => {
                (format!("pm service backup {application} {service}"), "makes a backup now")
            }
            RemedyAction::EndSession { service, process } => (
                format!("pm service end-session {application} {service} {process}"),
                "ends that session, and rolls back its transaction",
            ),
            RemedyAction::ShowLosses => (format!("pm service losses {application}"), "shows what can be brought back"),
            RemedyAction::AcceptLosses { .. } => {
                (format!("pm service losses {application} --accept"), "removes this from the status")
            }
            RemedyAction::Other => (format!("pm why {application}"), "explains its state"),
        };

        Self { action, command, purpose: purpose.to_owned() }
    }
}
