//! Proposing commands: how they get into the log, whichever pacemaker leads, and what is known about the group
//! meanwhile.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use common::id::Generation;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, Fatal, LinearizableReadError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::{RaftMetrics, ReadPolicy, ServerState};
use pacemaker_core::command::{Command, Outcome, Rejection};
use tokio::sync::watch;
use tokio_util::task::TaskTracker;

use super::Raft;
use super::disk_space::DiskSpace;
use super::leadership::Leadership;
use super::types::{Proposal, TypeConfig};
use crate::metrics::{LogMetrics, ResultLabel};
use crate::peer::{CallError, PeerResponse, Peers, Request, SharedCommand};
use crate::replica::Replica;

/// How long a proposal waits for a leader with a valid lease.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a change waits for a leader that has room on its disk. A leader without room looks for a successor twice a
/// second.
const TAKEOVER_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Time between two attempts while there is no leader. No event tells when the lease of a new leader begins.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// How long to wait, when stopping, for proposals in progress here or at the next leader.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Why a proposal has no outcome.
#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// No leader was found in time; nothing was changed.
    #[error("no pacemaker leads the cluster; try again")]
    NoLeader,
    /// Another pacemaker leads; nothing was changed.
    #[error("pacemaker {0} leads the cluster")]
    OtherLeader(u64),
    /// The leader changed, or could not be reached, while the command was in progress.
    #[error("the leader changed while the command was in progress, so it may or may not have taken effect")]
    OutcomeUnknown,
    /// The disk with the leader's log is full; nothing was changed.
    #[error("the disk of the pacemaker that leads is full")]
    DiskFull,
    /// The change of the group was refused; nothing was changed.
    #[error("could not change the group of pacemakers: {0}")]
    Membership(String),
    /// Raft has stopped for good; it is unknown whether the change was made.
    #[error("the replicated log has failed")]
    Failed(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// The term and the leader, as Raft reports them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    /// The current term.
    pub term: u64,
    /// True on the leader.
    pub is_leader: bool,
    /// The leader, if known.
    pub leader: Option<u64>,
}

/// A cloneable handle that proposes commands.
#[derive(Clone)]
pub struct Proposer {
    pub(super) raft: Raft,
    pub(super) leadership: Leadership,
    pub(super) replica: Arc<Replica>,
    pub(super) metrics: LogMetrics,
    /// Where commands go if another pacemaker leads.
    pub(super) peers: Peers,
    pub(super) removed_members: watch::Receiver<Arc<BTreeSet<u64>>>,
    pub(super) disk_space: DiskSpace,
    /// Proposals in progress, for which stopping waits.
    pub(super) in_flight: TaskTracker,
    /// True once this pacemaker knows that it was removed from the group.
    pub(super) removed: Arc<watch::Sender<bool>>,
    /// True while the others get the first chance in an election.
    pub(super) defers_candidacy: Arc<AtomicBool>,
}

/// The result of giving a command to this pacemaker's Raft.
#[derive(Debug)]
pub(super) enum LocalOutcome {
    /// The command has been applied or refused.
    Done {
        /// The index of its log entry; 0 if it was refused before it got into the log.
        index: u64,
        /// The result of `apply`.
        outcome: Result<Outcome, Rejection>,
    },
    /// Nothing was done, because another pacemaker leads. Contains that leader, if known.
    NotLeader(Option<u64>),
    /// The leader changed after the command was in the log here.
    Unknown,
}

common::debug_fields!(Proposer);

impl Proposer {
    /// Adds a command to the log, and waits until it has been applied here.
    ///
    /// A rejection is an answer, not an error. After [`ProposeError::Failed`], the command may or may not have taken
    /// effect.
    pub async fn propose(&self, command: Command) -> Result<Result<Outcome, Rejection>, ProposeError> {
        let started = Instant::now();
        let _in_flight = self.in_flight.token();
        let answer = match self.admit(command).await {
            Ok(Ok(command)) => self.write(command).await,
            Ok(Err(rejection)) => Ok(Err(rejection)),
            Err(error) => Err(error),
        };
        self.record_metrics(started, &answer);
        answer
    }

