//! Processes that end, machines that lose power, and processes that are paused.

use crate::simulation::disk::{Failure, Stop};
use crate::simulation::world::World;

pub(super) async fn kill_leader(world: &World) {
    for _ in 0..4 {
        let leader = world.some_leader().await;
        world.restart(leader, Stop::Process, 50..2_000).await;
        world.advance(0..1_500).await;
    }
}

pub(super) async fn kill_all(world: &World) {
    for _ in 0..3 {
        for id in world.ids() {
            world.machine(id).stop(Stop::Process);
        }
        for id in world.ids() {
            world.advance(0..700).await;
            world.machine(id).start().await;
        }
        world.advance(200..2_000).await;
    }
}

/// On the first machine, the power fails during a flush; on the others, at any time.
pub(super) async fn power_loss(world: &World) {
    for count in 1..=3 {
        let leader = world.some_leader().await;
        let mut ids = world.ids();
        ids.sort_by_key(|&id| (id != leader, id));
        if world.random.chance(50) {
            ids.reverse();
        }
        ids.truncate(count);

        let first = world.machine(ids[0]);
        first.disk.fail(world.random.within(1..20), Failure::Power);
        for _ in 0..100 {
            world.advance(5..10).await;
            if first.running().is_none() {
                break;
            }
        }

        for &id in &ids {
            let mode = world.random.pick(&[Stop::Power, Stop::PowerTorn]);
            world.machine(id).stop(mode);
        }

        world.advance(0..800).await;
        for &id in &ids {
            world.machine(id).start().await;
            world.advance(0..500).await;
        }
        world.advance(300..2_000).await;
    }
}

pub(super) async fn pause_leader(world: &World) {
    for _ in 0..2 {
        let leader = world.some_leader().await;
        world.machine(leader).pause();
        world.advance(3_000..6_000).await;
        world.machine(leader).resume();
        world.advance(200..2_000).await;
    }
}
