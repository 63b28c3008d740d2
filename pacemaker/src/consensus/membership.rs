//! Membership of the Raft group: the leader adds pacemakers as they join, gives them a vote when they have caught up,
//! and removes them when an administrator says so.
//!
//! ```text
//! joined the cluster ──► learner ──(caught up, and the number becomes odd)──► voter ──► out, for good
//! ```
//! [`pacemaker_views::nodes::membership`] decides who should vote. The group changes one step at a time. Each step is a
//! log entry, so if a leader fails halfway, the next leader completes the step. A new protocol version is adopted only
//! between two steps, so that no pacemaker joins meanwhile that does not know it.
//!
//! The leader never takes a vote away on its own, and never adds a pacemaker again that was removed.

mod clocks;
mod disk_space;
mod faults;
mod handover;
mod machines;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use common::id::{Generation, NodeId};
use common::node::Role;
use pacemaker_raft::peer::{Group, Lane, Member, PeerAddress, PeerResponse, Peers, Request};
use pacemaker_raft::{CAUGHT_UP_ENTRIES, ProposeError, Proposer, Replica};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::clocks::Clocks;
use crate::storage::blobs::Fetches;

pub(crate) use self::machines::MachineChecker;
pub(crate) use self::status::StatusSource;

/// The longest time between two checks, so that peers which could not be reached are tried again.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Time between two checks while the state keeps changing: in a large cluster, listing the nodes takes milliseconds,
/// which delays writes.
const CHANGES_DELAY: Duration = Duration::from_millis(100);
/// How long to wait for a change of the group before leaving it to complete on its own.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a joining pacemaker may take to say which log it has.
const HELLO_TIMEOUT: Duration = Duration::from_secs(1);
/// A member is considered alive if the leader has heard from it within this time.
const ALIVE_WINDOW: Duration = Duration::from_secs(1);
/// How long to look for a leader that can remove a member.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(8);

/// A cloneable handle that reads and changes the membership of the group.
#[derive(Clone, Debug)]
pub(crate) struct Members {
    proposer: Proposer,
    replica: Arc<Replica>,
    peers: Peers,
    fetches: Fetches,
    source: StatusSource,
    clocks: Arc<Clocks>,
    /// The leader, while it cannot reach this pacemaker.
    unheard_leader: watch::Sender<Option<NodeId>>,
    /// When this pacemaker last had a leader; none if it has had none since its start.
    leader_seen: watch::Sender<Option<Instant>>,
}

/// Why a member could not be removed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RemoveError {
    /// The node is not a member of the group.
    #[error("node {0} is not in the group of pacemakers")]
    NotMember(NodeId),
    /// The remaining members would have no majority.
    #[error("{0}")]
    Refused(String),
    /// No leader removed it in time.
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

impl Members {
    pub(crate) fn new(
        proposer: Proposer,
        replica: Arc<Replica>,
        peers: Peers,
        fetches: Fetches,
        source: StatusSource,
    ) -> Self {
        Self {
            proposer,
            replica,
            peers,
            fetches,
            source,
            clocks: Arc::default(),
            unheard_leader: watch::Sender::default(),
            leader_seen: watch::Sender::default(),
        }
    }

    /// Records by how many milliseconds a node's clock is ahead of the leader's.
    pub(crate) fn record_clock(&self, node: NodeId, ahead_ms: i64) {
        self.clocks.record(node, ahead_ms);
    }

    /// Keeps the membership as it should be while this pacemaker leads. Runs until `stop`.
    pub(crate) async fn run(self, stop: CancellationToken) {
        tokio::select! {
            () = self.run_membership(&stop) => {}
            () = self.watch_links() => {}
            () = self.proposer.pause_ticks_while_alone() => {}
        }
    }

    async fn run_membership(&self, stop: &CancellationToken) {
        let mut changes = self.replica.changes();
        let mut interval = host::aligned_ticker(CHECK_INTERVAL);

        loop {
            let checked_at = Instant::now();
            changes.mark_unchanged();
            let group = self.proposer.group();

            if group.is_leader {
                let handover = stop.run_until_cancelled(self.yield_if_full(&group)).await;
                if handover == Some(true) {
                    continue;
                }

                let change = tokio::time::timeout(CHANGE_TIMEOUT, self.take_next_step(&group));
                match stop.run_until_cancelled(change).await {
                    None => return,
                    Some(Ok(Ok(()))) => {}
                    Some(Ok(Err(error))) => {
                        tracing::warn!(%error, "could not change the group of pacemakers: retrying");
                    }
                    Some(Err(_)) => {
                        tracing::warn!("still waiting for a change of the group of pacemakers");
                    }
                }
            }

            tokio::select! {
                () = stop.cancelled() => return,
                () = self.proposer.group_changed(&group) => {}
                changed = changed_after(&mut changes, checked_at + CHANGES_DELAY), if group.is_leader => {
                    if changed.is_err() {
                        return;
                    }
                }
                _ = interval.tick() => {}
            }
        }
    }

