//! A group that grows from one member to five and shrinks to three others, while processes are killed.

use crate::simulation::disk::Stop;
use crate::simulation::machine::Machine;
use crate::simulation::world::World;

pub(super) async fn grow_and_shrink(world: &World) {
    for id in 2..=5 {
        Machine::new(id, &world.network).start().await;
    }

    for voters in [&[1, 2, 3][..], &[1, 2, 3, 4, 5], &[3, 4, 5]] {
        let victim = world.random.pick(voters);
        // The victim crashes before (0), during (1) or after (2) the change.
        let crash_moment = world.random.within(0..3);
        if crash_moment == 0 {
            world.restart(victim, Stop::Process, 0..600).await;
        }
        let change = world.change_members(voters);
        if crash_moment == 1 {
            let kill = async {
                world.advance(0..400).await;
                world.restart(victim, Stop::PowerTorn, 0..600).await;
            };
            tokio::join!(change, kill);
        } else {
            change.await;
        }
        if crash_moment == 2 {
            world.restart(victim, Stop::PowerTorn, 0..600).await;
        }

        world.advance(200..1_000).await;
        world.check_writable().await;
    }

    // The removed members keep running, but must not disturb the group.
    for id in [1, 2] {
        world.exclude(id);
    }
    let leaders_before = world.checker.leaders();
    world.advance(4_000..6_000).await;
    let changes = world.checker.leaders() - leaders_before;
    if changes > 0 {
        world.checker.violation(format_args!("the leader changed {changes} times after two members were removed"));
    }
}
