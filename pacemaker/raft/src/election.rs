//! Changes of the leader: what this pacemaker does when the leader's process has ended, and before its own process
//! ends.
//!
//! If a connection closes and the address refuses new connections, the leader's process has ended. This shows hundreds
//! of milliseconds earlier than the leader's silence. It is a hint, not a proof: this pacemaker gives up its own lease
//! for that leader, and asks the others whether they would vote for it. Pacemakers that still hear the leader refuse,
//! and nothing changes.

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::raft::TransferLeaderRequest;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::peer::{Ballot, Event, Group, Member, PeerAddress, StoredLogId, StoredVote};
use crate::{Proposer, Status};

/// Within this time, the other pacemakers also notice that the leader is gone, and give up their leases, too.
const DETECTION_TIME: Duration = Duration::from_millis(4);
/// Time between the candidates, which stand in the order of their numbers. On a quick disk, the first one has won
/// within this time. If two stand at once, both may lose.
const CANDIDATE_STAGGER: Duration = Duration::from_millis(30);
/// Time between two attempts of the same candidate.
const ROUND_INTERVAL: Duration = Duration::from_millis(120);
/// How many attempts to make before leaving the election to Raft's timeouts.
const MAX_ROUNDS: u32 = 3;
/// A pacemaker that stands last waits this long for the others: time for three of their elections.
const LAST_CANDIDATE_DELAY: Duration = Duration::from_secs(2);
/// For this long, a leader that abdicates keeps sending its last entries, which the successor needs.
const STEP_DOWN_DELAY: Duration = Duration::from_millis(200);
/// How long a leader that stops waits for its successor.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);
/// The leader must have heard from a successor within this time.
const SUCCESSOR_SILENCE_MAX: Duration = Duration::from_millis(500);

impl Group {
    /// The members that could take over from this leader; none on a follower.
    pub fn successors(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| {
            let is_responsive = member.heard.is_some_and(|age| age < SUCCESSOR_SILENCE_MAX);
            self.is_leader && member.is_voter && member.number != self.own && is_responsive
        })
    }
}

impl Proposer {
    /// Stops Raft's timer while this pacemaker leads a group without other members. The timer fires every 50 ms, only
    /// for heartbeats, and would be most of an idle agent's work. Never returns.
    pub async fn pause_ticks_while_alone(&self) {
        let mut changes = self.leadership.clone();
        loop {
            let server = changes.borrow_and_update().clone();
            let is_alone = server.state.is_leader() && server.membership_config.nodes().count() == 1;
            self.raft.runtime_config().tick(!is_alone);
            if changes.changed().await.is_err() {
                // `failed` reports the end of Raft.
                return std::future::pending().await;
            }
        }
    }

