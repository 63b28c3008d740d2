//! Crons: records what is due, sends the requests, and starts the commands.
//!
//! ```text
//! state, wall clock ──► CronPlanner ──► DecideCrons ──► the log ──► apply ──► granted runs
//!                                    (only in this term)                        │
//!     the log ◄── ReportCronRuns ◄── what came of it ◄── attempt ◄──────────────┘
//!                 (whoever leads)                        (while it has the permission)
//! ```
//! Every pacemaker runs this loop. While it leads, it asks `pacemaker_views` what is due, records that in its own term,
//! and makes an attempt for each run that the record grants. Attempts continue after the pacemaker has lost the
//! leadership. If the state says that a run has ended in another way, its attempt is dropped. A command is
//! [`assigned`] to a node instead, and whichever pacemaker leads when it ends records the result.
//!
//! This module never decides what is due, never sends anything before it is recorded, and never sends anything for
//! another pacemaker's record.
//!
//! Crons are not a [`Duty`](super::runner::Duty), whose tasks may be repeated and end with the leadership: a cron must
//! not run twice, so each run is recorded before it starts, and continues under the next leader.

mod assigned;
mod attempt;
mod choice;
mod exchange;
mod in_flight;
mod permission;
mod redirect;
mod reports;
mod request;
mod stopwatch;
mod verdict;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::id::NodeId;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::command::{AbandonCronRuns, Command, DecideCrons, Outcome};
use pacemaker_core::records::crons::decision::{CronDecision, CronGrant};
use pacemaker_raft::peer::Member;
use pacemaker_raft::{Proposer, Replica, Status};
use pacemaker_views::crons::calls::{self, cron_call};
use pacemaker_views::crons::planner::CronPlanner;
use pacemaker_views::crons::views::{cron_run, cron_runners};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::crons::assigned::CommandAssigner;
use super::crons::attempt::{Attempt, CronCaller};
use super::crons::choice::Balancer;
use super::crons::in_flight::{InFlight, result_name};
use super::crons::permission::Permission;
use super::crons::stopwatch::Stopwatch;
use crate::context::ClusterContext;
use crate::crash_point::{Crash, CrashPoint};
use crate::leader::Leader;
use crate::monitoring::metrics::{CronLabel, Metrics};
use crate::nodes::one_off::OneOffs;
use crate::storage::blobs::CronLogs;
use crate::wall_clock::WallClock;

/// How long nothing starts after the beginning of a minute, so that a cron at 00:00 does not see yesterday's date:
/// slots are minutes. `time(2)`, and most languages with it, lags behind by up to one tick of the kernel, which is 10
/// ms at 100 Hz. The clocks of machines with NTP also differ by some milliseconds.
const AFTER_MINUTE: Duration = Duration::from_millis(20);
const MINUTE_MS: u64 = 60_000;
/// The longest time between two passes, after which a change of the wall clock is noticed.
const TICK_INTERVAL: Duration = Duration::from_millis(500);
/// The shortest time between two searches for ended commands, each of which copies the reports of their nodes.
const COMMANDS_INTERVAL: Duration = Duration::from_millis(200);
/// The pause after each pass. If many crons are due at once, they start over several passes, so that the API and the
/// applications can run in between.
const PASS_DELAY: Duration = Duration::from_millis(20);
/// A pacemaker that has been silent for this long will not report its runs.
const GONE_AFTER: Duration = Duration::from_secs(30);
/// The longest wait for the connection of a replaced run to close. That normally takes a moment.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after a failed proposal, and before earlier runs are abandoned again.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The dependencies of the cron loop.
#[derive(Debug)]
pub(crate) struct CronParts {
    pub(crate) proposer: Proposer,
    pub(crate) replica: Arc<Replica>,
    pub(crate) metrics: Metrics,
    pub(crate) wall: WallClock,
    pub(crate) logs: CronLogs,
    pub(crate) context: ClusterContext,
    pub(crate) one_offs: OneOffs,
    pub(crate) leader: Leader,
    pub(crate) crash: Crash,
    /// Identifies this start of the process; random.
    pub(crate) incarnation: String,
}

