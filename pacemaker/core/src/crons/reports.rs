//! Reports of attempts by the pacemakers that made them.

use common::id::{ApplicationId, NodeId, RunId};
use serde::{Deserialize, Serialize};

use crate::crons::runs::{AttemptEnd, end_attempt};
use crate::limits::CRON_REPORTS_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::crons::decision::{CronReport, CronResult};
use crate::records::crons::{CronRun, RunPhase};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Reports the outcome of requests of crons. Any pacemaker that made requests sends this, leader or not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportCronRuns {
    /// The pacemaker that made the requests. It cannot report attempts of others.
    #[serde(default)]
    pub runner: NodeId,
    /// At most [`CRON_REPORTS_MAX`].
    pub reports: Vec<CronReport>,
}

impl LogCommand for ReportCronRuns {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// Applies the reports one by one. The outcome lists the runs with a stale report.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if self.reports.len() > CRON_REPORTS_MAX {
            return Err(RejectionCode::LimitExceeded
                .with(format!("a command can have at most {CRON_REPORTS_MAX} reports of crons")));
        }

        let mut stale = Vec::new();
        for report in &self.reports {
            if accepts_report(change.state, self.runner, report) {
                end_attempt(
                    change,
                    report.run,
                    &AttemptEnd {
                        result: report.result,
                        at: report.ended,
                        duration: Some(report.duration),
                        instance: report.instance,
                        status: report.status,
                        message: message_of(report),
                    },
                );
            } else {
                stale.push(report.run);
            }
        }

        Ok(Outcome::CronRunsReported { stale })
    }
}

/// Accepts the first report of the latest attempt from the pacemaker that made it, and late reports of attempts that
/// were given up. Any pacemaker may report a command that was assigned, because it only passes on what the node says.
fn accepts_report(state: &State, runner: NodeId, report: &CronReport) -> bool {
    let Some(run) = state.cron_runs.get(&report.run) else {
        return false;
    };
    if let Some(command) = &run.command {
        return run.is_running(report.attempt) && report.instance == Some(command.instance);
    }

    let was_given_up = run.result == Some(CronResult::Lost)
        && matches!(run.phase, RunPhase::Lost | RunPhase::Backoff { .. })
        && report.result != CronResult::Lost;
    let is_latest_attempt = run.runner == Some(runner) && run.attempts == report.attempt;

    is_latest_attempt && (run.phase == RunPhase::Running || was_given_up)
}

/// The report's message, or else a default, because every run that has ended must have a message.
fn message_of(report: &CronReport) -> &str {
    if !report.words.trim().is_empty() {
        return &report.words;
    }
    match report.result {
        CronResult::Succeeded => "succeeded",
        CronResult::Failed => "failed",
        CronResult::TimedOut => "timed out",
        CronResult::Lost => "nobody knows what became of it",
    }
}

/// Records that a pacemaker has restarted, so the outcome of its running requests is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbandonCronRuns {
    /// The node.
    pub runner: NodeId,
}

impl LogCommand for AbandonCronRuns {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        let message = format!(
            "nobody knows what became of it: pacemaker {}, which made the request, stopped meanwhile",
            self.runner
        );

        let runs: Vec<(RunId, ApplicationId)> =
            cron_runs_of(change.state, self.runner).map(|run| (run.id, run.application)).collect();
        for (run, application) in runs {
            end_attempt(change, run, &AttemptEnd::without_answer(CronResult::Lost, now, &message));
            change.touch_crons(application);
        }
        Ok(Outcome::Done)
    }
}

/// The runs whose latest attempt was granted to a pacemaker. Once that pacemaker is deposed, it reports the runs
/// that it does not know as lost.
pub fn cron_runs_of(state: &State, runner: NodeId) -> impl Iterator<Item = &CronRun> {
    state.cron_index.runners.get(&runner).into_iter().flatten().filter_map(|run| state.cron_runs.get(run))
}