    /// Like [`Self::propose`], but only while this pacemaker leads in `term`, so that a deposed leader cannot have its
    /// decisions carried out.
    pub async fn propose_as_leader(
        &self,
        term: u64,
        command: Command,
    ) -> Result<Result<Outcome, Rejection>, ProposeError> {
        let started = Instant::now();
        let answer = match self.admit_and_write_locally(command, Some(term)).await {
            Ok(LocalOutcome::Done { outcome, .. }) => Ok(outcome),
            Ok(LocalOutcome::NotLeader(leader)) => {
                Err(leader.map_or(ProposeError::NoLeader, ProposeError::OtherLeader))
            }
            Ok(LocalOutcome::Unknown) => Err(ProposeError::OutcomeUnknown),
            Err(error) => Err(error),
        };
        self.record_metrics(started, &answer);
        answer
    }

    fn record_metrics(&self, started: Instant, answer: &Result<Result<Outcome, Rejection>, ProposeError>) {
        self.metrics.proposal_seconds.observe(started.elapsed().as_secs_f64());
        let result = match answer {
            Ok(Ok(_)) => "accepted",
            Ok(Err(_)) => "rejected",
            Err(_) => "failed",
        };
        self.metrics.proposals.get_or_create(&ResultLabel { result }).inc();
    }

    async fn write(&self, command: Arc<Command>) -> Result<Result<Outcome, Rejection>, ProposeError> {
        let deadline = Instant::now() + LEADER_TIMEOUT;
        loop {
            let leader = match self.write_locally(&command, None).await {
                Ok(LocalOutcome::Done { outcome, .. }) => return Ok(outcome),
                Ok(LocalOutcome::NotLeader(leader)) => leader,
                Ok(LocalOutcome::Unknown) => {
                    check_idempotent(&command)?;
                    None
                }
                Err(ProposeError::DiskFull) => {
                    self.await_takeover(self.local_id()).await?;
                    None
                }
                Err(error) => return Err(error),
            };

            if let Some(leader) = leader {
                let request = Request::Propose(SharedCommand(Arc::clone(&command)));
                match self.call(leader, &request, deadline).await {
                    Ok(PeerResponse::Proposed { index, outcome }) => {
                        self.wait_applied(index, deadline).await;
                        return Ok(outcome);
                    }
                    Ok(PeerResponse::NotLeader(_)) | Err(CallError::NotSent { .. }) => {}
                    Ok(PeerResponse::DiskFull) => self.await_takeover(leader).await?,
                    Ok(answer) => {
                        tracing::debug!(?answer, "a command may or may not have taken effect");
                        check_idempotent(&command)?;
                    }
                    Err(error @ (CallError::Lost(_) | CallError::TimedOut(_))) => {
                        tracing::debug!(%error, "a command may or may not have taken effect");
                        check_idempotent(&command)?;
                    }
                }
            }

            self.wait_for_leader(deadline).await?;
        }
    }

    /// Waits until a pacemaker other than `full_leader`, whose disk is full, leads. Fails if none takes over.
    async fn await_takeover(&self, full_leader: u64) -> Result<(), ProposeError> {
        let has_other_voters = self.group().voters().len() > 1;
        if !has_other_voters {
            return Err(ProposeError::DiskFull);
        }

        tokio::time::timeout(TAKEOVER_TIMEOUT, self.until_replaced(full_leader))
            .await
            .map_err(|_| ProposeError::DiskFull)
    }

    /// Like [`Self::write_locally`], for a command that has not been admitted here yet.
    pub(super) async fn admit_and_write_locally(
        &self,
        command: Command,
        term: Option<u64>,
    ) -> Result<LocalOutcome, ProposeError> {
        match self.admit(command).await? {
            Ok(command) => self.write_locally(&command, term).await,
            Err(rejection) => Ok(LocalOutcome::Done { index: 0, outcome: Err(rejection) }),
        }
    }

