//! The leader's loop: receive reports, plan, propose.
//!
//! ```text
//! reports ──► NodeReports ──plan(state, reports, now)──► Act ──► the log ──► apply ──► (again)
//! ```
//! Owns the [`NodeReports`]. It plans when a report says something new, when an applied command has changed the state,
//! when the planner's deadline passes, and every [`TICK_INTERVAL`]. Several reasons at once cause one pass. While
//! another pacemaker leads, it only waits.
//!
//! It changes the state only by proposing commands, and does not trust its own plan.

mod probe;
mod reach_checks;
mod reports;
mod witnesses;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::assignment::Report;
use common::id::NodeId;
use common::time::{Span, Timestamp};
use pacemaker_client::Connections;
use pacemaker_core::Planner;
use pacemaker_core::command::{Act, Command, Outcome};
use pacemaker_core::node_reports::NodeReports;
use pacemaker_raft::peer::{PeerResponse, Request};
use pacemaker_raft::{Proposer, Replica, Status};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::leader::probe::Prober;
use crate::leader::reach_checks::ReachChecker;
use crate::leader::reports::LatestReports;
use crate::leader::witnesses::{ReceivedReports, Witnesses};
use crate::monitoring::metrics::{Metrics, NodeReportLabel};

/// The longest time between two passes of a leader, and so how precisely it notices silent nodes.
const TICK_INTERVAL: Duration = Duration::from_millis(500);
/// The time between two counts of what is out of date, which read every application.
const OUTDATED_INTERVAL: Duration = Duration::from_secs(15);
/// The most reports that wait for the loop: two roles of a thousand nodes. Beyond that, their senders wait.
const INBOX_LENGTH: usize = 2_048;
/// The most reports to take before the next pass, so that a flood of them does not delay it.
const BATCH_MAX: usize = 256;
/// How many passes in a row the plan's own effects may cause. A plan that never settles is a bug in the planner.
/// Beyond this, it costs one pass per [`TICK_INTERVAL`], not a whole core.
const STREAK_MAX: u32 = 200;

/// After this many passes in a row that found nothing to do, the loop pauses before it looks at the next change.
/// Otherwise, constant writes that need no planning would make this loop use as much CPU time as the writes do.
const IDLE_MAX: u32 = 16;
/// How long that pause is, counted from the last pass.
const IDLE_DELAY: Duration = Duration::from_millis(5);

/// How long a report may look for a leader; the next report comes soon.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the reports may take, while a person waits.
const NODE_REPORTS_TIMEOUT: Duration = Duration::from_secs(2);

/// A cloneable handle to the leader's loop, which runs here or on the pacemaker that leads.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    proposer: Proposer,
    inbox: mpsc::Sender<Message>,
    received: Arc<ReceivedReports>,
}

/// Why a report was not received, or the reports could not be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ReportError {
    /// The loop has ended: the role is stopping.
    #[error("the leader's loop has ended")]
    Gone,
    /// No leader answers.
    #[error("no pacemaker leads the cluster; try again")]
    NoLeader,
}

#[derive(Debug)]
enum Message {
    Report(Box<Report>),
    NodeReports(oneshot::Sender<NodeReports>),
}

impl Leader {
    /// Delivers a node's report to the leader.
    pub(crate) async fn report(&self, report: Report) -> Result<(), ReportError> {
        if self.proposer.status().is_leader {
            return self.report_locally(report).await;
        }
        self.received.record(report.node);
        let request = Request::Report(Box::new(report));
        match self.call_leader(&request, REPORT_TIMEOUT).await? {
            PeerResponse::Done => Ok(()),
            _ => Err(ReportError::NoLeader),
        }
    }

    /// Delivers a node's report to the loop here. It accepts reports only while a majority answers this leader.
    pub(crate) async fn report_locally(&self, report: Report) -> Result<(), ReportError> {
        if !self.proposer.has_quorum() {
            return Err(ReportError::NoLeader);
        }
        let message = Message::Report(Box::new(report));
        self.inbox.send(message).await.map_err(|_| ReportError::Gone)
    }

    /// The time since each node last sent a report to this follower.
    pub(crate) fn report_ages(&self) -> BTreeMap<NodeId, Span> {
        self.received.ages()
    }

    /// A copy of the leader's sightings.
    pub(crate) async fn node_reports(&self) -> Result<NodeReports, ReportError> {
        if self.proposer.status().is_leader {
            return self.local_reports().await;
        }
        match self.call_leader(&Request::Sightings, NODE_REPORTS_TIMEOUT).await? {
            PeerResponse::Sightings(reports) => Ok(*reports),
            _ => Err(ReportError::NoLeader),
        }
    }

    /// A copy of the reports here. Fails unless this pacemaker leads.
    pub(crate) async fn local_reports(&self) -> Result<NodeReports, ReportError> {
        if !self.proposer.status().is_leader {
            return Err(ReportError::NoLeader);
        }
        let (reply, answer) = oneshot::channel();
        self.inbox.send(Message::NodeReports(reply)).await.map_err(|_| ReportError::Gone)?;
        answer.await.map_err(|_| ReportError::Gone)
    }

