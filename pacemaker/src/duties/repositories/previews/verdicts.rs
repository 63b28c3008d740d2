//! Rehearses the newest commit of each pull request, one at a time, and records the results for its comment.

use std::time::Duration;

use common::api::rehearsals::{ProblemKind, Rehearsal};
use pacemaker_core::State;
use pacemaker_core::command::{Command, Outcome, RejectionCode};
use pacemaker_core::lookups::rehearsals::running_rehearsals;
use pacemaker_core::repositories::previews::PullRequestChange;
use pacemaker_views::previews::upkeep::record_change;
use pacemaker_views::previews::verdicts::{DueVerdict, due_verdict, refused, rehearsal_of, without_data};

use crate::duties::repositories::{RETRY_DELAY, Repositories, RetryReason};
use crate::duties::runner::{AttemptOutcome, Duty};

/// The duty to give each pull request its verdict.
#[derive(Clone)]
pub(super) struct Verdicts(pub(super) Repositories);

impl Duty for Verdicts {
    type Key = ();
    /// None once the rehearsal was tried.
    type Task = Option<DueVerdict>;
    const POLL_DELAY: Duration = Duration::from_secs(1);

    fn due(&mut self, state: &State) -> Vec<((), Self::Task)> {
        Vec::from_iter(due_verdict(state).map(|due| ((), Some(due))))
    }

    async fn attempt(&self, task: &mut Self::Task) -> AttemptOutcome {
        let Some(due) = task.take() else {
            return AttemptOutcome::Done;
        };
        let recording = async {
            let report = Box::new(self.rehearse(&due).await?);
            let change = PullRequestChange::Rehearsal { commit: due.commit.clone(), report };
            self.0.propose(record_change(due.application, due.pull_request, change)).await
        };
        let Err(error) = recording.await else {
            return AttemptOutcome::Done;
        };
        tracing::debug!(application = %due.application, %error, "could not rehearse a pull request yet");
        AttemptOutcome::RetryAfter(RETRY_DELAY)
    }
}

impl Verdicts {
    /// Fails if the rehearsal must be repeated.
    async fn rehearse(&self, due: &DueVerdict) -> Result<Rehearsal, RetryReason> {
        let context = &self.0.context;
        let deployment = context.read(|state| rehearsal_of(state, due)).map_err(RetryReason::Refused)?;
        let (job, template) = match self.0.propose(Command::Deployment(deployment)).await {
            Ok(Outcome::Job { job, application, .. }) => (job, application),
            Ok(_) => return Err(RetryReason::Lost("the rehearsal did not begin".to_owned())),
            Err(RetryReason::Refused(refusal))
                if ![RejectionCode::Busy, RejectionCode::Stale].contains(&refusal.code) =>
            {
                return Ok(refused(refusal.message));
            }
            Err(error) => return Err(error),
        };

        // The report has the reasons of a failure.
        self.0.failure_of(job).await;
        let report = context.read(|state| {
            let report = state.applications().get(&template)?.rehearsals.iter().find(|report| report.job == job)?;
            let is_interrupted = report.problems.iter().any(|problem| problem.kind == ProblemKind::Interrupted);
            let gave_way = is_interrupted && running_rehearsals(state).next().is_some();
            (!gave_way).then(|| without_data(report))
        });
        report.ok_or_else(|| RetryReason::Lost("the rehearsal gave way to another".to_owned()))
    }
}
