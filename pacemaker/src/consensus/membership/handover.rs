//! A leader that most pacemakers cannot reach hands over to one that they can.
//!
//! Behind a firewall, or at an address that the others do not know, a leader still sends its heartbeats, so no follower
//! holds an election. But no report and no change reaches it. So it asks the followers whom they can reach.
//!
//! Afterwards, the new leader cannot reach the old leader either, so the old leader's state stays behind. The same
//! holds for any follower behind a firewall. Such a pacemaker refuses requests, so that its clients, including its own
//! heart and router, use another pacemaker.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::replace;
use std::time::Duration;

use common::id::NodeId;
use pacemaker_raft::peer::{Group, MemberStatus};
use tokio::sync::Notify;

use super::Members;

/// A member that has not answered for this long counts as unreachable: four pings in a row were lost.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(2);
/// The time between two questions to the followers, and how long they may take to answer.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A former leader lets the others stand first in elections for this long: enough to find and fix the cause.
const ELECTION_HOLDOFF: Duration = Duration::from_secs(30 * 60);

/// For each member that has answered, the members that it cannot reach.
type UnreachablePeers = BTreeMap<u64, BTreeSet<u64>>;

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
        let mut had_successor = false;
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

            let statuses = self.query_all(&group, CHECK_INTERVAL).await;
            let cut_off = find_cut_off_leader(&group, &statuses);
            let is_cut_off_confirmed = replace(&mut was_cut_off, cut_off.is_some());
            self.record_cut_off(if is_cut_off_confirmed { cut_off } else { None });

            let successor = if cut_off.is_none() { self.better_leader(&group, statuses) } else { None };
            let is_successor_confirmed = replace(&mut had_successor, successor.is_some());
            if is_successor_confirmed && let Some(successor) = successor {
                tracing::error!(
                    successor,
                    "most pacemakers cannot reach this leader, so it hands over: \
                     check this machine's firewall, and `advertise`"
                );
                self.proposer.step_down_for(successor).await;
                handed_over.notify_one();
                had_successor = false;
            }
        }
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

    fn better_leader(&self, group: &Group, statuses: BTreeMap<u64, MemberStatus>) -> Option<u64> {
        let unreachable = statuses.into_iter().map(|(member, status)| (member, status.unreached.unwrap_or_default()));
        let ready = group.successors().filter(|member| self.has_caught_up(group, member));
        choose_successor(group.own, &group.voters(), &unreachable.collect(), ready.map(|member| member.number))
    }
}

/// The leader, if it cannot reach this pacemaker.
fn find_cut_off_leader(group: &Group, statuses: &BTreeMap<u64, MemberStatus>) -> Option<NodeId> {
    statuses.iter().find_map(|(member, status)| {
        let is_leader = status.leads_in.is_some_and(|term| term >= group.term);
        (is_leader && status.unreached.as_ref()?.contains(&group.own)).then_some(NodeId(*member))
    })
}

/// The first candidate that is connected with a majority in both directions, if the leader is not.
fn choose_successor(
    leader: u64,
    voters: &BTreeSet<u64>,
    unreachable: &UnreachablePeers,
    mut candidates: impl Iterator<Item = u64>,
) -> Option<u64> {
    let reaches = |from: u64, to: u64| unreachable.get(&from).is_some_and(|peers| !peers.contains(&to));
    let is_connected = |member: u64| {
        let others = voters.iter().filter(|other| reaches(**other, member) && reaches(member, **other));
        others.count() * 2 > voters.len()
    };

    let has_complaint = unreachable.values().any(|peers| peers.contains(&leader));
    if !has_complaint || is_connected(leader) {
        return None;
    }

    candidates.find(|candidate| is_connected(*candidate))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The successor of member 1 in a group of three.
    fn successor_if(unreachable: &[(u64, &[u64])]) -> Option<u64> {
        let unreachable = unreachable.iter().map(|(member, peers)| (*member, peers.iter().copied().collect()));
        choose_successor(1, &[1, 2, 3].into(), &unreachable.collect(), [2, 3].into_iter())
    }

    #[test]
    fn a_leader_hands_over_only_to_a_member_that_can_do_better() {
        assert_eq!(successor_if(&[(1, &[]), (2, &[1]), (3, &[1])]), Some(2));
        assert_eq!(successor_if(&[(1, &[]), (2, &[1]), (3, &[])]), None, "a majority reaches it");
        assert_eq!(successor_if(&[(1, &[])]), None, "no follower answered");
        assert_eq!(successor_if(&[(1, &[3]), (2, &[1, 3])]), None, "2 would get no vote");
        assert_eq!(successor_if(&[(1, &[]), (2, &[1, 3]), (3, &[1, 2])]), None, "all have a firewall");
    }
}
