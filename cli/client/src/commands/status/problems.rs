//! The problems that `pm status` prints below its tables.

use common::api::application_problems::{ApplicationProblem, OF_ALL, ProblemKind, ProblemSeverity};
use common::api::{ApplicationFilter, ApplicationView};
use host::printable;

use crate::connection::Connection;
use crate::system::now;

/// The last lines of a failed program's output that the status of one application shows.
const OUTPUT_LINES: usize = 5;

/// The problems of applications, worst first.
#[derive(Default)]
pub(super) struct ProblemList {
    problems: Vec<ApplicationProblem>,
}

impl ProblemList {
    /// Fetches the problems of one application of the workspace, or of all.
    pub(super) async fn fetch(connection: &Connection, name: Option<&str>) -> Self {
        let filter = ApplicationFilter { workspace: Some(connection.workspace.clone()), name: name.map(str::to_owned) };
        let response = connection.client.get(&OF_ALL, (), &filter).await;
        Self { problems: connection.optional(response, OF_ALL.action).unwrap_or_default() }
    }

    /// The problems of one application.
    pub(super) fn of(&self, view: &ApplicationView) -> Vec<ApplicationProblem> {
        self.problems.iter().filter(|problem| problem.application == view.id).cloned().collect()
    }

    pub(super) fn has_failed_deployment(&self) -> bool {
        self.problems.iter().any(|problem| problem.kind == ProblemKind::FailedDeployment)
    }

    /// The problems and the advice for one application, with the end of the output of failed programs.
    pub(super) fn describe(&self, view: &ApplicationView) -> String {
        self.of(view).iter().map(|problem| paragraph(&problem.with_last_lines(OUTPUT_LINES))).collect()
    }

    /// The problems of several applications, each after the name of its application. Of a program's output, only the
    /// error is shown.
    pub(super) fn summarize(&self, views: &[ApplicationView]) -> String {
        self.problems
            .iter()
            // An unusual state has a line of its own.
            .filter(|problem| problem.severity != ProblemSeverity::Advice && problem.kind != ProblemKind::Unexplained)
            .filter_map(|problem| {
                let view = views.iter().find(|view| view.id == problem.application)?;
                Some(format!("{}: {}", view.name, paragraph(&problem.with_last_lines(0))))
            })
            .collect()
    }
}

fn paragraph(problem: &ApplicationProblem) -> String {
    printable(&problem.describe(now()).join("\n    ")) + "\n"
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn chores() -> ApplicationView {
        let cron = json!({"cron": "web/clean", "failures": 4, "outcome": "answered 500"});
        let view = json!({
            "id": 1, "name": "chores", "workspace": "default", "versions": [], "urls": [], "failing_crons": [cron],
        });
        from_value(view).unwrap()
    }

    #[test]
    fn list_of_applications_has_printable_problems_but_no_advice() {
        let cron = json!({
            "application": 1, "kind": "failed_cron", "severity": "incident", "summary": "the cron failed",
            "detail": "answered 500\n\u{1b}[2J",
        });
        let advice = json!({"application": 1, "kind": "only_copy", "severity": "advice", "summary": "use a bucket"});
        let list = ProblemList { problems: from_value(json!([cron, advice])).unwrap() };

        let summary = list.summarize(&[chores()]);
        let description = list.describe(&chores());

        assert_eq!(summary, "chores: problem: the cron failed: answered 500 \u{fffd}[2J\n");
        assert!(description.ends_with("\nadvice: use a bucket\n"), "{description}");
    }
}