    /// Asks the leader until one answers or patience runs out. Repeating a request does no harm.
    async fn call_leader(&self, request: &Request, timeout: Duration) -> Result<PeerResponse, ReportError> {
        let deadline = std::time::Instant::now() + timeout;
        loop {
            let status = self.proposer.status();
            if let Some(leader) = status.leader.filter(|_| !status.is_leader) {
                match self.proposer.call(leader, request, deadline).await {
                    Ok(PeerResponse::NotLeader(_)) => {}
                    Ok(answer) => return Ok(answer),
                    Err(error) => tracing::debug!(%error, "the leader did not answer"),
                }
            }
            self.proposer.wait_for_leader(deadline).await.map_err(|_| ReportError::NoLeader)?;
        }
    }
}

/// The leader's loop.
#[derive(Debug)]
pub(crate) struct LeaderLoop {
    proposer: Proposer,
    replica: Arc<Replica>,
    metrics: Metrics,
    inbox: mpsc::Receiver<Message>,
    reports: LatestReports,
    planner: Planner,
    /// Set while this pacemaker leads and has caught up.
    leadership: Option<Status>,
    streak: u32,
    /// Passes in a row that found nothing to do.
    idle: u32,
    /// True if the last plan could not be proposed.
    is_refused: bool,
    prober: Prober,
    reach_checker: ReachChecker,
    witnesses: Witnesses,
}

impl LeaderLoop {
    /// Creates the loop and its handle.
    pub(crate) fn new(
        proposer: &Proposer,
        replica: &Arc<Replica>,
        metrics: &Metrics,
        nodes: &Connections,
    ) -> (Leader, Self) {
        let (sender, inbox) = mpsc::channel(INBOX_LENGTH);
        let leader = Leader { proposer: proposer.clone(), inbox: sender, received: Arc::default() };
        let leader_loop = Self {
            witnesses: Witnesses::new(proposer.clone()),
            proposer: proposer.clone(),
            replica: Arc::clone(replica),
            metrics: metrics.clone(),
            inbox,
            reports: LatestReports::default(),
            planner: Planner::default(),
            leadership: None,
            streak: 0,
            idle: 0,
            is_refused: false,
            prober: Prober::new(nodes.clone()),
            reach_checker: ReachChecker::new(nodes.clone()),
        };
        (leader, leader_loop)
    }

