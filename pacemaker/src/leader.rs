//! The leader's loop: receive reports, plan, propose.
//!
//! ```text
//! reports ──► NodeReports ──plan(state, reports, now)──► Act ──► the log ──► apply ──► (again)
//! ```
//!
//! [`LeaderLoop`] owns the [`NodeReports`], and the rest of the pacemaker talks to it through the [`Leader`] handle. To
//! read how the loop works, start at [`LeaderLoop::run`].
//!
//! One round of planning and proposing is a *pass*. The loop makes a pass when a report says something new, when an
//! applied command has changed the state, when the planner's deadline passes, and every [`TICK_INTERVAL`]. Several
//! reasons at once cause only one pass. While another pacemaker leads, the loop only waits.
//!
//! The loop changes the state only by proposing commands, and does not trust its own plan: an action that has become
//! stale is rejected when it is applied.

mod link_checks;
mod probe;
mod reach_checks;
mod reports;
mod witnesses;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::assignment::{HeartReport, REPORT_INTERVAL, Report};
use common::id::NodeId;
use common::time::{Span, Timestamp};
use pacemaker_client::Connections;
use pacemaker_core::command::{Act, Command, Outcome};
use pacemaker_core::node_reports::NodeReports;
use pacemaker_raft::peer::{PeerResponse, Request};
use pacemaker_raft::{Proposer, Replica, Status};
use pacemaker_views::cluster::conditions::NodeConditions;
use pacemaker_views::cluster::outdated;
use pacemaker_views::plan::Planner;
use pacemaker_views::plan_builder::reachability;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::leader::link_checks::LinkChecker;
use crate::leader::probe::Prober;
use crate::leader::reach_checks::ReachChecker;
use crate::leader::reports::LatestReports;
use crate::leader::witnesses::{ReceivedReports, Witnesses};
use crate::monitoring::metrics::{Metrics, NodeReportLabel};

/// The longest time between two passes of a leader, which is also how precisely it notices silent nodes.
const TICK_INTERVAL: Duration = Duration::from_millis(500);
/// The time between two counts of outdated items. The interval is long, because each count reads every application.
const OUTDATED_INTERVAL: Duration = Duration::from_secs(15);
/// The most reports that wait for the loop: two roles of a thousand nodes. Beyond that, their senders wait.
const INBOX_LENGTH: usize = 2_048;
/// The most reports to take before the next pass, so that a flood of reports does not delay the pass.
const BATCH_MAX: usize = 256;
/// How many passes in a row the plan's own effects may cause. A plan that never settles is a bug in the planner.
/// Beyond this limit, such a bug costs one pass per [`TICK_INTERVAL`], not a whole core.
const STREAK_MAX: u32 = 200;

/// After this many passes in a row that found nothing to do, the loop pauses before it looks at the next change.
/// Otherwise, constant writes that need no planning would make this loop use as much CPU time as the writes do.
const IDLE_MAX: u32 = 16;
/// How long the loop pauses after [`IDLE_MAX`] idle passes, counted from the last pass.
const IDLE_DELAY: Duration = Duration::from_millis(5);

/// How long a follower tries to deliver a report to the leader. It is short, because the next report comes soon.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a follower tries to get the reports from the leader. It is short, because a person is waiting.
const NODE_REPORTS_TIMEOUT: Duration = Duration::from_secs(2);

/// A heart whose last report is older than this has missed three, and may be dead.
const FRESH_FOR: Span = Span(3 * REPORT_INTERVAL.0);

/// A cloneable handle to the leader's loop, which runs here or on the pacemaker that leads.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    proposer: Proposer,
    inbox: mpsc::Sender<Message>,
    /// When each node last reported to this pacemaker as a follower. The leader asks for this if most nodes are silent.
    received: Arc<ReceivedReports>,
    conditions: SharedConditions,
    /// The last report of each heart that this pacemaker has taken as the leader. The next may have only its changes.
    last_hearts: Arc<Mutex<BTreeMap<NodeId, HeartReport>>>,
}

/// The conditions of nodes, which the loop replaces every second. They are empty on a follower.
type SharedConditions = Arc<Mutex<Arc<NodeConditions>>>;