/// Runs until `shutdown`, and then until the current requests have ended, for some seconds at most. `sent` is dropped
/// when nothing more will be sent: until then, this pacemaker must stay the leader.
pub(crate) async fn run(parts: CronParts, shutdown: CancellationToken, sent: DropGuard) {
    let caller = CronCaller {
        wall: parts.wall,
        balancer: Balancer::default(),
        logs: parts.logs.clone(),
        context: parts.context.clone(),
        one_offs: parts.one_offs.clone(),
        crash: parts.crash,
    };
    let assigner = CommandAssigner {
        proposer: parts.proposer.clone(),
        leader: parts.leader.clone(),
        one_offs: parts.one_offs.clone(),
    };
    let (in_flight, reports) = InFlight::new(caller, assigner.clone(), parts.metrics.clone());
    let reporting = reports::submit(parts.proposer.clone(), reports);
    let mut crons = CronLoop {
        me: NodeId(parts.proposer.local_id()),
        parts,
        planner: CronPlanner::default(),
        leading: None,
        in_flight,
        assigner,
        commands_due: Instant::now(),
        unsent: Arc::new(sent),
    };

    let working = async move {
        if shutdown.run_until_cancelled(crons.abandon_interrupted_runs()).await.is_some() {
            crons.work(&shutdown).await;
        }
        drop(crons.unsent);
        crons.in_flight.end().await;
    };

    tokio::select! {
        () = working => {}
        () = reporting => {}
    }
}

#[derive(Debug)]
struct CronLoop {
    parts: CronParts,
    me: NodeId,
    planner: CronPlanner,
    /// Set while this pacemaker leads and has caught up, with the time since when.
    leading: Option<(Status, Instant)>,
    in_flight: InFlight,
    assigner: CommandAssigner,
    /// When to look for ended commands again.
    commands_due: Instant,
    /// Each recorded request has a clone until it is sent.
    unsent: Arc<DropGuard>,
}

impl CronLoop {
    /// Abandons what this pacemaker was running before its process ended, because no other pacemaker can know the
    /// results.
    async fn abandon_interrupted_runs(&self) {
        self.parts.replica.until_adopted().await;

        let proposer = &self.parts.proposer;
        loop {
            let key = format!("crons-abandoned-{}-{}", self.me, self.parts.incarnation);
            let command = Command::AbandonCronRuns(AbandonCronRuns { runner: self.me }).with_key(key);

            if proposer.barrier().await.is_ok() {
                match proposer.propose(command).await {
                    Ok(Ok(_)) => return,
                    Ok(Err(rejection)) => {
                        tracing::warn!(%rejection, "could not abandon earlier cron runs");
                    }
                    Err(error) => {
                        tracing::debug!(%error, "could not abandon earlier cron runs yet: trying again");
                    }
                }
            }
            host::delay(RETRY_DELAY).await;
        }
    }