    /// Runs until `shutdown`.
    pub(crate) async fn run(mut self, shutdown: CancellationToken) {
        let mut changes = self.replica.changes();
        let mut interval = host::aligned_ticker(TICK_INTERVAL);
        let mut observe_timer = host::aligned_ticker(TICK_INTERVAL);
        let mut probe_timer = host::aligned_ticker(probe::CHECK_INTERVAL);
        let mut reach_timer = host::aligned_ticker(reach_checks::INTERVAL);
        let mut outdated_timer = host::aligned_ticker(OUTDATED_INTERVAL);
        let mut deadline = None;
        let mut last_pass = Instant::now();
        loop {
            let status = self.proposer.status();
            let resume_at = (self.idle >= IDLE_MAX).then_some(last_pass + IDLE_DELAY);
            let changed = async {
                if let Some(until) = resume_at {
                    tokio::time::sleep_until(until).await;
                }
                changes.changed().await
            };
            let at = deadline.unwrap_or_else(|| Instant::now() + TICK_INTERVAL);
            let is_due = tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                () = self.proposer.leadership_changed(status) => {
                    self.observe();
                    true
                }
                message = self.inbox.recv() => match message {
                    Some(message) => self.receive(message),
                    None => return,
                },
                node = self.prober.next_response() => self.record_contacts([(node, Span(0))].into()),
                reports = self.witnesses.next_response() => self.record_contacts(reports),
                _ = probe_timer.tick(), if self.leadership.is_some() => {
                    let now = self.replica.now();
                    if self.prober.probe_silent(&self.replica, &self.reports.reports, now) {
                        self.witnesses.query();
                    }
                    false
                }
                _ = reach_timer.tick(), if self.leadership.is_some() => {
                    self.reach_checker.request_checks(&self.replica, &self.reports.reports);
                    false
                }
                _ = outdated_timer.tick() => self.count_outdated(),
                // This comes before the changes, which never end under load.
                _ = observe_timer.tick() => {
                    self.observe();
                    false
                }
                changed = changed, if status.is_leader && self.streak < STREAK_MAX => {
                    changed.is_ok()
                }
                _ = interval.tick() => {
                    self.streak = 0;
                    self.idle = 0;
                    true
                }
                () = tokio::time::sleep_until(at), if deadline.is_some() => true,
            };
            if is_due {
                changes.mark_unchanged();
                self.lead().await;
                deadline = self.tick().await;
                last_pass = Instant::now();
            }
        }
    }

    /// Records signs of life other than reports, each with its age. Returns false, because no pass is due.
    fn record_contacts(&mut self, ages: BTreeMap<NodeId, Span>) -> bool {
        let now = self.replica.now();
        for (node, age) in ages {
            let known = self.reports.reports.probes.entry(node).or_default();
            *known = Timestamp(now.0.saturating_sub(age.0)).max(*known);
        }
        false
    }

    /// Takes a message and those that wait behind it. Returns true if a pass is due.
    fn receive(&mut self, first: Message) -> bool {
        let mut is_due = false;
        let mut next = Some(first);
        let mut count = 0;
        while let Some(message) = next {
            match message {
                Message::Report(report) => {
                    is_due |= self.reports.record(*report, self.replica.now());
                }
                Message::NodeReports(reply) => {
                    let reports = NodeReports { now: self.replica.now(), ..self.reports.reports.clone() };
                    if reply.send(reports).is_err() {
                        tracing::debug!("dropped a copy of the reports: the request was cancelled");
                    }
                }
            }
            count += 1;
            next = if count < BATCH_MAX { self.inbox.try_recv().ok() } else { None };
        }
        is_due
    }

    /// Notices when this pacemaker starts or stops leading.
    async fn lead(&mut self) {
        let status = self.proposer.status();
        if self.leadership == Some(status) {
            return;
        }
        self.leadership = None;
        self.prober.stop();
        self.reach_checker.stop();
        if !status.is_leader {
            return;
        }
        // A plan must take into account everything that earlier leaders have done.
        match self.proposer.barrier_as_leader().await {
            Ok(()) => {
                tracing::info!(term = status.term, "leading the cluster");
                self.reports.begin_term(self.replica.now());
                self.planner = Planner::default();
                self.leadership = Some(status);
            }
            Err(error) => tracing::debug!(%error, "not leading yet"),
        }
    }

    /// Makes one pass. Returns when the next one is due even if nothing happens.
    async fn tick(&mut self) -> Option<Instant> {
        let term = self.leadership?.term;
        self.metrics.ticks.inc();
        let now = self.replica.now();
        self.reports.begin_pass(now);
        let computed_at = self.replica.applied();
        let reports = &mut self.reports.reports;
        self.replica.read(|state| reports.remember_unreachable(state, now));
        let reports = &self.reports.reports;
        let reported = std::mem::take(&mut self.reports.reported);
        let planner = &mut self.planner;
        let actions = self.replica.read(|state| planner.plan_after(state, reports, &reported, now));
        if actions.is_empty() {
            self.streak = 0;
            self.idle = self.idle.saturating_add(1);
            let next = self.planner.next_deadline(now)?;
            return Some(Instant::now() + next.since(now).duration());
        }
        self.streak += 1;
        self.idle = 0;
        if self.streak == STREAK_MAX {
            tracing::error!("the plan never settles: planning less often");
        }
        let count = actions.len();
        self.metrics.actions.inc_by(u64::try_from(count).unwrap_or(u64::MAX));
        let command = Command::Act(Act { computed_at, actions });
        match self.proposer.propose_as_leader(term, command).await {
            Ok(Ok(Outcome::Acted { rejected })) => {
                for (position, rejection) in rejected {
                    tracing::debug!(position, %rejection, "an action of the plan was stale");
                }
            }
            Ok(Ok(outcome)) => tracing::warn!(?outcome, "a plan had an unexpected outcome"),
            Ok(Err(rejection)) => tracing::warn!(%rejection, "a plan was rejected"),
            Err(error) => {
                // Logged only once, because without a majority this happens every half second.
                if !std::mem::replace(&mut self.is_refused, true) {
                    tracing::warn!(%error, "could not propose a plan");
                }
                return None;
            }
        }
        self.is_refused = false;
        None
    }

    /// Sets the metric of what is out of date. Returns false, because no pass is due.
    fn count_outdated(&self) -> bool {
        let (reports, now) = (&self.reports.reports, self.replica.now());
        let count = match self.leadership {
            Some(_) => self.replica.read(|state| state.outdated(reports, now).len()),
            None => 0,
        };
        self.metrics.outdated.set(i64::try_from(count).unwrap_or(i64::MAX));
        false
    }

    fn observe(&self) {
        let status = self.proposer.status();
        self.metrics.is_leader.set(i64::from(status.is_leader));
        self.metrics.term.set(i64::try_from(status.term).unwrap_or(i64::MAX));
        self.metrics.applied.set(i64::try_from(self.replica.applied().0).unwrap_or(i64::MAX));
        let now = self.replica.now();
        let age = |role, node: NodeId, at: Timestamp| {
            self.metrics
                .node_report_age_ms
                .get_or_create(&NodeReportLabel { node: node.0, role })
                .set(i64::try_from(now.since(at).0).unwrap_or(i64::MAX));
        };
        for (node, report) in &self.reports.reports.hearts {
            age("heart", *node, report.at);
        }
        for (node, report) in &self.reports.reports.routers {
            age("router", *node, report.at);
        }
    }
}
