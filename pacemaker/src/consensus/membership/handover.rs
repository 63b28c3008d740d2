//! A leader with broken links hands over to a pacemaker with better links.
//!
//! Behind a firewall, or at an address that the others do not know, a leader still sends its heartbeats, so no follower
//! holds an election. But no report and no change reaches it. So it asks the followers whom they can reach.
//!
//! Afterwards, the new leader cannot reach the old leader either, so the old leader's state stays behind. The same
//! holds for any follower behind a firewall. Such a pacemaker refuses requests, so that its clients, including its own
//! heart and router, use another pacemaker.
//!
//! A leader that has lost its link to only one pacemaker hands over too. Only a third pacemaker can see both ends of
//! that link, and keep each database where its application reaches it.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::replace;
use std::time::Duration;

use common::id::NodeId;
use pacemaker_raft::peer::{Group, MemberStatus};
use pacemaker_views::cluster::handover::{Successor, choose_successor};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Members;

/// A member that has not answered for this long counts as unreachable: four pings in a row were lost.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(2);
/// The time between two questions to the followers, and how long they may take to answer.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A former leader lets the others stand first in elections for this long: enough to find and fix the cause.
const ELECTION_HOLDOFF: Duration = Duration::from_secs(30 * 60);
/// A leader hands over because of one broken link once that has lasted this long. The pacemakers notice the death and
/// the return of a machine at different moments, and neither should cause an election.
const BROKEN_LINK_AFTER: Duration = Duration::from_secs(3);

impl Members {
    /// The members that this pacemaker has not reached for a while.
    pub(super) fn unreachable(&self) -> BTreeSet<u64> {
        let is_silent =
            |number: &u64| self.peers.quick_link(*number).is_some_and(|link| link.silent_for() >= UNREACHABLE_AFTER);
        self.proposer.group().members.into_iter().map(|member| member.number).filter(is_silent).collect()
    }

    /// The leader that cannot reach this pacemaker, if there is one.
    pub(crate) fn cut_off_leader(&self) -> Option<NodeId> {
        *self.unheard_leader.borrow()
    }

    /// For how long this pacemaker has had no leader. None if it has one, or has had none since its start.
    pub(crate) fn leaderless_for(&self) -> Option<Duration> {
        let seen = (*self.leader_seen.borrow())?;
        (!self.proposer.has_leader()).then(|| seen.elapsed())
    }

    /// True if this leader is about to hand over, so that its successor should decide about failovers.
    pub(crate) async fn expects_handover(&self) -> bool {
        let unreachable = self.unreachable();
        if unreachable.is_empty() {
            return false;
        }

        let group = self.proposer.group();
        let mut reachable = group.clone();
        reachable.members.retain(|member| !unreachable.contains(&member.number));
        self.better_leader(&group, self.query_all(&reachable, CHECK_INTERVAL).await).is_some()
    }

    /// Compares which peers the members can reach. If this pacemaker is cut off, it hands over or refuses requests.
    /// Never returns.
    pub(super) async fn watch_links(&self) {
        let handed_over = Notify::new();
        let holdoff = async {
            loop {
                handed_over.notified().await;
                self.proposer.defer_candidacy(ELECTION_HOLDOFF).await;
            }
        };

        tokio::join!(self.check_links(&handed_over), holdoff);
    }

    async fn check_links(&self, handed_over: &Notify) {
        let mut ticker = host::ticker(CHECK_INTERVAL);
        // Each finding must be made twice, because a member that was stalled has not heard from any other.
        let mut has_successor_since = None;
        let mut was_cut_off = false;

        loop {
            ticker.tick().await;
            let group = self.proposer.group();
            if group.members.len() <= 1 {
                self.record_cut_off(None);
                self.proposer.group_changed(&group).await;
                ticker.reset();
                continue;
            }

            if self.proposer.has_leader() {
                self.leader_seen.send_replace(Some(Instant::now()));
            }

            let statuses = self.query_all(&group, CHECK_INTERVAL).await;
            let cut_off = find_cut_off_leader(&group, &statuses);
            let is_cut_off_confirmed = replace(&mut was_cut_off, cut_off.is_some());
            self.record_cut_off(if is_cut_off_confirmed { cut_off } else { None });

            let successor = if cut_off.is_none() { self.better_leader(&group, statuses) } else { None };
            let previous_finding = has_successor_since.take();
            let Some(successor) = successor else { continue };

            let since = previous_finding.unwrap_or_else(Instant::now);
            if previous_finding.is_some() && self.hand_over(successor, since).await {
                handed_over.notify_one();
            } else {
                has_successor_since = Some(since);
            }
        }
    }

    /// Hands over, unless the reason is too new. Returns true if it has.
    async fn hand_over(&self, successor: Successor, found_at: Instant) -> bool {
        let successor = match successor {
            Successor::ForMajority(successor) => {
                tracing::error!(
                    successor,
                    "most pacemakers cannot reach this leader, so it hands over: \
                     check this machine's firewall, and `advertise`"
                );
                successor
            }
            Successor::AcrossLink(successor) if found_at.elapsed() >= BROKEN_LINK_AFTER => {
                tracing::warn!(successor, "another pacemaker reaches a member that this leader cannot: handing over");
                successor
            }
            Successor::AcrossLink(_) => return false,
        };

        self.proposer.step_down_for(successor).await;
        true
    }

    fn record_cut_off(&self, leader: Option<NodeId>) {
        match (self.unheard_leader.send_replace(leader), leader) {
            (None, Some(leader)) => tracing::error!(
                %leader,
                "the leader cannot reach this pacemaker, so it refuses requests: \
                 check this machine's firewall, and `advertise`"
            ),
            (Some(_), None) => tracing::info!("this pacemaker accepts requests again"),
            (None, None) | (Some(_), Some(_)) => {}
        }
    }

    fn better_leader(&self, group: &Group, statuses: BTreeMap<u64, MemberStatus>) -> Option<Successor> {
        let unreachable = statuses.into_iter().map(|(member, status)| (member, status.unreached.unwrap_or_default()));
        let ready = group.successors().filter(|member| self.has_caught_up(group, member));
        let candidates: Vec<u64> = ready.map(|member| member.number).collect();
        choose_successor(group.own, &group.voters(), &unreachable.collect(), &candidates)
    }
}

/// The leader, if it cannot reach this pacemaker.
fn find_cut_off_leader(group: &Group, statuses: &BTreeMap<u64, MemberStatus>) -> Option<NodeId> {
    statuses.iter().find_map(|(member, status)| {
        let is_leader = status.leads_in.is_some_and(|term| term >= group.term);
        (is_leader && status.unreached.as_ref()?.contains(&group.own)).then_some(NodeId(*member))
    })
}