/// The leader's response to a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReportReceipt {
    Received,
    /// The node's router should tell load balancers to leave it out.
    RouterCutOff,
    /// The report was not taken, because it has only the changes since a report that the leader lacks.
    WholeNeeded,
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

/// A message from a [`Leader`] handle to the loop.
#[derive(Debug)]
enum Message {
    /// A node's new report.
    Report(Box<Report>),
    /// A request for a copy of all reports.
    NodeReports(oneshot::Sender<NodeReports>),
    /// A request for a copy of one heart's report, if it is fresh.
    FreshReport(NodeId, oneshot::Sender<Option<HeartReport>>),
}

impl Leader {
    /// Delivers a node's report to the leader.
    pub(crate) async fn report(&self, report: Report) -> Result<ReportReceipt, ReportError> {
        if self.proposer.status().is_leader {
            return self.report_locally(report).await;
        }

        self.received.record(report.node);
        let request = Request::Report(Box::new(report));
        match self.call_leader(&request, REPORT_TIMEOUT).await? {
            PeerResponse::Done => Ok(ReportReceipt::Received),
            PeerResponse::RouterCutOff => Ok(ReportReceipt::RouterCutOff),
            PeerResponse::WholeReportNeeded => Ok(ReportReceipt::WholeNeeded),
            _ => Err(ReportError::NoLeader),
        }
    }

    /// Delivers a node's report to this pacemaker's own loop. Fails unless a majority answers this leader.
    pub(crate) async fn report_locally(&self, mut report: Report) -> Result<ReportReceipt, ReportError> {
        if !self.proposer.has_quorum() {
            return Err(ReportError::NoLeader);
        }

        if let Some(heart) = report.heart.take() {
            let mut last_hearts = self.last_hearts.lock();
            let Ok(whole) = heart.complete(last_hearts.get(&report.node)) else {
                return Ok(ReportReceipt::WholeNeeded);
            };
            last_hearts.insert(report.node, whole.clone());
            report.heart = Some(whole);
        }

        let is_cut_off = self.conditions().cut_off_routers.contains(&report.node);
        self.inbox.send(Message::Report(Box::new(report))).await.map_err(|_| ReportError::Gone)?;
        Ok(if is_cut_off { ReportReceipt::RouterCutOff } else { ReportReceipt::Received })
    }

    /// The conditions of nodes, as this pacemaker's own loop last found them.
    pub(crate) fn conditions(&self) -> Arc<NodeConditions> {
        Arc::clone(&self.conditions.lock())
    }

    /// The time since each node last sent a report to this follower.
    pub(crate) fn report_ages(&self) -> BTreeMap<NodeId, Span> {
        self.received.ages()
    }

    /// A copy of the reports that the leader has, whichever pacemaker leads.
    pub(crate) async fn node_reports(&self) -> Result<NodeReports, ReportError> {
        if self.proposer.status().is_leader {
            return self.local_reports().await;
        }

        match self.call_leader(&Request::Sightings, NODE_REPORTS_TIMEOUT).await? {
            PeerResponse::Sightings(reports) => Ok(*reports),
            _ => Err(ReportError::NoLeader),
        }
    }

    /// A copy of the reports that this pacemaker's own loop has. Fails unless this pacemaker leads.
    pub(crate) async fn local_reports(&self) -> Result<NodeReports, ReportError> {
        if !self.proposer.status().is_leader {
            return Err(ReportError::NoLeader);
        }

        let (sender, receiver) = oneshot::channel();
        self.inbox.send(Message::NodeReports(sender)).await.map_err(|_| ReportError::Gone)?;
        receiver.await.map_err(|_| ReportError::Gone)
    }

    /// The report that a heart has just sent to this pacemaker's own loop. None if there is no such report.
    pub(crate) async fn fresh_report(&self, node: NodeId) -> Option<HeartReport> {
        let (sender, receiver) = oneshot::channel();
        // These fail only if the loop has ended, which then has no reports.
        self.inbox.send(Message::FreshReport(node, sender)).await.ok()?;
        receiver.await.ok()?
    }