    /// Gives a command to this pacemaker's Raft, which accepts it only while this pacemaker leads, and only in `term`
    /// if a term is given.
    async fn write_locally(&self, command: &Arc<Command>, term: Option<u64>) -> Result<LocalOutcome, ProposeError> {
        if self.raft.is_leader() && !self.disk_space.has_space_for(command) {
            return Err(ProposeError::DiskFull);
        }

        let proposal = Proposal::new(self.replica.now(), Arc::clone(command));
        let (responder, answer) = ProgressResponder::complete_only();
        let mut write = self.raft.write(proposal).responder(responder);
        if let Some(term) = term {
            write = write.with_leader(term);
        }
        write.await.map_err(|error| ProposeError::Failed(error.into()))?;
        let Ok(result) = answer.await else {
            return Err(ProposeError::Failed(Fatal::<TypeConfig>::Stopped.into()));
        };

        match result {
            Ok(response) => Ok(LocalOutcome::Done {
                index: response.log_id.index(),
                outcome: response.data.0.expect("the answer to a command has an outcome"),
            }),
            Err(ClientWriteError::ForwardToLeader(forward)) => {
                Ok(LocalOutcome::NotLeader(forward.leader_id.filter(|leader| *leader != self.local_id())))
            }
            Err(ClientWriteError::LogEntryDiscarded(_)) => Ok(LocalOutcome::Unknown),
            Err(error) => Err(ProposeError::Failed(error.into())),
        }
    }

    /// Sends a request to a peer over its quick link.
    pub async fn call(&self, peer: u64, request: &Request, deadline: Instant) -> Result<PeerResponse, CallError> {
        let Some(link) = self.peers.quick_link(peer) else {
            return Err(CallError::NotSent { target: peer, reason: "its address is not known".into() });
        };
        let timeout = deadline.saturating_duration_since(Instant::now());
        link.call(request, timeout).await
    }

    /// Waits until an entry is applied here. If the deadline passes, the caller continues with an older state.
    async fn wait_applied(&self, index: u64, deadline: Instant) {
        let applied = self.replica.applied_up_to(Generation(index));
        if tokio::time::timeout_at(deadline.into(), applied).await.is_err() {
            tracing::debug!(index, "an entry was not applied here in time");
        }
    }

    /// Waits until everything that was acknowledged anywhere before this call is applied here.
    pub async fn barrier(&self) -> Result<(), ProposeError> {
        let deadline = Instant::now() + LEADER_TIMEOUT;
        loop {
            if let Some(index) = self.barrier_index(deadline).await? {
                let applied = self.replica.applied_up_to(Generation(index));
                return tokio::time::timeout_at(deadline.into(), applied).await.map_err(|_| ProposeError::NoLeader);
            }
            self.wait_for_leader(deadline).await?;
        }
    }

