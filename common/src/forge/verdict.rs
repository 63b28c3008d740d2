//! Decides whether the newest commit of a branch may go live.

use serde::{Deserialize, Serialize};

use super::checks::Checks;
use crate::time::Span;

/// The longest wait for a commit's first check. CI systems announce theirs within seconds.
const FIRST_CHECK_WAIT: Span = Span::seconds(2 * 60);
/// The time after which a running check counts as failed. It is longer than most CI systems allow a job.
const CHECK_TIMEOUT: Span = Span::seconds(2 * 3_600);
/// The most checks that a message names.
const NAMED_MAX: usize = 5;

/// The decision about a commit. Texts list the names of checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The commit should be deployed, but only once.
    Deploy,
    /// The commit waits for these checks. If the text is empty, it waits for its first check to appear.
    Wait(String),
    /// These checks have failed.
    Failed(String),
    /// These checks have not ended in time.
    TimedOut(String),
    /// The commit has no checks, so nothing says that it works.
    Unchecked,
    /// The commit was deployed before, and the branch has returned to it.
    Earlier,
}

/// Everything that decides about the newest commit of a branch.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// The commit's checks; none if the application does not wait for checks.
    pub checks: Option<&'a Checks>,
    /// The verdict of the last inspection of the branch, if that found the same commit.
    pub previous: Option<&'a Verdict>,
    /// The time since the cluster first saw it.
    pub waited: Span,
    /// Passed checks count only after this time, because a quick check can end before a slow one is listed.
    pub least_wait: Span,
    /// True if a webhook or a new connection has caused this inspection, and not a poll.
    pub is_asked: bool,
    /// True if the cluster has deployed it before, or tried to.
    pub was_deployed: bool,
    /// True if a rollback or a manual deployment has replaced what the branch last deployed.
    pub is_overruled: bool,
    /// True if it is live already.
    pub is_live: bool,
}

/// Decides whether a commit may go live without a person.
pub fn decide(commit: &Candidate<'_>) -> Verdict {
    let blocks_earlier_commit = commit.is_overruled || !commit.is_asked;
    let is_earlier = match commit.previous {
        Some(Verdict::Deploy) => return Verdict::Deploy,
        Some(Verdict::Earlier) => blocks_earlier_commit,
        None => commit.was_deployed && blocks_earlier_commit,
        Some(_) => commit.was_deployed && commit.is_overruled,
    };
    if is_earlier {
        return Verdict::Earlier;
    }

    let Some(checks) = commit.checks else {
        return Verdict::Deploy;
    };
    match (&checks.failed[..], &checks.pending[..]) {
        ([], []) if !checks.has_passed => without_checks(commit),
        ([], []) if commit.waited < commit.least_wait => Verdict::Wait("any that have not started".to_owned()),
        ([], []) => Verdict::Deploy,
        ([], pending) if commit.waited < CHECK_TIMEOUT => Verdict::Wait(list(pending)),
        ([], pending) => Verdict::TimedOut(list(pending)),
        (failed, _) => Verdict::Failed(list(failed)),
    }
}

fn without_checks(commit: &Candidate<'_>) -> Verdict {
    match commit.previous {
        // Deleting a failed run does not make it pass.
        Some(failure @ (Verdict::Failed(_) | Verdict::TimedOut(_))) => failure.clone(),
        _ if commit.waited < FIRST_CHECK_WAIT => Verdict::Wait(String::new()),
        _ if commit.is_live => Verdict::Deploy,
        // A commit that skips CI looks the same as a commit whose CI is down or broken.
        _ => Verdict::Unchecked,
    }
}

fn list(names: &[String]) -> String {
    let mut names = names.to_vec();
    names.sort_unstable();
    names.truncate(NAMED_MAX);
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn verdict(states: &[&str], minutes: u64, adjust: impl Fn(&mut Candidate<'_>)) -> Verdict {
        let mut checks = Checks::default();
        for state in states {
            checks.add(&json!({ "context": "ci", "status": state }));
        }
        let mut commit = Candidate {
            checks: Some(&checks),
            previous: None,
            waited: Span::seconds(minutes.saturating_mul(60)),
            least_wait: Span::seconds(30),
            is_asked: false,
            was_deployed: false,
            is_overruled: false,
            is_live: false,
        };

        adjust(&mut commit);
        decide(&commit)
    }

    #[test]
    fn commit_waits_for_its_checks_but_not_forever() {
        let after = |states: &[&str], minutes| verdict(states, minutes, |_| {});

        assert_ne!(after(&["success"], 0), Verdict::Deploy);
        assert_eq!(after(&["success"], 1), Verdict::Deploy);
        assert_eq!(after(&["success", "pending"], 119), Verdict::Wait("ci".into()));
        assert_eq!(after(&["pending"], 120), Verdict::TimedOut("ci".into()));
        assert_eq!(after(&["pending", "failure"], 0), Verdict::Failed("ci".into()));
    }

    #[test]
    fn commit_without_checks_is_held_until_a_check_passes() {
        static UNCHECKED: Verdict = Verdict::Unchecked;

        assert_eq!(verdict(&[], 1, |_| {}), Verdict::Wait(String::new()));
        assert_eq!(verdict(&[], 2, |_| {}), Verdict::Unchecked);
        assert_eq!(verdict(&[], 2, |commit| commit.is_live = true), Verdict::Deploy);
        assert_eq!(verdict(&["success"], 9, |commit| commit.previous = Some(&UNCHECKED)), Verdict::Deploy);
    }

    #[test]
    fn failure_stays_when_its_run_is_deleted() {
        static FAILED: Verdict = Verdict::Failed(String::new());

        let decided = verdict(&[], 9, |commit| {
            commit.previous = Some(&FAILED);
            commit.is_live = true;
        });

        assert_eq!(decided, FAILED);
    }
}
