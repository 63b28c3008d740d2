//! Explains which statements of a PostgreSQL restore have failed, and what became of them.

use common::restore_report::{IncompleteRestore, RESTORE_REPORT_MAX_BYTES};
use serde::Deserialize;

/// The most bytes of the list of failures. It must fit into the leader's limit, also as JSON.
const LIST_MAX_BYTES: usize = RESTORE_REPORT_MAX_BYTES / 4;
/// The most characters of a statement in a summary, which is one line.
const SUMMARY_STATEMENT_CHARACTERS: usize = 200;
/// The most failures that a summary names.
const SUMMARY_FAILURES_MAX: usize = 2;

/// The result of `pm_report` in `tasks.sql`.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct RestoreReport {
    /// The number of failures that make the restore incomplete.
    missing_count: usize,
    not_valid_count: usize,
    failed_count: usize,
    /// The first failures, with the worst first.
    failures: Vec<FailedStatement>,
}

#[derive(Debug, Deserialize)]
struct FailedStatement {
    outcome: FailureOutcome,
    statement: String,
    error: String,
}

/// The outcome of a failed statement.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum FailureOutcome {
    Missing,
    /// The rows are stored without the values of their generated columns.
    NotComputed,
    /// The rows are still in the table in which they were waiting.
    SetAside,
    NotValid,
    /// A foreign key is `NOT VALID` in each partition, but their parent lacks it.
    NotValidInPartitions,
    /// Policies may have hidden rows from the refresh of a materialized view.
    HiddenRows,
    LeftOut,
}

impl RestoreReport {
    /// Lists each statement with its error.
    pub(super) fn details(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut bytes = 0;
        for failure in &self.failures {
            let line = failure.describe();
            bytes += line.len();
            if bytes > LIST_MAX_BYTES {
                break;
            }
            lines.push(line);
        }

        let omitted = self.failed_count.saturating_sub(lines.len());
        if omitted > 0 {
            lines.push(format!("and {omitted} more"));
        }
        lines
    }

    /// The report for the leader, unless the restore is complete. `notices` precede the details.
    pub(super) fn incomplete(&self, notices: Vec<String>) -> Option<IncompleteRestore> {
        let count = self.missing_count;
        if count == 0 {
            return None;
        }

        let noun = if count == 1 { "statement" } else { "statements" };
        let first = summarize(self.failures.iter().take(count));
        Some(IncompleteRestore {
            summary: format!("the rows were loaded, but {count} {noun} failed: {first}"),
            details: [notices, self.details()].concat().join("\n"),
        })
    }

    /// One line about the constraints that have become `NOT VALID`, if any.
    pub(crate) fn describe_not_valid(&self) -> Option<String> {
        let count = self.not_valid_count;
        let subject = if count == 1 { "constraint becomes" } else { "constraints become" };
        let is_not_valid = |failure: &&FailedStatement| {
            matches!(failure.outcome, FailureOutcome::NotValid | FailureOutcome::NotValidInPartitions)
        };
        let first = summarize(self.failures.iter().filter(is_not_valid));
        (count > 0).then(|| format!("{count} {subject} NOT VALID: {first}"))
    }
}

impl FailedStatement {
    fn describe(&self) -> String {
        let Self { outcome, statement, error } = self;
        let statement = statement.replace('\n', "\n      ");
        let consequence = match outcome {
            FailureOutcome::Missing => "failed",
            FailureOutcome::NotComputed => "failed, so the table's generated columns are now ordinary and empty",
            FailureOutcome::SetAside => "failed, so the rows stay in the table that this statement reads",
            FailureOutcome::NotValid => "warning: a constraint is now NOT VALID, and only checks new and changed rows",
            FailureOutcome::NotValidInPartitions => {
                "warning: a foreign key is now NOT VALID in each partition, and new partitions will lack it"
            }
            FailureOutcome::HiddenRows => "warning: refresh your materialized views, because one may lack rows",
            // The statement could have the password of a foreign server.
            FailureOutcome::LeftOut => return format!("note: left out: {error}"),
        };
        format!("{consequence}: {error}\n  in: {statement}")
    }
}

/// The first failures, in one line.
fn summarize<'a>(failures: impl Iterator<Item = &'a FailedStatement>) -> String {
    let parts = failures.take(SUMMARY_FAILURES_MAX).map(|failure| {
        let statement: String = failure.statement.chars().take(SUMMARY_STATEMENT_CHARACTERS).collect();
        format!("{} in `{}`", failure.error, statement.trim_end_matches(';'))
    });
    parts.collect::<Vec<_>>().join("; ").split_whitespace().collect::<Vec<_>>().join(" ")
}