    /// Takes one step towards the wanted membership.
    async fn take_next_step(&self, group: &Group) -> Result<(), ProposeError> {
        if group.is_changing {
            return Ok(());
        }
        if group.is_joint {
            return self.finish_change(group).await;
        }
        self.proposer.adopt_protocol(group.term).await?;

        let wanted = self.pacemakers();
        let moved: BTreeMap<u64, PeerAddress> = group
            .members
            .iter()
            .filter_map(|member| {
                let address = wanted.get(&member.number)?;
                let peer_address = PeerAddress { address: address.clone(), ..member.peer_address() };
                (peer_address != member.peer_address()).then_some((member.number, peer_address))
            })
            .collect();
        if !moved.is_empty() {
            tracing::info!(?moved, "pacemakers have new addresses");
            return self.proposer.move_members(moved).await;
        }

        let mut removed = Arc::clone(&self.proposer.removed_members().borrow());
        let is_new =
            |number: &u64, removed: &BTreeSet<u64>| group.member(*number).is_none() && !removed.contains(number);
        if wanted.keys().any(|number| is_new(number, &removed)) {
            // A removal is known only once it is applied, a moment after it is committed. If a removed pacemaker were
            // added again, it would be a voter that never answers.
            self.proposer.barrier_as_leader().await?;
            removed = Arc::clone(&self.proposer.removed_members().borrow());
        }

        for (number, address) in &wanted {
            if is_new(number, &removed)
                && let Some(peer_address) = self.identify(*number, address).await
            {
                tracing::info!(member = number, address, "adding a pacemaker to the group");
                return self.proposer.add_learner(*number, peer_address).await;
            }
        }

        let caught_up = group.members.iter().filter(|member| !member.is_voter && self.has_caught_up(group, member));
        let promoted = self.find_promotable_learners(group, numbers(caught_up)).await;
        if promoted.is_empty() {
            return Ok(());
        }

        tracing::info!(?promoted, "giving pacemakers a vote");
        let promoted = promoted.into_iter().map(|node| node.0).collect();
        self.proposer.promote(promoted).await
    }

    /// The learners that get a vote. They must have caught up with the packages, too, so that what a majority has
    /// stays on a majority.
    async fn find_promotable_learners(&self, group: &Group, mut caught_up: BTreeSet<u64>) -> BTreeSet<NodeId> {
        let voters = nodes(group.voters());
        loop {
            let promoted = pacemaker_views::nodes::membership::wanted_voters(&voters, &nodes(caught_up.clone()));
            let mut missing = BTreeSet::new();
            for node in &promoted {
                if !self.fetches.has_all(node.0).await {
                    missing.insert(node.0);
                }
            }

            if missing.is_empty() {
                return promoted;
            }
            tracing::debug!(?missing, "pacemakers cannot vote yet: they lack packages");
            caught_up = caught_up.difference(&missing).copied().collect();
        }
    }

    /// Completes a change that a former leader left half done. This leader's own changes complete by themselves.
    async fn finish_change(&self, group: &Group) -> Result<(), ProposeError> {
        match self.proposer.finish_change().await {
            // Another change has just begun.
            Err(ProposeError::Membership(reason)) => {
                tracing::debug!(term = group.term, reason, "the group of pacemakers is already changing");
                Ok(())
            }
            result => result,
        }
    }

    fn has_caught_up(&self, group: &Group, member: &Member) -> bool {
        let is_near = |matched: u64| group.last.saturating_sub(matched) < CAUGHT_UP_ENTRIES;
        member.matched.is_some_and(is_near) && is_alive(member)
    }

    /// The nodes that are pacemakers, with the address of their API.
    fn pacemakers(&self) -> BTreeMap<u64, String> {
        self.replica
            .read(pacemaker_core::State::nodes)
            .into_iter()
            .filter(|node| node.description.roles.contains(&Role::Pacemaker))
            .filter_map(|node| Some((node.id.0, address_of(&node.description.api)?)))
            .collect()
    }

    /// Asks a pacemaker that has joined which log it has.
    async fn identify(&self, number: u64, address: &str) -> Option<PeerAddress> {
        let unverified = PeerAddress { address: address.to_owned(), incarnation: String::new() };
        let link = self.peers.link(number, &unverified, Lane::Quick);
        match link.call(&Request::Ping, HELLO_TIMEOUT).await {
            Ok(_) => Some(PeerAddress { incarnation: link.hello()?.incarnation, ..unverified }),
            Err(error) => {
                tracing::debug!(%error, "a joining pacemaker does not answer yet");
                None
            }
        }
    }

    /// Removes a member from the group, whichever pacemaker leads.
    pub(crate) async fn remove(&self, node: NodeId) -> Result<(), RemoveError> {
        let is_self = node.0 == self.proposer.group().own;
        tokio::select! {
            result = self.ask_leader_to_remove(node) => result,
            // The leader stops talking to a removed member, so its response may never arrive.
            () = self.proposer.until_removed(), if is_self => Ok(()),
        }
    }

