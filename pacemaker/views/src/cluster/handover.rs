//! Decides whether another pacemaker should lead, because it has better links than the leader.

use std::collections::{BTreeMap, BTreeSet};

/// For each member that has answered, the members that it cannot reach.
pub type UnreachablePeers = BTreeMap<u64, BTreeSet<u64>>;

/// A pacemaker that should lead, by its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Successor {
    /// It is connected with a majority in both directions, and the leader is not.
    ForMajority(u64),
    /// It reaches every member that the leader reaches, and another one. So it can direct both ends of a broken link.
    AcrossLink(u64),
}

/// The first of the candidates that should lead instead of the leader.
pub fn choose_successor(
    leader: u64,
    voters: &BTreeSet<u64>,
    unreachable: &UnreachablePeers,
    candidates: &[u64],
) -> Option<Successor> {
    let reaches = |from: u64, to: u64| unreachable.get(&from).is_some_and(|peers| !peers.contains(&to));
    let is_connected = |member: u64| {
        let others = voters.iter().filter(|other| reaches(**other, member) && reaches(member, **other));
        others.count() > voters.len() / 2
    };
    let mut connected = candidates.iter().copied().filter(|candidate| is_connected(*candidate));

    let has_complaint = unreachable.values().any(|peers| peers.contains(&leader));
    if has_complaint && !is_connected(leader) {
        return connected.next().map(Successor::ForMajority);
    }

    let own = unreachable.get(&leader)?;
    let reaches_more =
        |candidate: &u64| unreachable.get(candidate).is_some_and(|peers| peers.is_subset(own) && peers != own);
    connected.find(reaches_more).map(Successor::AcrossLink)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The successor of member 1 in a group of three.
    fn successor_if(unreachable: &[(u64, &[u64])]) -> Option<Successor> {
        let unreachable = unreachable.iter().map(|(member, peers)| (*member, peers.iter().copied().collect()));
        choose_successor(1, &[1, 2, 3].into(), &unreachable.collect(), &[2, 3])
    }

    #[test]
    fn a_leader_hands_over_only_to_a_member_that_can_do_better() {
        assert_eq!(successor_if(&[(1, &[]), (2, &[1]), (3, &[1])]), Some(Successor::ForMajority(2)));
        assert_eq!(successor_if(&[(1, &[]), (2, &[1]), (3, &[])]), None, "a majority reaches it");
        assert_eq!(successor_if(&[(1, &[])]), None, "no follower answered");
        assert_eq!(successor_if(&[(1, &[3]), (2, &[1, 3])]), None, "2 would get no vote");
        assert_eq!(successor_if(&[(1, &[]), (2, &[1, 3]), (3, &[1, 2])]), None, "all have a firewall");
    }

    #[test]
    fn a_leader_at_one_end_of_a_broken_link_hands_over_to_the_third_member() {
        assert_eq!(successor_if(&[(1, &[2]), (3, &[])]), Some(Successor::AcrossLink(3)));
        assert_eq!(successor_if(&[(1, &[2]), (3, &[2])]), None, "2 is down");
        assert_eq!(successor_if(&[(1, &[]), (2, &[3]), (3, &[2])]), None, "the leader is the third member");
    }
}