    async fn work(&mut self, shutdown: &CancellationToken) {
        let mut changes = self.parts.replica.cron_changes();
        let mut deadline = Instant::now();
        loop {
            let status = self.parts.proposer.status();
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                () = self.parts.proposer.leadership_changed(status) => {}
                () = self.in_flight.one_ended() => continue,
                changed = changes.changed(), if status.is_leader || !self.in_flight.is_empty() => {
                    if changed.is_err() {
                        return;
                    }
                }
                () = tokio::time::sleep_until(deadline) => {}
            }

            changes.mark_unchanged();
            let now = self.parts.wall.now();
            self.in_flight.reconcile(&self.parts.replica, self.me, now);
            self.track_leadership().await;
            deadline = self.tick().await;
            host::delay(PASS_DELAY).await;
        }
    }

    /// Notices when this pacemaker's leadership begins or ends.
    async fn track_leadership(&mut self) {
        let status = self.parts.proposer.status();
        if self.leading.is_some_and(|(led_status, _)| led_status == status) {
            return;
        }

        self.leading = None;
        if !status.is_leader {
            return;
        }

        match self.parts.proposer.barrier_as_leader().await {
            Ok(()) => {
                self.planner = CronPlanner::default();
                self.planner.limit(self.in_flight.max());
                self.leading = Some((status, Instant::now()));
            }
            Err(error) => tracing::debug!(%error, "could not catch up as the new leader yet"),
        }
    }

    /// Runs one pass, and returns the latest time for the next pass.
    async fn tick(&mut self) -> Instant {
        let latest = host::next_aligned_tick(TICK_INTERVAL);
        let Some((status, since)) = self.leading else {
            // A leader that has not caught up yet will do so soon.
            let is_leader = self.parts.proposer.status().is_leader;
            return if is_leader { Instant::now() + RETRY_DELAY } else { latest };
        };

        // A leader that is cut off could record nothing.
        if !self.parts.proposer.has_quorum() {
            return latest;
        }

        self.record_ended_commands(status.term).await;

        let clock = self.parts.wall;
        let wall = clock.now();
        if wall.0 % MINUTE_MS < clock.span_in(AFTER_MINUTE).0 {
            return Instant::now() + AFTER_MINUTE;
        }

        let dead_nodes = self.dead_runners(since);
        let plan = |state: &State| self.planner.plan(state, wall, self.me, &dead_nodes);
        let decisions = self.parts.replica.read(plan);
        if decisions.is_empty() {
            return match self.planner.next_deadline() {
                Some(next) => (Instant::now() + clock.until(next)).min(latest),
                None => latest,
            };
        }

        self.parts.crash.at(CrashPoint::BeforeCronRecord);
        match self.decide(status.term, wall, decisions).await {
            Ok(()) => Instant::now(),
            Err(()) => Instant::now() + RETRY_DELAY,
        }
    }

    async fn record_ended_commands(&mut self, term: u64) {
        if Instant::now() < self.commands_due {
            return;
        }
        self.commands_due = Instant::now() + COMMANDS_INTERVAL;

        for report in self.assigner.record_ends(term, self.parts.wall.now()).await {
            let outcome = result_name(report.result);
            self.parts.metrics.cron_runs.get_or_create(&CronLabel { outcome }).inc();
            tracing::debug!(run = %report.run, attempt = report.attempt, outcome, "the command of a cron has ended");
        }
    }

    /// Records decisions, and starts the attempts that the record grants: only the attempt that each decision asks for,
    /// and no later attempt.
    async fn decide(&mut self, term: u64, wall: Timestamp, decisions: Vec<CronDecision>) -> Result<(), ()> {
        let recorded = Stopwatch::start(self.parts.wall, wall);
        let unfired = count_unfired(&decisions);
        let command = Command::DecideCrons(DecideCrons { runner: self.me, at: wall, decisions });

        match self.parts.proposer.propose_as_leader(term, command).await {
            Ok(Ok(Outcome::CronsDecided { grants })) => {
                self.count_in_metrics(unfired);
                self.close_ended().await;
                for grant in grants.into_iter().flatten() {
                    self.begin(grant, term, recorded);
                }
                Ok(())
            }
            Ok(Ok(outcome)) => {
                tracing::warn!(?outcome, "a decision about crons had an unexpected outcome");
                Err(())
            }
            Ok(Err(rejection)) => {
                tracing::warn!(%rejection, "a decision about crons was refused");
                Err(())
            }
            Err(error) => {
                tracing::warn!(%error, "could not propose a decision about crons");
                Err(())
            }
        }
    }

    /// Waits until the connections of replaced runs are closed: their successors start after that.
    async fn close_ended(&mut self) {
        let connections = self.in_flight.drop_ended(&self.parts.replica, self.me);
        let closing = async {
            for closed in connections {
                // The sender sends nothing, and only drops its end, so an error is the expected result.
                closed.await.unwrap_or_default();
            }
        };
        if tokio::time::timeout(CLOSE_TIMEOUT, closing).await.is_err() {
            tracing::warn!("could not close the request of a replaced cron run in time");
        }
    }

    /// Starts an attempt that a record of this leader has granted.
    fn begin(&mut self, grant: CronGrant, term: u64, recorded: Stopwatch) {
        let me = self.me;
        let granted = self.parts.replica.read(|state| {
            let call = cron_call(state, grant, me)?;
            let targets = calls::cron_targets(state, call.application, &call.cron);
            Some((call, targets, cron_run(state, grant.run)?.is_manual))
        });
        let Some((call, targets, is_manual)) = granted else {
            // This leader may have learned about its record long after other leaders have taken over.
            tracing::debug!(?grant, "dropped a cron run that has ended or continues elsewhere");
            return;
        };

        tracing::debug!(
            run = %grant.run, application = %call.application, cron = %call.cron, attempt = call.attempt,
            scheduled = %call.scheduled, "running a cron"
        );
        let is_first = !is_manual && call.attempt == 1;
        let due = is_first.then_some(call.scheduled);

        let permission = Permission {
            proposer: self.parts.proposer.clone(),
            replica: Arc::clone(&self.parts.replica),
            grant,
            term,
            recorded,
        };

        let wall = self.parts.wall;
        let metrics = self.parts.metrics.clone();
        let unsent = Arc::clone(&self.unsent);
        let may_send = async move {
            let may_send = permission.is_granted().await;
            if may_send && let Some(due) = due {
                let lateness = wall.real_duration(wall.now().since(due));
                metrics.cron_lateness_seconds.observe(lateness.as_secs_f64());
            }
            drop(unsent);
            may_send
        };

        self.in_flight.begin(Attempt { call, targets, recorded, may_send: Box::pin(may_send) });
    }

    /// Adds the slots that did not run to the metrics. The other slots are counted when their runs end.
    fn count_in_metrics(&self, unfired: [(&'static str, u64); 2]) {
        for (outcome, count) in unfired {
            self.parts.metrics.cron_runs.get_or_create(&CronLabel { outcome }).inc_by(count);
        }
    }

    /// The pacemakers that will not report their runs, as far as the leader can tell.
    fn dead_runners(&self, leading_since: Instant) -> BTreeSet<NodeId> {
        let mut runners: BTreeSet<NodeId> =
            self.parts.replica.read(|state| cron_runners(state).filter(|runner| *runner != self.me).collect());
        if !runners.is_empty() {
            let group = self.parts.proposer.group();
            let led_for = leading_since.elapsed();
            runners.retain(|runner| silence_of(*runner, &group.members, led_for) > GONE_AFTER);
        }
        runners
    }
}

/// How long a pacemaker has been silent. If it is not in the group, this is the time for which this leader has led.
fn silence_of(runner: NodeId, members: &[Member], led_for: Duration) -> Duration {
    members.iter().find(|member| member.number == runner.0).and_then(|member| member.heard).unwrap_or(led_for)
}

/// The numbers of skipped and of missed slots.
fn count_unfired(decisions: &[CronDecision]) -> [(&'static str, u64); 2] {
    let mut skipped: u64 = 0;
    let mut missed: u64 = 0;

    for decision in decisions {
        match decision {
            CronDecision::Skip { .. } => skipped += 1,
            CronDecision::Miss { count, had_no_room: true, .. } => skipped += count,
            CronDecision::Miss { count, had_no_room: false, .. } => missed += count,
            CronDecision::Fire { .. }
            | CronDecision::Claim { .. }
            | CronDecision::Lose { .. }
            | CronDecision::Rewind { .. }
            | CronDecision::Wait { .. } => {}
        }
    }

    [("skipped", skipped), ("missed", missed)]
}

#[cfg(test)]
mod tests;