    async fn barrier_index(&self, deadline: Instant) -> Result<Option<u64>, ProposeError> {
        match self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
            Ok(linearizer) => Ok(Some(linearizer.read_log_id().index())),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                let Some(leader) = forward.leader_id.filter(|leader| *leader != self.local_id()) else {
                    return Ok(None);
                };
                match self.call(leader, &Request::ReadIndex, deadline).await {
                    Ok(PeerResponse::ReadIndex(index)) => Ok(Some(index)),
                    Ok(_) | Err(_) => Ok(None),
                }
            }
            Err(RaftError::APIError(_)) => Ok(None),
            Err(error) => Err(ProposeError::Failed(error.into())),
        }
    }

    /// Like [`Self::barrier`], but only while this pacemaker leads.
    pub async fn barrier_as_leader(&self) -> Result<(), ProposeError> {
        match self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(_)) => Err(ProposeError::NoLeader),
            Err(error) => Err(ProposeError::Failed(error.into())),
        }
    }

    /// Pauses before another attempt. Fails once the deadline has passed.
    pub async fn wait_for_leader(&self, deadline: Instant) -> Result<(), ProposeError> {
        if Instant::now() >= deadline {
            return Err(match self.status().leader {
                Some(leader) if leader != self.local_id() && self.can_reach(leader) => {
                    ProposeError::OtherLeader(leader)
                }
                Some(_) | None => ProposeError::NoLeader,
            });
        }

        let mut leadership = self.leadership.clone();
        leadership.mark_unchanged();
        // Both a change and the end of the interval are a reason to try again. If the channel is closed, Raft has
        // stopped, and the next attempt gives a better reason.
        if let Ok(Err(_)) = tokio::time::timeout(RETRY_INTERVAL, leadership.changed()).await {
            return Err(ProposeError::NoLeader);
        }
        Ok(())
    }

    /// True if this pacemaker is connected to that member, or is that member.
    pub fn can_reach(&self, member: u64) -> bool {
        let link = self.peers.quick_link(member);
        member == self.local_id() || link.is_some_and(|link| link.hello().is_some())
    }

    /// True while a pacemaker leads. The status alone does not show that: a follower whose leader is gone keeps naming
    /// that leader until there is a new one, which takes a majority.
    pub fn has_leader(&self) -> bool {
        match self.status().leader {
            Some(leader) if leader == self.local_id() => self.has_quorum(),
            Some(leader) => self.can_reach(leader),
            None => false,
        }
    }

    /// This pacemaker's number.
    pub fn local_id(&self) -> u64 {
        *self.raft.node_id()
    }

    /// All members that were ever removed from the group.
    pub fn removed_members(&self) -> watch::Receiver<Arc<BTreeSet<u64>>> {
        self.removed_members.clone()
    }

    /// The current term and leader.
    pub fn status(&self) -> Status {
        status_of(&self.raft.metrics().borrow_watched())
    }

    /// Resolves when this pacemaker's leadership may have changed. The caller then reads [`Self::status`].
    pub async fn leadership_changed(&self, seen: Status) {
        self.wait_until(|metrics| status_of(metrics) != seen, false).await;
    }

    /// Resolves when `predicate` returns true. The predicate is called when a vote, the leader or the members have
    /// changed; with `on_any_change`, when anything has changed.
    ///
    /// Raft publishes its metrics after each of its steps, several times for each log entry. A task that woke for each
    /// of them would slow down writes.
    pub(super) async fn wait_until(&self, predicate: impl Fn(&RaftMetrics<TypeConfig>) -> bool, on_any_change: bool) {
        let mut server = self.leadership.clone();
        let mut metrics = self.raft.metrics();
        loop {
            let is_in_sync = {
                let server = server.borrow_and_update();
                let metrics = metrics.borrow_and_update();
                if predicate(&metrics) {
                    return;
                }
                // Raft publishes the two views one after the other, so they can disagree for a moment.
                server.vote == metrics.vote
                    && server.state == metrics.state
                    && server.current_leader == metrics.current_leader
                    && server.membership_config == metrics.membership_config
                    && server.committed_membership_config == metrics.committed_membership_config
            };

            let is_open = if on_any_change || !is_in_sync {
                metrics.changed().await.is_ok()
            } else {
                server.changed().await.is_ok()
            };
            if !is_open {
                // Raft has stopped. Tasks that wait for that learn it elsewhere.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Resolves with the reason when Raft has stopped for good.
    pub async fn failed(&self) -> ProposeError {
        let mut server = self.leadership.clone();
        // Once Raft has stopped, it publishes nothing more. The last metrics have the reason.
        while server.changed().await.is_ok() {}
        match &self.raft.metrics().borrow_watched().running_state {
            Err(fatal) => ProposeError::Failed(fatal.clone().into()),
            Ok(()) => ProposeError::Failed(Fatal::<TypeConfig>::Panicked.into()),
        }
    }

    /// The first entry that the log still has.
    #[cfg(test)]
    pub(crate) fn first_index(&self) -> u64 {
        let metrics = self.raft.metrics();
        let purged = metrics.borrow_watched().purged;
        purged.map_or(0, |purged| purged.index() + 1)
    }

    /// Stops Raft in an orderly way. Everything that was acknowledged is already on disk.
    pub async fn stop(&self) {
        self.hand_over().await;
        self.in_flight.close();
        if tokio::time::timeout(STOP_TIMEOUT, self.in_flight.wait()).await.is_err() {
            tracing::warn!("proposals were still in progress when Raft stopped");
        }
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "could not stop Raft");
        }
    }
}

/// Fails unless the command takes effect only once, however often it is proposed.
fn check_idempotent(command: &Command) -> Result<(), ProposeError> {
    match command {
        Command::Once(_) | Command::JoinNode(_) => Ok(()),
        _ => Err(ProposeError::OutcomeUnknown),
    }
}

fn status_of(metrics: &RaftMetrics<TypeConfig>) -> Status {
    Status {
        term: metrics.current_term,
        is_leader: metrics.state == ServerState::Leader,
        leader: metrics.current_leader,
    }
}