    /// Like [`fresh_report`](Self::fresh_report), but a follower asks the leader for its newest report.
    pub(crate) async fn last_report(&self, node: NodeId) -> Option<HeartReport> {
        if self.proposer.status().is_leader {
            return self.fresh_report(node).await;
        }
        Some(self.node_reports().await.ok()?.hearts.remove(&node)?.report)
    }

    /// Sends a request to the leader, and tries again until a leader answers or `timeout` has passed.
    /// Repeating a request does no harm.
    async fn call_leader(&self, request: &Request, timeout: Duration) -> Result<PeerResponse, ReportError> {
        let deadline = std::time::Instant::now() + timeout;
        loop {
            let status = self.proposer.status();
            if !status.is_leader
                && let Some(leader) = status.leader
            {
                match self.proposer.call(leader, request, deadline).await {
                    Ok(PeerResponse::NotLeader(_)) => {}
                    Ok(response) => return Ok(response),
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
    latest: LatestReports,
    planner: Planner,
    /// Set while this pacemaker leads, has caught up, and may plan.
    leadership: Option<Status>,
    /// Passes in a row that proposed actions: see [`STREAK_MAX`].
    busy_passes: u32,
    /// Passes in a row that found nothing to do: see [`IDLE_MAX`].
    idle_passes: u32,
    /// True if the last plan could not be proposed.
    has_proposal_failed: bool,
    prober: Prober,
    reach_checker: ReachChecker,
    link_checker: LinkChecker,
    conditions: SharedConditions,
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
        let leader = Leader {
            proposer: proposer.clone(),
            inbox: sender,
            received: Arc::default(),
            conditions: Arc::default(),
            last_hearts: Arc::default(),
        };
        let leader_loop = Self {
            conditions: Arc::clone(&leader.conditions),
            link_checker: LinkChecker::new(nodes.clone()),
            witnesses: Witnesses::new(proposer.clone()),
            proposer: proposer.clone(),
            replica: Arc::clone(replica),
            metrics: metrics.clone(),
            inbox,
            latest: LatestReports::default(),
            planner: Planner::default(),
            leadership: None,
            busy_passes: 0,
            idle_passes: 0,
            has_proposal_failed: false,
            prober: Prober::new(nodes.clone()),
            reach_checker: ReachChecker::new(nodes.clone()),
        };
        (leader, leader_loop)
    }

    /// Waits for events and makes a pass whenever one is due, until `shutdown`.
    pub(crate) async fn run(mut self, shutdown: CancellationToken) {
        let mut changes = self.replica.changes();
        let mut pass_timer = host::aligned_ticker(TICK_INTERVAL);
        let mut metrics_timer = host::aligned_ticker(TICK_INTERVAL);
        let mut probe_timer = host::aligned_ticker(probe::CHECK_INTERVAL);
        let mut reach_timer = host::aligned_ticker(reach_checks::INTERVAL);
        let mut outdated_timer = host::aligned_ticker(OUTDATED_INTERVAL);
        let mut planner_deadline = None;
        let mut last_pass = Instant::now();

        loop {
            let status = self.proposer.status();
            let pause_until = (self.idle_passes >= IDLE_MAX).then_some(last_pass + IDLE_DELAY);
            let state_changed = after_pause(pause_until, changes.changed());
            // `select!` needs a time even without a deadline, although that branch is then disabled.
            let wake_at = planner_deadline.unwrap_or_else(|| Instant::now() + TICK_INTERVAL);

            // Each branch handles its event, and says whether a pass is due.
            let is_pass_due = tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                () = self.proposer.leadership_changed(status) => {
                    self.update_metrics();
                    true
                }
                message = self.inbox.recv() => match message {
                    Some(message) => self.receive(message),
                    None => return,
                },
                node = self.prober.next_response() => {
                    self.record_contacts(BTreeMap::from([(node, Span(0))]));
                    false
                }
                ages = self.witnesses.next_response() => {
                    self.record_contacts(ages);
                    false
                }
                _ = probe_timer.tick(), if self.leadership.is_some() => {
                    self.probe_silent_nodes();
                    false
                }
                _ = reach_timer.tick(), if self.leadership.is_some() => {
                    self.request_checks();
                    false
                }
                () = self.link_checker.next_response() => false,
                _ = outdated_timer.tick() => {
                    self.count_outdated();
                    false
                }
                // This branch comes before the changes, which would starve it because they never end under load.
                _ = metrics_timer.tick() => {
                    self.update_metrics();
                    false
                }
                changed = state_changed, if status.is_leader && self.busy_passes < STREAK_MAX => changed.is_ok(),
                _ = pass_timer.tick() => {
                    self.busy_passes = 0;
                    self.idle_passes = 0;
                    true
                }
                () = tokio::time::sleep_until(wake_at), if planner_deadline.is_some() => true,
            };

            if is_pass_due {
                changes.mark_unchanged();
                self.update_leadership().await;
                planner_deadline = self.make_pass().await;
                last_pass = Instant::now();
            }
        }
    }

    /// Probes the nodes that are silent. If at least half of all nodes are, this also asks the followers about them.
    fn probe_silent_nodes(&mut self) {
        let now = self.replica.now();
        let are_many_silent = self.prober.probe_silent(&self.replica, &self.latest.reports, now);
        if are_many_silent {
            self.witnesses.query();
        }
    }

    /// Publishes the conditions of nodes, and asks routers and hearts what they reach now.
    fn request_checks(&mut self) {
        let now = self.replica.now();
        self.latest.reports.links = self.link_checker.links();
        let conditions = self.replica.read(|state| NodeConditions::of(state, &self.latest.reports, now));
        *self.conditions.lock() = Arc::new(conditions);

        self.reach_checker.request_checks(&self.replica, &self.latest.reports);
        self.link_checker.request_checks(&self.replica);
    }

    /// Records signs of life other than reports, each with its age.
    fn record_contacts(&mut self, ages: BTreeMap<NodeId, Span>) {
        let now = self.replica.now();
        for (node, age) in ages {
            let last_contact = self.latest.reports.probes.entry(node).or_default();
            *last_contact = Timestamp(now.0.saturating_sub(age.0)).max(*last_contact);
        }
    }

    /// Handles a message and the messages that wait behind it, up to [`BATCH_MAX`]. Returns true if a pass is due.
    fn receive(&mut self, first: Message) -> bool {
        let mut is_pass_due = false;
        let mut next = Some(first);
        let mut count = 0;

        while let Some(message) = next {
            match message {
                Message::Report(report) => {
                    is_pass_due |= self.latest.record(*report, self.replica.now());
                }
                Message::NodeReports(reply) => {
                    let reports = NodeReports { now: self.replica.now(), ..self.latest.reports.clone() };
                    if reply.send(reports).is_err() {
                        tracing::debug!("dropped a copy of the reports: the request was cancelled");
                    }
                }
                Message::FreshReport(node, reply) => {
                    let now = self.replica.now();
                    let heart = self.latest.reports.hearts.get(&node).filter(|heart| now.since(heart.at) <= FRESH_FOR);
                    if reply.send(heart.map(|heart| heart.report.clone())).is_err() {
                        tracing::debug!("dropped a copy of a report: the request was cancelled");
                    }
                }
            }

            count += 1;
            next = if count < BATCH_MAX { self.inbox.try_recv().ok() } else { None };
        }

        is_pass_due
    }

    /// Notices when this pacemaker starts or stops leading.
    async fn update_leadership(&mut self) {
        let status = self.proposer.status();
        if self.leadership == Some(status) {
            return;
        }

        self.leadership = None;
        self.prober.stop();
        self.reach_checker.stop();
        self.link_checker.stop();
        *self.conditions.lock() = Arc::default();
        // The term of the planner begins only after the adoption, so that every node then has a full TTL to report.
        if !status.is_leader || self.replica.awaits_adoption() {
            return;
        }

        // A plan must take into account everything that earlier leaders have done.
        match self.proposer.barrier_as_leader().await {
            Ok(()) => {
                tracing::info!(term = status.term, "leading the cluster");
                self.latest.begin_term(self.replica.now());
                self.planner = Planner::default();
                self.leadership = Some(status);
                self.request_checks();
            }
            Err(error) => tracing::debug!(%error, "not leading yet"),
        }
    }

    /// Makes one pass: plans, and proposes the plan's actions if there are any.
    ///
    /// Returns the time at which the planner wants another pass, even if nothing happens until then.
    async fn make_pass(&mut self) -> Option<Instant> {
        let term = self.leadership?.term;
        self.metrics.ticks.inc();
        let now = self.replica.now();

        let plan = self.plan(now);
        if plan.actions.is_empty() {
            self.busy_passes = 0;
            self.idle_passes = self.idle_passes.saturating_add(1);
            let deadline = self.planner.next_deadline(now)?;
            return Some(Instant::now() + deadline.since(now).duration());
        }

        self.busy_passes += 1;
        self.idle_passes = 0;
        if self.busy_passes == STREAK_MAX {
            tracing::error!("the plan never settles: planning less often");
        }

        self.propose(term, plan).await;
        None
    }

    /// Asks the planner what to do, given the state and the latest reports.
    fn plan(&mut self, now: Timestamp) -> Act {
        self.latest.begin_pass(now);
        let computed_at = self.replica.applied();
        self.replica.read(|state| reachability::remember_unreachable(&mut self.latest.reports, state, now));

        let reported = std::mem::take(&mut self.latest.reported);
        let actions = self.replica.read(|state| self.planner.plan_after(state, &self.latest.reports, &reported, now));
        Act { computed_at, actions }
    }

    /// Proposes a plan as the leader of `term`, and logs what did not work.
    async fn propose(&mut self, term: u64, plan: Act) {
        self.metrics.actions.inc_by(u64::try_from(plan.actions.len()).unwrap_or(u64::MAX));

        match self.proposer.propose_as_leader(term, Command::Act(plan)).await {
            Ok(Ok(Outcome::Acted { rejected })) => {
                for (position, rejection) in rejected {
                    tracing::debug!(position, %rejection, "an action of the plan was stale");
                }
            }
            Ok(Ok(outcome)) => tracing::warn!(?outcome, "a plan had an unexpected outcome"),
            Ok(Err(rejection)) => tracing::warn!(%rejection, "a plan was rejected"),
            Err(error) => {
                // Logged only once, because without a majority this happens every half second.
                if !self.has_proposal_failed {
                    tracing::warn!(%error, "could not propose a plan");
                }
                self.has_proposal_failed = true;
                return;
            }
        }
        self.has_proposal_failed = false;
    }

    /// Updates the metric that counts outdated items. The metric is 0 on followers.
    fn count_outdated(&self) {
        let now = self.replica.now();
        let count = if self.leadership.is_some() {
            self.replica.read(|state| outdated::outdated(state, &self.latest.reports, now).len())
        } else {
            0
        };
        self.metrics.outdated.set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// Sets the metrics of Raft, and the age of each node's newest reports.
    fn update_metrics(&self) {
        let status = self.proposer.status();
        self.metrics.is_leader.set(i64::from(status.is_leader));
        self.metrics.term.set(i64::try_from(status.term).unwrap_or(i64::MAX));
        self.metrics.applied.set(i64::try_from(self.replica.applied().0).unwrap_or(i64::MAX));

        let now = self.replica.now();
        let set_age = |role, node: NodeId, at: Timestamp| {
            self.metrics
                .node_report_age_ms
                .get_or_create(&NodeReportLabel { node: node.0, role })
                .set(i64::try_from(now.since(at).0).unwrap_or(i64::MAX));
        };
        for (node, report) in &self.latest.reports.hearts {
            set_age("heart", *node, report.at);
        }
        for (node, report) in &self.latest.reports.routers {
            set_age("router", *node, report.at);
        }
    }
}

/// Waits for an event, but first until the end of a pause, if there is one.
async fn after_pause<T>(until: Option<Instant>, event: impl Future<Output = T>) -> T {
    if let Some(until) = until {
        tokio::time::sleep_until(until).await;
    }
    event.await
}
