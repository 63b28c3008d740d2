//! The checks of a commit, as forges list them, and what follows from them.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Forge, STATUS_NAME};
use crate::time::Span;

/// The longest wait for a commit's first check. CI systems announce theirs within seconds.
const FIRST_CHECK_WAIT: Span = Span::seconds(2 * 60);
/// How long a check may take before it counts as failed: longer than most CI systems allow a job.
const CHECK_TIMEOUT: Span = Span::seconds(2 * 3_600);
/// The checks that a message names, and the length of each name.
const NAMED_MAX: usize = 5;
const NAME_MAX_CHARACTERS: usize = 60;

/// The checks of a commit, without the cluster's own statuses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checks {
    has_passed: bool,
    pending: Vec<String>,
    failed: Vec<String>,
}

/// What happens to a commit. Texts list the names of checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// It is deployed.
    Deploy,
    /// It waits for these checks; for the first one if the text is empty.
    Wait(String),
    /// These checks have failed.
    Failed(String),
    /// These checks have not ended in time.
    TimedOut(String),
}

impl Forge {
    /// The lists with the latest checks of a commit: the path below the repository, and the pointer to the entries.
    /// GitHub's check suites are left out, because an installed app has one for each commit even if it runs nothing.
    #[must_use]
    pub fn check_lists(self, commit: &str) -> Vec<(String, &'static str)> {
        let statuses = (format!("commits/{commit}/status"), "/statuses");
        match self {
            Self::GitHub => vec![
                statuses,
                (format!("commits/{commit}/check-runs"), "/check_runs"),
            ],
            Self::Gitea => vec![statuses],
            Self::GitLab => vec![(format!("repository/commits/{commit}/statuses"), "")],
        }
    }
}

impl Checks {
    /// Adds an entry of any of these lists.
    pub fn add(&mut self, entry: &Value) {
        let first = |names: &[&str]| {
            names
                .iter()
                .find_map(|name| entry[name].as_str())
                .unwrap_or_default()
        };
        let name = first(&["context", "name"]);
        if name
            .strip_prefix(STATUS_NAME)
            .is_some_and(|rest| rest.starts_with(": "))
        {
            return;
        }
        let name = format!("{name:.NAME_MAX_CHARACTERS$}");
        match first(&["conclusion", "state", "status"]) {
            "success" | "neutral" | "skipped" | "warning" => self.has_passed = true,
            _ if entry["allow_failure"] == true => self.has_passed = true,
            // A manual job of GitLab may never be started.
            "manual" => self.has_passed = true,
            "failure" | "failed" | "error" | "cancelled" | "canceled" | "timed_out"
            | "action_required" | "stale" | "startup_failure" => self.failed.push(name),
            _ => self.pending.push(name),
        }
    }

    /// The verdict on a commit that has waited this long. Passed checks count only after `least_wait`, because a quick
    /// one can end before a slow one is listed.
    #[must_use]
    pub fn verdict(&self, waited: Span, least_wait: Span) -> Verdict {
        let list = |names: &[String]| {
            let mut names = names.to_vec();
            names.sort_unstable();
            names.truncate(NAMED_MAX);
            names.join(", ")
        };
        match (&self.failed[..], &self.pending[..]) {
            ([], []) if self.has_passed && waited < least_wait => {
                Verdict::Wait("any that have not started".to_owned())
            }
            ([], []) if self.has_passed || waited >= FIRST_CHECK_WAIT => Verdict::Deploy,
            ([], pending) if waited < CHECK_TIMEOUT => Verdict::Wait(list(pending)),
            ([], pending) => Verdict::TimedOut(list(pending)),
            (failed, _) => Verdict::Failed(list(failed)),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn verdict(entries: &[Value], minutes: u64) -> Verdict {
        let mut checks = Checks::default();
        entries.iter().for_each(|entry| checks.add(entry));
        checks.verdict(Span::seconds(minutes.saturating_mul(60)), Span::seconds(30))
    }

    #[test]
    fn commit_waits_for_the_checks_of_each_forge_but_not_forever() {
        let own = json!({ "context": "paasmaker: shop in default", "state": "pending" });
        let queued = json!({ "name": "test", "status": "queued", "conclusion": null });
        let passed = json!({ "name": "lint", "status": "completed", "conclusion": "success" });
        let allowed = json!({ "name": "audit", "status": "failed", "allow_failure": true });
        let failed = json!({ "context": "ci", "status": "failure" });

        assert_eq!(
            verdict(std::slice::from_ref(&own), 1),
            Verdict::Wait(String::new())
        );
        assert_eq!(verdict(std::slice::from_ref(&own), 2), Verdict::Deploy);
        assert_ne!(verdict(std::slice::from_ref(&passed), 0), Verdict::Deploy);
        assert_eq!(verdict(&[own, passed.clone(), allowed], 1), Verdict::Deploy);
        assert_eq!(
            verdict(&[passed, queued.clone()], 119),
            Verdict::Wait("test".into())
        );
        assert_eq!(
            verdict(std::slice::from_ref(&queued), 120),
            Verdict::TimedOut("test".into())
        );
        assert_eq!(verdict(&[queued, failed], 0), Verdict::Failed("ci".into()));
    }
}
