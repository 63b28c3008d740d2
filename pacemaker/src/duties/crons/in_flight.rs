//! This pacemaker's current attempts: how many there may be, and when an attempt is dropped.

use std::collections::BTreeMap;
use std::time::Duration;

use common::id::{NodeId, RunId};
use common::time::{Span, Timestamp};
use pacemaker_core::crons::reports;
use pacemaker_core::records::crons::decision::{CronGrant, CronReport, CronResult};
use pacemaker_core::records::crons::{CronRun, RunPhase};
use pacemaker_raft::Replica;
use pacemaker_views::crons::views::cron_run;
use rustix::process::{Resource, getrlimit};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use super::assigned::CommandAssigner;
use super::attempt::{Attempt, AttemptResult, CronCaller, Interruption, Stop};
use super::reports::{PendingReport, Reporter};
use super::verdict::Verdict;
use crate::monitoring::metrics::{CronLabel, Metrics};

/// The limit on concurrent attempts. Each attempt takes from hundreds of bytes to tens of kilobytes.
pub(super) const TOTAL_MAX: usize = 4_096;
/// This many attempts are allowed even if the limit of open files is low.
const TOTAL_MIN: u64 = 16;
/// Open files that are not for crons: the log, clients' connections, packages.
const FILES_RESERVED: u64 = 512;
/// Open files per attempt: its connection and its log.
const FILES_PER_ATTEMPT: u64 = 2;

/// The result of a run that is never sent.
const NOT_SENT: &str = "not sent: the pacemaker was stopped or deposed while it recorded the run";

/// How long current requests may take when the pacemaker stops; after that, they are considered lost. Reporting them
/// may take as long. If something is not reported, this pacemaker abandons it at its next start.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// The current attempts, until their results are reported.
#[derive(Debug)]
pub(super) struct InFlight {
    caller: CronCaller,
    assigner: CommandAssigner,
    metrics: Metrics,
    reporter: Reporter,
    tasks: JoinSet<()>,
    runs: BTreeMap<RunId, RunningAttempt>,
    max: u64,
}

#[derive(Debug)]
struct RunningAttempt {
    attempt: u32,
    task: AbortHandle,
    /// None once the attempt was told to stop.
    stop: Option<oneshot::Sender<Stop>>,
}

impl RunningAttempt {
    /// Stops the attempt. The returned receiver resolves once its connection is closed.
    fn stop(&mut self, reason: Interruption) -> Option<oneshot::Receiver<()>> {
        let (closed, is_closed) = oneshot::channel();
        // Sending fails if the attempt is just ending anyway. Then `closed` is dropped at once.
        self.stop.take()?.send(Stop { reason, closed }).ok();
        Some(is_closed)
    }
}

