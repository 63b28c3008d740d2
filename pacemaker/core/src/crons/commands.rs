//! The commands of users for crons: run one now, abort a run, suspend a cron, resume it.

use common::application::{CronKey, Overlap};
use common::id::{ApplicationId, RunId};
use common::text::join_or;
use serde::{Deserialize, Serialize};

use crate::crons::runs::{abort_run, end_without_attempt, insert_run, new_run, replace_runs};
use crate::limits::{CRON_LIVE_MAX, CRON_LIVE_PER_CRON};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::crons::{CronRecord, RunPhase};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// The number of crons that a refusal lists.
const NAMES_SHOWN: usize = 10;

/// Runs a cron now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartCronRun {
    /// The application.
    pub application: ApplicationId,
    /// The cron, which must be in the current version.
    pub cron: CronKey,
}

impl LogCommand for StartCronRun {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("ran the cron `{}`", self.cron.name);
        Some(AuditMessage::application(self.application, text))
    }

    /// Adds a run that the leader claims immediately. This works for suspended crons too.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Self { application: id, cron } = self;
        let now = change.now();
        let (application, record) = find_cron(change.state, *id, cron)?;
        let Some(version) = application.current else {
            return Err(RejectionCode::VersionState.with(format!(
                "application `{}` has no current release, so `{cron}` cannot run: promote a release",
                application.name
            )));
        };
        let Some(policy) = record.policy else {
            return Err(unknown_cron(application, cron));
        };

        if record.blocks_new_run(now) && policy.overlap != Overlap::Allow {
            let reason = if record.live.is_empty() || policy.overlap == Overlap::Replace {
                "a lost request of it may still be running"
            } else {
                "it is already running, and its manifest says `overlap: forbid`"
            };
            return Err(
                RejectionCode::Busy.with(format!("`{cron}` cannot run now: {reason}. Wait until it has finished"))
            );
        }
        let live = change.state.cron_index.live;
        if record.live.len() >= CRON_LIVE_PER_CRON || live >= CRON_LIVE_MAX {
            return Err(RejectionCode::LimitExceeded.with(format!(
                "too many runs of `{cron}`, or of all crons, are active: wait until some have finished"
            )));
        }

        if policy.overlap == Overlap::Replace {
            replace_runs(change, *id, cron, now);
        }
        let mut run = new_run(change, *id, cron, version, now);
        run.is_manual = true;
        run.retries = policy.retries;
        run.timeout = policy.timeout;

        let run_id = run.id;
        insert_run(change, run);
        Ok(Outcome::CronRun(run_id))
    }
}

/// Aborts a run of a cron.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbortCronRun {
    /// The run.
    pub run: RunId,
}

impl LogCommand for AbortCronRun {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let run = state.cron_runs.get(&self.run)?;
        let text = format!("aborted run {} of the cron `{}`", run.id, run.cron.name);
        Some(AuditMessage::application(run.application, text))
    }

    /// The run's command is stopped, or its request is dropped. It is not retried.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.run;
        let Some(run) = change.state.cron_runs.get(&id) else {
            return Err(RejectionCode::CronNotFound.with(format!("there is no run {id}")));
        };
        if run.phase.is_final() {
            return Err(RejectionCode::Invalid.with(format!("run {id} has already ended: {}", run.words)));
        }

        let reason = match &change.author {
            Some(author) => format!("aborted by {author}"),
            None => "aborted".to_owned(),
        };
        abort_run(change, id, &reason);
        Ok(Outcome::Done)
    }
}

/// Suspends a cron.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuspendCron {
    /// The application.
    pub application: ApplicationId,
    /// The cron.
    pub cron: CronKey,
}

impl LogCommand for SuspendCron {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("suspended the cron `{}`", self.cron.name);
        Some(AuditMessage::application(self.application, text))
    }

    /// Suspends the cron, and cancels the retries of its scheduled runs.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        find_cron(change.state, self.application, &self.cron)?;

        let mut live: Vec<RunId> = Vec::new();
        if let Some(record) = change.cron(self.application, &self.cron) {
            record.suspended = true;
            live.extend(record.live.iter().copied());
        }

        for id in live {
            if let Some(run) = change.state.cron_runs.get(&id)
                && !run.is_manual
                && matches!(run.phase, RunPhase::Backoff { .. })
            {
                end_without_attempt(change, id, "the cron was suspended");
            }
        }

        change.touch_crons(self.application);
        Ok(Outcome::Done)
    }
}

/// Resumes a cron, from its next slot on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResumeCron {
    /// The application.
    pub application: ApplicationId,
    /// The cron.
    pub cron: CronKey,
}

impl LogCommand for ResumeCron {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("resumed the cron `{}`", self.cron.name);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        find_cron(change.state, self.application, &self.cron)?;

        if let Some(record) = change.cron(self.application, &self.cron)
            && record.suspended
        {
            record.suspended = false;
            record.begin(now);
        }
        change.touch_crons(self.application);
        Ok(Outcome::Done)
    }
}

fn find_cron<'a>(
    state: &'a State,
    id: ApplicationId,
    cron: &CronKey,
) -> Result<(&'a Application, &'a CronRecord), Rejection> {
    let application = state.find_application(id)?;
    let record = application.crons.get(cron).ok_or_else(|| unknown_cron(application, cron))?;
    Ok((application, record))
}

fn unknown_cron(application: &Application, cron: &CronKey) -> Rejection {
    let names: Vec<String> = application
        .crons
        .iter()
        .filter(|(_, record)| record.policy.is_some())
        .map(|(key, _)| format!("`{key}`"))
        .take(NAMES_SHOWN)
        .collect();
    let names = join_or(&names, ", ", "none");
    RejectionCode::CronNotFound
        .with(format!("the current release of `{}` has no cron `{cron}`; it has {names}", application.name))
}
