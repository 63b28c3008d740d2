//! Decides which nodes vote in the Raft group: pure rules for the leader's membership task.
//!
//! The number of voters should be odd (1, 3, 5). An even number tolerates no more failures than the odd number below
//! it, and needs one more disk for each write. So learners wait until enough of them have caught up for the next odd
//! number. These rules never demote a voter.

use std::collections::BTreeSet;

use common::id::NodeId;

/// More voters slow down every write, and tolerate more failures than anyone plans for.
const VOTERS_MAX: usize = 5;

/// The learners that should become voters, together in one change. Empty if there are none.
///
/// `caught_up` are learners whose log is as complete as the voters'. The lowest IDs are promoted, so that
/// every leader makes the same choice.
pub fn wanted_voters(voters: &BTreeSet<NodeId>, caught_up: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let Some(missing) = next_odd(voters.len()).checked_sub(voters.len()) else {
        return BTreeSet::new();
    };

    let learners: BTreeSet<NodeId> = caught_up.difference(voters).copied().collect();
    if voters.is_empty() || learners.len() < missing {
        return BTreeSet::new();
    }
    learners.into_iter().take(missing).collect()
}

/// True if `node` may be removed, because a majority of the remaining voters is alive.
///
/// A learner may always be removed, and the only voter never.
pub fn may_remove(voters: &BTreeSet<NodeId>, live: &BTreeSet<NodeId>, node: NodeId) -> bool {
    if !voters.contains(&node) {
        return true;
    }

    let remaining_voters = || voters.iter().filter(|voter| **voter != node);
    let alive = remaining_voters().filter(|voter| live.contains(voter)).count();
    alive.saturating_mul(2) > remaining_voters().count()
}

/// The next higher number of voters: 1, 3 or 5.
fn next_odd(voters: usize) -> usize {
    match voters {
        0 => 1,
        1 | 2 => 3,
        3 | 4 => VOTERS_MAX,
        more => more,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_become_one_then_three_then_five_and_never_more() {
        for (voters, caught_up, promoted) in [
            (&[1][..], &[][..], &[][..]),
            (&[1], &[2], &[]),
            (&[1], &[2, 3], &[2, 3]),
            (&[1], &[2, 3, 4, 5], &[2, 3]),
            (&[1, 2], &[3], &[3]),
            (&[1, 2], &[3, 4], &[3]),
            (&[1, 2, 3], &[4], &[]),
            (&[1, 2, 3], &[4, 5, 6], &[4, 5]),
            (&[1, 2, 3, 4], &[7], &[7]),
            (&[1, 2, 3, 4, 5], &[6, 7], &[]),
            (&[1, 2, 3, 4, 5, 6], &[7], &[]),
            (&[], &[1, 2, 3], &[]),
            // A voter that is also listed as a learner is not promoted again.
            (&[1, 2, 3], &[3, 4], &[]),
        ] {
            assert_eq!(
                wanted_voters(&nodes(voters), &nodes(caught_up)),
                nodes(promoted),
                "{voters:?} with {caught_up:?}"
            );
        }
    }

    #[test]
    fn removal_keeps_a_live_majority_of_the_rest() {
        for (voters, live, node, is_allowed) in [
            (&[1][..], &[1][..], 1, false),
            (&[1, 2], &[1, 2], 2, true),
            (&[1, 2], &[1], 2, true),
            (&[1, 2], &[2], 2, false),
            (&[1, 2, 3], &[1, 2, 3], 3, true),
            // Two voters remain, and a majority of two needs both.
            (&[1, 2, 3], &[1, 3], 3, false),
            (&[1, 2, 3], &[1, 2], 3, true),
            (&[1, 2, 3, 4, 5], &[1, 2, 5], 5, false),
            (&[1, 2, 3, 4, 5], &[1, 2, 3], 5, true),
            // A learner may be removed whichever voters are alive.
            (&[1, 2, 3], &[], 4, true),
        ] {
            assert_eq!(
                may_remove(&nodes(voters), &nodes(live), NodeId(node)),
                is_allowed,
                "{node} of {voters:?}, {live:?} alive"
            );
        }
    }

    fn nodes(numbers: &[u64]) -> BTreeSet<NodeId> {
        numbers.iter().copied().map(NodeId).collect()
    }
}