impl InFlight {
    /// Creates the set of in-flight attempts and the receiver of their reports.
    pub(super) fn new(
        caller: CronCaller,
        assigner: CommandAssigner,
        metrics: Metrics,
    ) -> (Self, mpsc::Receiver<PendingReport>) {
        let (reporter, reports) = Reporter::new(TOTAL_MAX);
        let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let max_by_files = files.saturating_sub(FILES_RESERVED) / FILES_PER_ATTEMPT;

        let in_flight = Self {
            caller,
            assigner,
            metrics,
            reporter,
            tasks: JoinSet::new(),
            runs: BTreeMap::new(),
            max: max_by_files.clamp(TOTAL_MIN, TOTAL_MAX as u64),
        };
        (in_flight, reports)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// The most attempts at once.
    pub(super) fn max(&self) -> u64 {
        self.max
    }

    /// Starts an attempt.
    pub(super) fn begin(&mut self, attempt: Attempt) {
        let run = attempt.call.run;
        let number = attempt.call.attempt;
        let caller = self.caller.clone();
        let assigner = self.assigner.clone();
        let reporter = self.reporter.clone();
        let metrics = self.metrics.clone();

        let (stop, stopped) = oneshot::channel();
        let performing = async move {
            let report = match &attempt.call.command {
                None => perform(&caller, &metrics, attempt, stopped).await,
                Some(command) => {
                    let assigned = tokio::select! {
                        biased;
                        assigned = assigner.assign(&attempt.call, command) => assigned,
                        _ = stopped => return,
                    };
                    let Err(reason) = assigned else { return };

                    metrics.cron_runs.get_or_create(&CronLabel { outcome: result_name(CronResult::Failed) }).inc();
                    tracing::info!(%run, attempt = number, reason, "could not start the command of a cron");
                    let grant = CronGrant { run, attempt: number };
                    Some(unsent_report(grant, caller.wall.now(), (CronResult::Failed, reason)))
                }
            };
            if let Some(report) = report {
                reporter.report(report).await;
            }
        };
        self.spawn(run, number, Some(stop), performing);
    }

    /// Adds a task. A later attempt of the same run replaces an earlier attempt.
    fn spawn(
        &mut self,
        run: RunId,
        attempt: u32,
        stop: Option<oneshot::Sender<Stop>>,
        work: impl Future<Output = ()> + Send + 'static,
    ) {
        let task = self.tasks.spawn(host::boxed(work));
        let running = RunningAttempt { attempt, task, stop };
        if let Some(earlier) = self.runs.insert(run, running) {
            earlier.task.abort();
        }
        self.update_metric();
    }

    /// Resolves when an attempt has ended; never if there is none.
    pub(super) async fn one_ended(&mut self) {
        let mut ended = self.tasks.join_next().await;
        if ended.is_none() {
            return std::future::pending().await;
        }

        while let Some(result) = ended {
            if let Err(error) = result
                && error.is_panic()
            {
                tracing::error!(%error, "an attempt of a cron run panicked");
            }
            ended = self.tasks.try_join_next();
        }

        self.runs.retain(|_, running| !running.task.is_finished());
        self.update_metric();
    }

    /// Compares the attempts with the state. Drops the attempts whose runs were replaced or continue elsewhere. Reports
    /// an attempt as lost if this pacemaker should be making it but is not, because it learned too late that the
    /// attempt was recorded. An attempt that is considered lost but is still running continues, because its result is
    /// better than none.
    pub(super) fn reconcile(&mut self, replica: &Replica, me: NodeId, now: Timestamp) {
        self.drop_ended(replica, me);

        let orphans = replica.read(|state| {
            reports::cron_runs_of(state, me)
                .filter(|run| !self.runs.contains_key(&run.id))
                .map(|run| (run.id, run.attempts))
                .collect::<Vec<_>>()
        });

        for (run, attempt) in orphans {
            tracing::info!(%run, attempt, "did not send a cron run: it was recorded too late");
            let report = unsent_report(CronGrant { run, attempt }, now, (CronResult::Lost, NOT_SENT.to_owned()));
            let reporter = self.reporter.clone();
            let reporting = async move { reporter.report(report).await };
            self.spawn(run, attempt, None, reporting);
        }
    }

    /// Drops the attempts whose runs were replaced or continue elsewhere. The returned receivers resolve once their
    /// connections are closed.
    pub(super) fn drop_ended(&mut self, replica: &Replica, me: NodeId) -> Vec<oneshot::Receiver<()>> {
        let attempts = self.runs.iter_mut();
        let ended = replica.read(|state| {
            attempts
                .filter_map(|(run, running)| {
                    let reason = end_reason(cron_run(state, *run), running.attempt, me)?;
                    Some((*run, reason, running))
                })
                .collect::<Vec<_>>()
        });

        let mut closing = Vec::new();
        for (run, reason, running) in ended {
            if let Some(closed) = running.stop(reason) {
                tracing::info!(%run, words = reason.message(), "dropping the request of a cron run");
                closing.push(closed);
            }
        }
        closing
    }

    /// Waits for the current attempts, and drops the attempts that take longer than [`STOP_TIMEOUT`].
    pub(super) async fn end(mut self) {
        if self.all_ended().await {
            return;
        }

        tracing::warn!(count = self.runs.len(), "could not finish the requests of crons in time: dropping them");
        for running in self.runs.values_mut() {
            running.stop(Interruption::Shutdown);
        }

        if !self.all_ended().await {
            tracing::warn!("could not report the results of cron runs in time");
        }
    }

    async fn all_ended(&mut self) -> bool {
        let ending = async { while self.tasks.join_next().await.is_some() {} };
        tokio::time::timeout(STOP_TIMEOUT, ending).await.is_ok()
    }

    fn update_metric(&self) {
        let count = i64::try_from(self.runs.len()).unwrap_or(i64::MAX);
        self.metrics.crons_in_flight.set(count);
    }
}

/// Why a current attempt must be dropped, according to the state of its run.
fn end_reason(run: Option<&CronRun>, attempt: u32, me: NodeId) -> Option<Interruption> {
    let run = run.filter(|run| run.attempts == attempt && (run.runner == Some(me) || run.command.is_some()));
    match run.map(|run| run.phase) {
        None => Some(Interruption::Superseded),
        Some(RunPhase::Replaced) => Some(Interruption::Replaced),
        Some(RunPhase::Aborted) => Some(Interruption::Aborted),
        Some(_) => None,
    }
}

/// The name of a result in the metrics.
fn label_of(ended: &AttemptResult) -> CronLabel {
    let outcome = match ended.stopped {
        Some(Interruption::Replaced) => "replaced",
        Some(Interruption::Aborted) => "aborted",
        Some(Interruption::Superseded | Interruption::Shutdown) | None => result_name(ended.result),
    };
    CronLabel { outcome }
}

pub(super) fn result_name(result: CronResult) -> &'static str {
    match result {
        CronResult::Succeeded => "succeeded",
        CronResult::Failed => "failed",
        CronResult::TimedOut => "timed_out",
        CronResult::Lost => "lost",
    }
}