    /// Keeps links to the members of the group, and stands for election if the leader's process has ended.
    pub async fn watch_peers(self, mut events: mpsc::UnboundedReceiver<Event>, stop: CancellationToken) {
        let mut removed = self.removed_members();
        loop {
            let group = self.group();
            let addresses = group.members.iter().map(|member| (member.number, member.peer_address()));
            self.peers.set_members(&addresses.collect());
            if removed.borrow_and_update().contains(&self.local_id()) {
                self.stop_campaigning();
            }

            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                event = events.recv() => match event {
                    Some(Event::Gone(peer)) => self.replace_leader(peer, &mut events, &stop).await,
                    Some(Event::Removed) => self.stop_campaigning(),
                    Some(Event::Up(_)) => {}
                    None => return,
                },
                () = self.group_changed(&group) => {}
                _ = removed.changed() => {}
            }
        }
    }

    /// Stops standing for election, because this pacemaker was removed from the group.
    fn stop_campaigning(&self) {
        if !self.is_removed() {
            tracing::error!("this pacemaker was removed from the cluster, and has stopped taking part in it");
        }
        self.removed.send_replace(true);
        self.raft.runtime_config().elect(false);
    }

    /// True if this pacemaker was removed from the group.
    pub fn is_removed(&self) -> bool {
        *self.removed.borrow()
    }

    /// Resolves when this pacemaker has been removed from the group.
    pub async fn until_removed(&self) {
        let mut removed = self.removed.subscribe();
        if removed.wait_for(|is_removed| *is_removed).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Stands for election in place of `old_leader`, if that pacemaker was the leader.
    async fn replace_leader(
        &self,
        old_leader: u64,
        events: &mut mpsc::UnboundedReceiver<Event>,
        stop: &CancellationToken,
    ) {
        let started = Instant::now();
        let group = self.group();
        let mut voters = group.voters();
        voters.remove(&old_leader);
        let local_id = self.local_id();
        if group.leader != Some(old_leader) || !voters.contains(&local_id) {
            return;
        }

        tracing::info!(leader = old_leader, "the leader's process has ended");
        let vote = self.raft.metrics().borrow_watched().vote;
        let give_up_lease = TransferLeaderRequest::new(vote, old_leader, None);
        if self.raft.handle_transfer_leader(give_up_lease).await.is_err() {
            return;
        }

        let is_last = self.defers_candidacy.load(Ordering::Relaxed);
        let rank = voters.iter().filter(|voter| is_last || **voter < local_id).count();
        let mut next_attempt = started + DETECTION_TIME + CANDIDATE_STAGGER * u32::try_from(rank).unwrap_or(u32::MAX);
        for _ in 0..MAX_ROUNDS {
            loop {
                tokio::select! {
                    biased;
                    () = stop.cancelled() => return,
                    event = events.recv() => match event {
                        Some(Event::Up(peer)) if peer == old_leader => return,
                        Some(Event::Up(_) | Event::Gone(_)) => {}
                        Some(Event::Removed) => return self.stop_campaigning(),
                        None => return,
                    },
                    () = self.until_replaced(old_leader) => return,
                    () = tokio::time::sleep_until(next_attempt) => break,
                }
            }
            if self.raft.trigger().elect(true).await.is_err() {
                return;
            }
            next_attempt = Instant::now() + ROUND_INTERVAL;
        }
    }

    /// Gives the others the first chance in elections for this long. This pacemaker stands only if the cluster has
    /// been without a leader for `LAST_CANDIDATE_DELAY`: a leader that few can reach is better than none.
    pub async fn defer_candidacy(&self, duration: Duration) {
        self.defers_candidacy.store(true, Ordering::Relaxed);
        self.raft.runtime_config().elect(false);

        let deadline = Instant::now() + duration;
        let mut leader_seen = Instant::now();
        let mut ticker = tokio::time::interval(ROUND_INTERVAL);
        let term = self.status().term;
        let leads_again = |status: Status| status.is_leader && status.term > term;
        while ticker.tick().await < deadline && !leads_again(self.status()) && !self.is_removed() {
            if self.has_leader() {
                leader_seen = Instant::now();
            } else if leader_seen.elapsed() >= LAST_CANDIDATE_DELAY {
                leader_seen = Instant::now();
                if self.raft.trigger().elect(true).await.is_err() {
                    break;
                }
            }
        }

        self.defers_candidacy.store(false, Ordering::Relaxed);
        self.raft.runtime_config().elect(!self.is_removed());
    }

    /// Resolves when another pacemaker leads, or none.
    pub(super) async fn until_replaced(&self, old_leader: u64) {
        loop {
            let status = self.status();
            if status.leader != Some(old_leader) {
                return;
            }
            self.leadership_changed(status).await;
        }
    }

    /// Hands over to another leader before this pacemaker stops, so that nothing waits for an election.
    pub async fn hand_over(&self) {
        let group = self.group();
        if let Some(successor) = group.successors().max_by_key(|member| member.matched) {
            self.stay_out_of_elections();
            self.hand_over_to(successor.number).await;
        }
    }

    /// Hands over to a voter that cannot reach this pacemaker, and so cannot ask for its vote or say that it has won.
    ///
    /// This pacemaker would stay a leader that refuses everything. So it votes for the successor unasked. That is safe,
    /// because the vote is counted nowhere, and only rules out other votes. [`Self::defer_candidacy`] must follow.
    pub async fn step_down_for(&self, successor: u64) {
        let before = self.group();
        self.stay_out_of_elections();
        if !self.begin_hand_over(successor).await {
            return;
        }

        host::delay(STEP_DOWN_DELAY).await;
        let ballot = Ballot {
            vote: StoredVote { term: before.term + 1, node: successor, committed: false },
            last: Some(StoredLogId { term: before.term, index: self.group().last }),
            is_transfer: true,
        };
        let answer = self.vote(ballot).await;
        tracing::debug!(successor, ?answer, "voted for the successor");
    }

    /// Without this, a leader stands again if its successor has not won within 300 ms, and competes with it.
    fn stay_out_of_elections(&self) {
        self.raft.runtime_config().elect(false);
    }

    /// Stops leading, and asks this voter to take over. Returns false if Raft has stopped.
    async fn begin_hand_over(&self, successor: u64) -> bool {
        tracing::info!(successor, "handing the cluster over");
        self.raft.trigger().transfer_leader(successor).await.is_ok()
    }

    /// Hands over to this voter. Returns false if no other pacemaker leads in time.
    pub async fn hand_over_to(&self, successor: u64) -> bool {
        if !self.begin_hand_over(successor).await {
            return false;
        }

        let local_id = self.local_id();
        let handed_over = async {
            loop {
                let status = self.status();
                if status.leader.is_some_and(|leader| leader != local_id) {
                    return;
                }
                self.leadership_changed(status).await;
            }
        };

        let is_handed_over = tokio::time::timeout(HAND_OVER_TIMEOUT, handed_over).await.is_ok();
        if !is_handed_over {
            tracing::warn!("no other pacemaker took over the cluster in time");
        }
        is_handed_over
    }

    /// The address of a member, and which log it has; `None` if the group has no such member.
    pub fn address_of(&self, number: u64) -> Option<PeerAddress> {
        self.group().member(number).map(Member::peer_address)
    }
}
