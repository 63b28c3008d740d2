//! The current problems of applications: the one list that `pm status`, `pm why` and the console show.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::conditions::{Condition, ConditionView};
use super::{ApplicationFilter, Endpoint, Json, NoQuery};
use crate::error_line::error_line;
use crate::id::ApplicationId;
use crate::time::{Span, Timestamp};

pub use super::remedies::{Remedy, RemedyAction};

/// List the current problems of an application, worst first.
pub const OF_APPLICATION: Endpoint<ApplicationId, NoQuery, (), Json<Vec<ApplicationProblem>>> = Endpoint::get(
    "/v1/applications/{application}/problems",
    "list the application's problems",
    "List the current problems of an application with their remedies, worst first",
)
.linearizable();

/// List the current problems of the applications of one workspace or of all, worst first.
pub const OF_ALL: Endpoint<(), ApplicationFilter, (), Json<Vec<ApplicationProblem>>> = Endpoint::get(
    "/v1/problems",
    "list the problems of applications",
    "List the current problems of the applications of one workspace or of all, worst first",
)
.linearizable()
.in_any_scope();

/// Something that is wrong with an application now. It is not stored, so it is gone when its cause is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApplicationProblem {
    /// The application.
    pub application: ApplicationId,
    /// The kind of problem, for programs.
    pub kind: ProblemKind,
    /// Its urgency.
    pub severity: ProblemSeverity,
    /// The problem in a few words.
    pub summary: String,
    /// Its cause, as far as that is known.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
    /// The last output of the program that has failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub output: String,
    /// When it began, was first noticed, or last happened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Timestamp>,
    /// The commands that show more or end the problem.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remedies: Vec<Remedy>,
}

/// The urgency of a problem. The worst comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProblemSeverity {
    /// Requests or tasks are failing or waiting.
    Outage,
    /// Something has failed, but the application works.
    Incident,
    /// Nothing has failed. The advice stays until it is followed.
    Advice,
}

/// The kind of a problem. Causes come before their consequences.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    /// The data of a service was dropped, or lost with its machine.
    MissingData,
    /// A node with instances or data of the application is down.
    NodeDown,
    /// The disk of such a node is full, or nearly so.
    FullDisk,
    /// The server of a database does not run, or does not answer.
    DatabaseDown,
    /// Queries wait for a lock.
    Lock,
    /// An instance has failed, or was restarted after a crash.
    Crash,
    /// No node can take an instance.
    Unplaced,
    /// Routers cannot connect to an instance.
    Unreachable,
    /// An instance fails its health check.
    Unhealthy,
    /// An instance is too slow for its load.
    Overloaded,
    /// The application is down, slow or failing requests, and no other problem explains that.
    Unexplained,
    /// A takeover has lost writes, or an archive has a gap, and nobody has accepted that yet.
    LostData,
    /// The last deployment, promotion or rollback has failed.
    FailedDeployment,
    /// The cluster has gone back from the newest release.
    AutomaticRollback,
    /// The last run of a cron has failed.
    FailedCron,
    /// The last mail that the application gave to `sendmail` could not be sent.
    UnsentMail,
    /// The last backup of a service has failed, or the next one is overdue.
    FailedBackup,
    /// The last scheduled proof of its recovery has failed or was inconclusive, or the next one is overdue.
    UnprovenRecovery,
    /// Sessions are signed with a key from the code.
    KeyInCode,
    /// The cluster has no bucket, and the backups of a service are near the size that the pacemakers accept.
    LargeBackup,
    /// A service has no copy on another machine or in a bucket.
    OnlyCopy,
    /// A kind that a newer pacemaker has sent.
    #[serde(other)]
    Other,
}

impl ApplicationProblem {
    /// False for advice, and for a release that failed while another one keeps running.
    pub fn concerns_current_release(&self) -> bool {
        let is_about_other_release =
            matches!(self.kind, ProblemKind::FailedDeployment | ProblemKind::AutomaticRollback);
        self.severity != ProblemSeverity::Advice && !is_about_other_release
    }

