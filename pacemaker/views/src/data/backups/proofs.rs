//! Proofs of recovery: which applications are due for one, and which have failed or missed theirs.
//!
//! Every rehearsal starts the current release from its backups, so an application that rehearses its releases often
//! needs no scheduled proof. `report` shows the results to an auditor.

pub mod report;

use common::api::proofs::{ProofStatus, RecoveryProof};
use common::api::rehearsals::{ProblemKind, Rehearsal};
use common::id::{ApplicationId, JobId};
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::lookups::rehearsals::running_rehearsals;
use pacemaker_core::procedures::rehearsing::checks::check_possible;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::rehearsals::RehearsalStage;

/// A proof that did not succeed is repeated after this time, because its cause may have been a full disk or a bad
/// backup. A schedule with a shorter interval keeps that interval.
const RETRY_INTERVAL: Span = Span::seconds(6 * 3_600);
/// A proof may be this late without an alarm: it waits for the proofs of other applications, and for room.
const GRACE: Span = Span::seconds(24 * 3_600);

/// The results of an application's proofs.
#[derive(Clone, Copy, Debug)]
struct ProofHistory {
    /// The last proof that succeeded.
    proof: Option<RecoveryProof>,
    /// The job and the end of a later proof that failed.
    failure: Option<(JobId, Timestamp)>,
    /// The job and the end of a later proof in which no page has worked.
    inconclusive: Option<(JobId, Timestamp)>,
    /// The end of the last attempt, even if it had no result.
    last_attempt: Option<Timestamp>,
}

impl ProofHistory {
    /// Reads the results of rehearsals, which are oldest first.
    fn of(results: &[Rehearsal]) -> Self {
        let mut history = Self { proof: None, failure: None, inconclusive: None, last_attempt: None };
        for result in results {
            let at = result.finished.unwrap_or(result.started);
            if let Some(recovery_time) = result.recovery_time {
                history.proof = Some(RecoveryProof { job: result.job, at, release: result.current, recovery_time });
                history.failure = None;
                history.inconclusive = None;
            } else if result.problems.iter().any(|problem| describe_cause(problem.kind).is_some()) {
                history.failure = Some((result.job, at));
                history.inconclusive = None;
            } else if result.release.is_none() && result.lacks_working_page() {
                history.failure = None;
                history.inconclusive = Some((result.job, at));
            }
            if result.release.is_none() {
                history.last_attempt = Some(at);
            }
        }
        history
    }

    /// The time from which the schedule wants the next proof; none without a schedule.
    fn due_at(&self, application: &Application) -> Option<Timestamp> {
        let schedule = application.proof_schedule?;
        let after_proof = self.proof.map(|proof| proof.at.after(schedule.every));
        Some(after_proof.map_or(schedule.since, |at| at.max(schedule.since)))
    }

    fn status(&self, application: &Application, now: Timestamp) -> ProofStatus {
        if self.failure.is_some() {
            ProofStatus::Failed
        } else if self.inconclusive.is_some() {
            ProofStatus::Unproven
        } else if self.due_at(application).is_some_and(|due| now.since(due) > GRACE) {
            ProofStatus::Overdue
        } else if self.proof.is_some() {
            ProofStatus::Proven
        } else {
            ProofStatus::Unproven
        }
    }

    fn is_due(&self, application: &Application, now: Timestamp) -> bool {
        let Some(schedule) = application.proof_schedule else {
            return false;
        };
        // An early repetition would not find a working page either.
        let delay = if self.inconclusive.is_some() { schedule.every } else { schedule.every.min(RETRY_INTERVAL) };
        if self.last_attempt.is_some_and(|attempt| now.since(attempt) < delay) {
            return false;
        }

        self.failure.is_some() || self.due_at(application).is_some_and(|due| now >= due)
    }
}

/// The reason why a problem fails a recovery; none if it is not about the recovery. The problem's own message may quote
/// data, so it does not belong in a notification or a report.
const fn describe_cause(kind: ProblemKind) -> Option<&'static str> {
    match kind {
        ProblemKind::NoBackup => Some("a service has no backup"),
        ProblemKind::RestoreFailed => Some("a backup could not be restored"),
        ProblemKind::CurrentDoesNotStart => Some("the application did not start on the restored data"),
        ProblemKind::PageNotRecovered => Some("a page failed on the restored data"),
        ProblemKind::BuildFailed
        | ProblemKind::ReleaseCommandFailed
        | ProblemKind::LongLock
        | ProblemKind::BreaksCurrentRelease
        | ProblemKind::NewDoesNotStart
        | ProblemKind::LostRows
        | ProblemKind::BrokenPage
        | ProblemKind::SlowerPage
        | ProblemKind::CommandFailed
        | ProblemKind::Interrupted
        | ProblemKind::NoWorkingPage => None,
    }
}