    async fn ask_leader_to_remove(&self, node: NodeId) -> Result<(), RemoveError> {
        let deadline = std::time::Instant::now() + REMOVE_TIMEOUT;
        let mut may_be_removed = false;
        loop {
            let status = self.proposer.status();
            let answer = match status.leader {
                _ if status.is_leader => self.remove_as_leader(node).await,
                Some(leader) => {
                    let request = Request::RemoveMember(node);
                    match self.proposer.call(leader, &request, deadline).await {
                        Ok(answer) => answer,
                        Err(error) => {
                            // The request is repeated, because removing twice does no harm.
                            tracing::debug!(%error, "the leader did not answer the request to remove a pacemaker");
                            PeerResponse::Unknown(error.to_string())
                        }
                    }
                }
                None => PeerResponse::NotLeader(None),
            };

            match answer {
                PeerResponse::Done => return Ok(()),
                PeerResponse::Refused(reason) if reason.is_empty() => {
                    return Err(RemoveError::NotMember(node));
                }
                PeerResponse::Refused(reason) => return Err(RemoveError::Refused(reason)),
                PeerResponse::Unknown(_) => may_be_removed = true,
                _ => {}
            }

            match self.proposer.wait_for_leader(deadline).await {
                Err(_) if may_be_removed => return Err(ProposeError::OutcomeUnknown.into()),
                result => result?,
            }
        }
    }

    /// Removes a member from the group if this pacemaker leads.
    pub(crate) async fn remove_as_leader(&self, node: NodeId) -> PeerResponse {
        let group = self.proposer.group();
        if !group.is_leader {
            return PeerResponse::NotLeader(group.leader);
        }

        if group.member(node.0).is_none() {
            // A change that removes the node may still be in progress, from an earlier attempt or a former leader.
            if group.is_changing {
                return PeerResponse::NotLeader(None);
            }
            // A removal is known only once it is applied, a moment after it is committed.
            if let Err(error) = self.proposer.barrier().await {
                return PeerResponse::Unknown(error.to_string());
            }
            let is_removed = self.proposer.removed_members().borrow().contains(&node.0);
            return if is_removed { PeerResponse::Done } else { PeerResponse::Refused(String::new()) };
        }

        let voters = nodes(group.voters());
        if voters.len() == 1 && voters.contains(&node) {
            return PeerResponse::Refused(format!(
                "node {node} is the only pacemaker that can vote: add another one first"
            ));
        }

        let live = self.live_members(&group).await;
        if !pacemaker_views::nodes::membership::may_remove(&voters, &live, node) {
            return PeerResponse::Refused(format!(
                "without node {node}, the remaining pacemakers would have no majority, and nothing could be changed: \
                 start those that are down first"
            ));
        }

        let is_voter = voters.contains(&node);
        let replacements = if is_voter {
            let candidates = group
                .members
                .iter()
                .filter(|member| !member.is_voter && member.number != node.0 && self.has_caught_up(&group, member));
            let remaining_voters = voters.iter().filter(|voter| **voter != node).copied();
            pacemaker_views::nodes::membership::wanted_voters(&remaining_voters.collect(), &nodes(numbers(candidates)))
        } else {
            BTreeSet::new()
        };

        let replacements = replacements.into_iter().map(|node| node.0).collect();
        let removal = self.proposer.remove_member(node.0, replacements);
        match tokio::time::timeout_at(Instant::now() + CHANGE_TIMEOUT, removal).await {
            Ok(Ok(())) => PeerResponse::Done,
            Ok(Err(ProposeError::Membership(reason))) => {
                tracing::info!(reason, "the removal of a pacemaker has to wait for another change of the group");
                PeerResponse::NotLeader(None)
            }
            Ok(Err(error)) => PeerResponse::Unknown(error.to_string()),
            Err(_) => PeerResponse::Unknown("the change did not complete in time".to_owned()),
        }
    }

    /// The members that answer right now: a recent heartbeat is not enough to give up a vote for.
    pub(crate) async fn live_members(&self, group: &Group) -> BTreeSet<NodeId> {
        let deadline = std::time::Instant::now() + HELLO_TIMEOUT;
        let requests = group.members.iter().map(|member| async move {
            let number = member.number;
            let is_self = number == group.own;
            let answer = self.proposer.call(number, &Request::Ping, deadline);
            (is_self || answer.await.is_ok()).then_some(NodeId(number))
        });
        futures_util::future::join_all(requests).await.into_iter().flatten().collect()
    }
}

/// Waits for a change of the state, but at least until `at`.
async fn changed_after(changes: &mut watch::Receiver<Generation>, at: Instant) -> Result<(), watch::error::RecvError> {
    tokio::time::sleep_until(at).await;
    changes.changed().await
}

fn is_alive(member: &Member) -> bool {
    member.heard.is_some_and(|heard| heard < ALIVE_WINDOW)
}

fn numbers<'a>(members: impl Iterator<Item = &'a Member>) -> BTreeSet<u64> {
    members.map(|member| member.number).collect()
}

fn nodes(numbers: BTreeSet<u64>) -> BTreeSet<NodeId> {
    numbers.into_iter().map(NodeId).collect()
}

/// `host:port` of an API's URL.
fn address_of(api: &str) -> Option<String> {
    let uri: http::Uri = api.parse().ok()?;
    let authority = uri.authority()?;
    authority.port().is_some().then(|| authority.as_str().to_owned())
}
