//! The results of test restores: a mark next to a backup, and a box that explains a failure.

use common::api::applications::ServiceView;
use common::api::backups::{TestDepth, TestRestore};
use maud::{Html, html};

use crate::labels::{Tone, state, time};
use crate::page::sentence;

/// The mark of a backup that has failed its test; none for any other backup.
pub(super) fn failure_mark(service: &ServiceView, backup: u64) -> Option<Html> {
    let has_failed = service.tests.iter().any(|test| test.backup == backup && test.failure.is_some());
    has_failed.then(|| state(Tone::Bad, "Test restore failed"))
}

/// The reason why a test failed, and what to do. Empty if it succeeded.
pub(super) fn failure_box(test: &TestRestore) -> Html {
    let label = match test.depth {
        TestDepth::Schema => "The test restore of the schema of backup",
        TestDepth::Full => "The test restore of backup",
    };

    html! {
        @if let Some(reason) = &test.failure {
            div .trouble {
                p { (label) " " (test.backup) " failed " (time(test.at)) ". " (sentence(reason)) }
                p {
                    "First correct the cause, such as the data or the statement that the error names. "
                    "Then back up again."
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn failed_test_marks_only_its_backup_and_says_what_to_do_first() {
        let failed = json!({"backup": 2, "depth": "full", "at": 0, "took": 1, "failure": "`CREATE INDEX` failed"});
        let passed = json!({"backup": 1, "depth": "full", "at": 0, "took": 1});
        let service: ServiceView = from_value(json!({
            "name": "db", "plugin": "paasmaker.service.postgres", "is_used": true, "tests": [failed, passed],
        }))
        .unwrap();

        let text = failure_box(&service.tests[0]).into_string();

        assert!(text.contains("<code>CREATE INDEX</code>") && text.contains("First correct the cause"), "{text}");
        assert_eq!(failure_box(&service.tests[1]).into_string(), "");
        assert!(failure_mark(&service, 2).is_some());
        assert!(failure_mark(&service, 1).is_none());
    }
}
