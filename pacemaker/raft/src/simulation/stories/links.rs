//! Links that are cut, in one direction or both.

use std::time::Duration;

use crate::simulation::world::World;

/// A majority whose members can reach each other finds a leader within this time, whatever the minority does.
const MAJORITY_WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// Writes must not take longer than this: a follower that does not answer affects no other machine.
const HUNG_PEER_WRITE_TIMEOUT: Duration = Duration::from_millis(500);
/// If the pacemaker that should take over does not, this costs one election.
const LOST_HANDOVER_WRITE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn partition_leader(world: &World) {
    for _ in 0..2 {
        let leader = world.some_leader().await;
        let others = world.others(&[leader]);
        world.network.partition(&[leader], &others);
        world.majority_writes(&others, MAJORITY_WRITE_TIMEOUT).await;
        world.advance(1_000..8_000).await;
        world.network.clear();
        world.advance(100..2_000).await;
    }
}

pub(super) async fn one_way(world: &World) {
    let can_send_first = world.random.chance(50);
    for can_send in [can_send_first, !can_send_first] {
        let leader = world.some_leader().await;
        let others = world.others(&[leader]);
        for &other in &others {
            if can_send {
                world.network.cut(other, leader);
            } else {
                world.network.cut(leader, other);
            }
        }

        world.majority_writes(&others, MAJORITY_WRITE_TIMEOUT).await;
        world.advance(1_000..4_000).await;
        world.network.clear();
        world.advance(100..2_000).await;
    }
}

/// Each cut may change the leader at most once. In an outage at Cloudflare, the leader kept changing.
pub(super) async fn bridge(world: &World) {
    for _ in 0..2 {
        let leader = world.some_leader().await;
        let others = world.others(&[leader]);
        let is_leader_bridge = world.random.chance(34);
        let (left, right) =
            if is_leader_bridge { (others[0], others[1]) } else { (leader, world.random.pick(&others)) };

        let leaders_before = world.checker.leaders();
        world.network.partition(&[left], &[right]);
        for _ in 0..4 {
            world.advance(800..1_600).await;
            world.majority_writes(&world.ids(), MAJORITY_WRITE_TIMEOUT).await;
        }

        let changes = world.checker.leaders() - leaders_before;
        if changes > 1 {
            world.checker.violation(format_args!(
                "the leader changed {changes} times while {left} and {right} could not reach each other"
            ));
        }

        world.network.clear();
        world.advance(100..1_000).await;
    }
}

pub(super) async fn swizzle(world: &World) {
    for _ in 0..3 {
        let mut links = Vec::new();
        let ids = world.ids();
        for _ in 0..ids.len() * 2 {
            let from = world.random.pick(&ids);
            let to = world.random.pick(&ids);
            if from != to {
                world.network.cut(from, to);
                links.push((from, to));
                world.advance(0..500).await;
            }
        }

        while !links.is_empty() {
            let at = world.random.within(0..links.len() as u64);
            let (from, to) = links.swap_remove(usize::try_from(at).expect("an index fits"));
            world.network.reconnect(from, to);
            world.advance(0..500).await;
        }

        world.check_writable().await;
    }
}

/// A process accepts everything, but does nothing. The others must not wait for it, and if leadership is handed to it,
/// they must take it back.
pub(super) async fn hung_peer(world: &World) {
    for is_handed_over in [false, true] {
        let leader = world.some_leader().await;
        let hung = world.random.pick(&world.others(&[leader]));
        world.machine(hung).pause();
        world.advance(500..1_500).await;
        if is_handed_over {
            world.hand_over(leader, hung).await;
        }

        let others = world.others(&[hung]);
        for _ in 0..4 {
            let limit = if is_handed_over { LOST_HANDOVER_WRITE_TIMEOUT } else { HUNG_PEER_WRITE_TIMEOUT };
            world.majority_writes(&others, limit).await;
            world.advance(100..500).await;
        }

        world.machine(hung).resume();
        world.advance(300..2_000).await;
    }
}
