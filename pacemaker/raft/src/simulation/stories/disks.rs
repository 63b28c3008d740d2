//! Disks that fail, lose data, fill up, or are slow.

use std::time::Duration;

use crate::simulation::disk::{Failure, Stop};
use crate::simulation::world::World;

/// Writes must not take longer than this: a follower's slow disk affects only that follower.
const SLOW_FOLLOWER_WRITE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// After a failed flush, the process must end, and then continue with what is really on disk.
pub(super) async fn flush_fails(world: &World) {
    for _ in 0..3 {
        let leader = world.some_leader().await;
        let id = world.random.pick(&[leader, world.others(&[leader])[0]]);
        let machine = world.machine(id);
        let mode = world.random.pick(&[Failure::Error, Failure::Kept]);
        machine.disk.fail(world.random.within(1..10), mode);

        let mut is_running = true;
        for _ in 0..200 {
            world.advance(5..15).await;
            is_running = machine.running().is_some();
            if !is_running {
                break;
            }
        }
        if is_running {
            world.checker.violation(format_args!("{id} continues after a failed flush"));
        }

        world.advance(100..1_500).await;
        machine.stop(Stop::Process);
        machine.start().await;
        world.advance(200..1_500).await;

        if world.random.chance(50) {
            // Everything that the machine has read and acknowledged since then must be on disk.
            machine.stop(Stop::Power);
            machine.start().await;
            world.advance(200..1_500).await;
        }
    }
}

/// Damages fewer than half of the machines. A damaged machine must stay out, or do no harm.
pub(super) async fn bit_flip(world: &World) {
    let leader = world.some_leader().await;
    let victim = world.random.pick(&[leader, world.others(&[leader])[0]]);
    let machine = world.machine(victim);

    let modes = [Stop::Process, Stop::Power, Stop::PowerTorn];
    machine.stop(world.random.pick(&modes));
    if world.random.chance(70) {
        machine.disk.damage();
    } else {
        machine.snapshots.damage(world.random.number());
    }
    world.advance(0..2_000).await;

    // If the damage was harmless, the victim starts, and may be elected again.
    let writers = if machine.start().await {
        world.ids()
    } else {
        world.exclude(victim);
        world.others(&[victim])
    };

    world.advance(500..2_000).await;
    world.majority_writes(&writers, Duration::from_secs(5)).await;
}

pub(super) async fn slow_disk(world: &World) {
    for is_leader in [false, true] {
        let leader = world.some_leader().await;
        let id = if is_leader { leader } else { world.random.pick(&world.others(&[leader])) };
        let leaders_before = world.checker.leaders();
        let flush = world.random.milliseconds(100..2_000);
        world.machine(id).slow_down(flush);

        for _ in 0..6 {
            let limit = if is_leader {
                // One flush may be in progress, and another one follows.
                flush * 3 + Duration::from_secs(3)
            } else {
                SLOW_FOLLOWER_WRITE_TIMEOUT
            };
            world.majority_writes(&world.ids(), limit).await;
            world.advance(100..600).await;
        }

        let changes = world.checker.leaders() - leaders_before;
        if changes > 1 {
            world
                .checker
                .violation(format_args!("the leader changed {changes} times because {id} flushes in {flush:?}"));
        }

        world.machine(id).slow_down(Duration::from_millis(1));
        world.advance(2_000..4_000).await;
    }
}

pub(super) async fn full_disk(world: &World) {
    for _ in 0..2 {
        let leader = world.some_leader().await;
        let id = world.random.pick(&[leader, world.others(&[leader])[0]]);
        let machine = world.machine(id);
        machine.disk.fill();
        machine.snapshots.set_full(true);
        world.advance(600..4_000).await;
        world.majority_writes(&world.ids(), Duration::from_secs(5)).await;

        machine.disk.repair();
        machine.snapshots.set_full(false);
        world.advance(300..1_000).await;
        if machine.running().is_none() {
            world.checker.violation(format_args!("{id} has ended because its disk was full"));
        }
    }
}