/// The applications whose proof should begin, in the order in which to try them. There are none while another rehearsal
/// runs, so that a user's rehearsal waits for one proof at most.
pub fn due_proofs(state: &State, now: Timestamp) -> Vec<ApplicationId> {
    // The deletion of a copy can wait for a node that is away.
    if running_rehearsals(state).any(|running| running.stage != RehearsalStage::Deleting) {
        return Vec::new();
    }

    let mut due = Vec::new();
    for application in state.applications().values() {
        let history = ProofHistory::of(&application.rehearsals);
        if history.is_due(application, now)
            && application.busy_with().is_none()
            && check_possible(state, application).is_ok()
        {
            due.push((history.last_attempt, application.id));
        }
    }

    due.sort_unstable();
    due.into_iter().map(|(_, id)| id).collect()
}

/// A proof that has failed, was inconclusive, or is overdue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MissingProof {
    /// The problem in a few words.
    pub(crate) summary: &'static str,
    /// Its cause, in words that viewers may read.
    pub(crate) reason: String,
    /// The job of the proof; none if it is overdue.
    pub(crate) job: Option<JobId>,
    /// When it ended, or was due.
    pub(crate) at: Timestamp,
}

/// The problem with an application's scheduled proofs. Without a schedule, no later proof would end a problem, and the
/// user who asked for the proof has seen its result.
pub(crate) fn missing_scheduled_proof(
    state: &State,
    application: &Application,
    now: Timestamp,
) -> Option<MissingProof> {
    application.proof_schedule.and_then(|_| missing_proof(state, application, now))
}

/// The problem with an application's proofs, if it has one.
fn missing_proof(state: &State, application: &Application, now: Timestamp) -> Option<MissingProof> {
    let history = ProofHistory::of(&application.rehearsals);
    if let Some((job, at)) = history.failure {
        let result = application.rehearsals.iter().find(|result| result.job == job)?;
        let reason = result.problems.iter().find_map(|problem| describe_cause(problem.kind))?.to_owned();
        return Some(MissingProof { summary: "the last proof of its recovery failed", reason, job: Some(job), at });
    }
    if let Some((job, at)) = history.inconclusive {
        let summary = "the last proof of its recovery was inconclusive";
        let reason = "no page worked on the restored data".to_owned();
        return Some(MissingProof { summary, reason, job: Some(job), at });
    }
    if history.status(application, now) != ProofStatus::Overdue {
        return None;
    }

    let reason = match check_possible(state, application) {
        Err(rejection) => rejection.message,
        Ok(()) => "no attempt has had a result".to_owned(),
    };
    let at = history.due_at(application)?;
    Some(MissingProof { summary: "the proof of its recovery is overdue", reason, job: None, at })
}

#[cfg(test)]
mod tests {
    use common::api::rehearsals::RehearsalProblem;
    use common::id::VersionNumber;

    use super::*;

    fn result(job: u64, problem: Option<ProblemKind>) -> Rehearsal {
        let problems = problem.map(|kind| RehearsalProblem { kind, message: String::new(), output: String::new() });
        Rehearsal {
            job: JobId(job),
            finished: Some(Timestamp(job)),
            recovery_time: problem.is_none().then_some(Span(5)),
            problems: Vec::from_iter(problems),
            ..Rehearsal::default()
        }
    }

    #[test]
    fn failure_lasts_until_a_later_proof_succeeds() {
        let mut results = vec![
            result(1, None),
            result(2, Some(ProblemKind::RestoreFailed)),
            result(3, Some(ProblemKind::Interrupted)),
        ];

        let failed = ProofHistory::of(&results);
        results.push(result(4, None));
        let repaired = ProofHistory::of(&results);

        assert_eq!(failed.proof.unwrap().job, JobId(1));
        assert_eq!(failed.failure, Some((JobId(2), Timestamp(2))));
        assert_eq!(failed.last_attempt, Some(Timestamp(3)));
        assert_eq!(repaired.proof.unwrap().job, JobId(4));
        assert_eq!(repaired.failure, None);
    }

    #[test]
    fn rehearsal_of_a_broken_release_still_proves_the_recovery() {
        let broken = Rehearsal {
            release: Some(VersionNumber(2)),
            current: VersionNumber(1),
            recovery_time: Some(Span(5)),
            ..result(1, Some(ProblemKind::BrokenPage))
        };

        let history = ProofHistory::of(&[broken]);

        assert_eq!(history.proof.unwrap().release, VersionNumber(1));
        assert_eq!(history.failure, None);
    }
}