    /// The problem for a terminal: a line with its time and cause, the quoted output, and a line for each remedy.
    pub fn describe(&self, now: Timestamp) -> Vec<String> {
        let label = if self.severity == ProblemSeverity::Advice { "advice" } else { "problem" };
        let age = self.at.map(|at| Span::seconds((now.since(at).0 / 1000).max(1)));
        let age = age.map_or_else(String::new, |age| format!(" ({} ago)", age.rounded()));
        let colon = if self.detail.is_empty() { "" } else { ": " };
        let detail = self.detail.replace('\n', " ");

        let mut lines = vec![format!("{label}{age}: {}{colon}{detail}", self.summary)];
        lines.extend(self.output.lines().map(|line| format!("| {line}")));
        lines.extend(self.remedies.iter().map(|remedy| format!("`{}` {}", remedy.command, remedy.purpose)));
        lines
    }

    /// The same problem with only the last lines of its output, and the line that names the error.
    #[must_use]
    pub fn with_last_lines(&self, count: usize) -> Self {
        let all_lines: Vec<&str> = self.output.lines().collect();
        let first_kept = all_lines.len().saturating_sub(count);
        let last_lines = all_lines.get(first_kept..).unwrap_or_default().join("\n");

        let output = match error_line(&self.output) {
            Some(error) if !last_lines.contains(&error) => format!("{error}\n{last_lines}"),
            Some(_) | None => last_lines,
        };
        Self { output, ..self.clone() }
    }
}

/// The name of a state. It says so if the application has problems that the state does not show.
pub fn state_label(state: Condition, problems: &[ApplicationProblem]) -> String {
    let looks_fine = matches!(state, Condition::Running | Condition::Asleep);
    if looks_fine && problems.iter().any(ApplicationProblem::concerns_current_release) {
        return format!("{state}, with problems");
    }
    state.to_string()
}

/// Like [`state_label`], with the reason for the state.
pub fn describe_state(condition: &ConditionView, problems: &[ApplicationProblem]) -> String {
    let colon = if condition.reason.is_empty() { "" } else { ": " };
    format!("{}{colon}{}", state_label(condition.state, problems), condition.reason)
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn crash() -> ApplicationProblem {
        ApplicationProblem {
            application: ApplicationId(1),
            kind: ProblemKind::Crash,
            severity: ProblemSeverity::Outage,
            summary: "`worker` has failed".to_owned(),
            detail: "it exited\nwith code 1".to_owned(),
            output: "starting\nKeyError: 'HOST'\nclosing\nclosed".to_owned(),
            at: Some(Timestamp(0)),
            remedies: vec![Remedy::new(RemedyAction::Restart, "shop --workspace acme")],
        }
    }

    #[test]
    fn shortened_problem_has_its_time_its_error_and_its_remedy() {
        let lines = crash().with_last_lines(1).describe(Timestamp(180_000));

        let expected = [
            "problem (3m ago): `worker` has failed: it exited with code 1",
            "| KeyError: 'HOST'",
            "| closed",
            "`pm restart shop --workspace acme` replaces its processes",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn only_problems_of_the_current_release_qualify_the_state() {
        let advice = ApplicationProblem { severity: ProblemSeverity::Advice, ..crash() };
        let deployment = ApplicationProblem { kind: ProblemKind::FailedDeployment, ..crash() };

        assert_eq!(state_label(Condition::Running, &[crash()]), "running, with problems");
        assert_eq!(state_label(Condition::Down, &[crash()]), "down");
        assert_eq!(state_label(Condition::Running, &[advice, deployment]), "running");
    }

    #[test]
    fn kinds_and_remedies_of_a_newer_pacemaker_can_be_read() {
        let remedy = json!({"action": {"kind": "water", "liters": 2}, "command": "water", "purpose": "helps"});
        let problem = json!({
            "application": 1, "kind": "drought", "severity": "incident", "summary": "it is dry", "remedies": [remedy],
        });

        let problem: ApplicationProblem = from_value(problem).unwrap();

        assert_eq!(problem.kind, ProblemKind::Other);
        assert_eq!(problem.describe(Timestamp(0)), ["problem: it is dry", "`water` helps"]);
    }
}