/// The report of an attempt that never reached an instance or a node.
fn unsent_report(CronGrant { run, attempt }: CronGrant, ended: Timestamp, (result, words): Verdict) -> CronReport {
    CronReport { run, attempt, instance: None, status: None, ended, duration: Span(0), result, words }
}

/// Makes an attempt, and returns its report; none if the state already says how it ended.
async fn perform(
    caller: &CronCaller,
    metrics: &Metrics,
    attempt: Attempt,
    stop: oneshot::Receiver<Stop>,
) -> Option<CronReport> {
    let started = Instant::now();
    let call = attempt.call.clone();
    let ended = caller.run_attempt(attempt, stop).await;
    let duration = caller.wall.span_in(started.elapsed());

    let label = label_of(&ended);
    let outcome = label.outcome;
    metrics.cron_runs.get_or_create(&label).inc();
    if matches!(ended.stopped, Some(Interruption::Replaced | Interruption::Aborted | Interruption::Superseded)) {
        return None;
    }

    // Successes interest the owners of the application, not the administrators of the cluster.
    match ended.result {
        CronResult::Succeeded => tracing::debug!(
            run = %call.run, attempt = call.attempt, application = %call.application,
            cron = %call.cron, words = ended.message, "a cron run succeeded"
        ),
        CronResult::Failed | CronResult::TimedOut | CronResult::Lost => tracing::info!(
            run = %call.run, attempt = call.attempt, application = %call.application,
            cron = %call.cron, scheduled = %call.scheduled,
            instance = ended.instance.map(|instance| instance.0), status = ended.status,
            duration_ms = duration.0, outcome, words = ended.message, "a cron run failed"
        ),
    }

    Some(CronReport {
        run: call.run,
        attempt: call.attempt,
        instance: ended.instance,
        status: ended.status,
        ended: caller.wall.now(),
        duration,
        result: ended.result,
        words: ended.message,
    })
}
