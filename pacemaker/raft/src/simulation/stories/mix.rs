//! Crashes, power failures, pauses, cut links, bad networks and slow disks, in random order.

use std::time::Duration;

use crate::simulation::disk::{Failure, Stop};
use crate::simulation::world::World;

/// How many faults there are in a run.
const FAULTS_PER_RUN: usize = 25;

pub(super) async fn random_faults(world: &World) {
    for _ in 0..FAULTS_PER_RUN {
        inject_fault(world).await;
        world.advance(20..900).await;
    }
}

async fn inject_fault(world: &World) {
    let ids = world.ids();
    let id = world.random.pick(&ids);
    let machine = world.machine(id);
    match world.random.within(0..14) {
        0 => machine.stop(Stop::Process),
        1 => machine.stop(Stop::Power),
        2 => machine.stop(Stop::PowerTorn),
        3 => machine.disk.fail(world.random.within(1..30), Failure::Power),
        4 => {
            let after = world.random.within(1..30);
            let mode = if world.random.chance(50) { Failure::Error } else { Failure::Kept };
            machine.disk.fail(after, mode);
        }
        5 => machine.pause(),
        6 => machine.resume(),
        7 => {
            let other = world.random.pick(&ids);
            world.network.cut(id, other);
            if world.random.chance(60) {
                world.network.cut(other, id);
            }
        }
        8 => world.network.partition(&[id], &world.others(&[id])),
        9 => {
            world.network.clear();
            let mut conditions = world.network.conditions();
            conditions.loss = world.random.within(0..30);
            conditions.duplicated = world.random.within(0..30);
            conditions.slow = world.random.within(0..30);
        }
        10 => machine.slow_down(world.random.milliseconds(1..500)),
        11 => {
            if let Some(leader) = world.leader() {
                world.hand_over(leader, id).await;
            }
        }
        // Repairs are more frequent than any single fault.
        _ => {
            world.network.clear();
            machine.slow_down(Duration::from_millis(1));
            for machine in world.network.machines() {
                machine.resume();
                machine.start().await;
            }
        }
    }
}
