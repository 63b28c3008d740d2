//! Wall clocks that are moved, or run too fast or too slow.

use std::time::Duration;

use crate::simulation::disk::Stop;
use crate::simulation::world::World;

/// The milliseconds of a day.
const DAY_MILLIS: i64 = 24 * 3_600 * 1_000;
/// How many milliseconds a bad clock gains or loses per second.
const DRIFT_MILLIS_PER_SECOND: i64 = 100;
/// Writes must not take longer than this: a wrong clock affects nothing but the time in the log.
const SKEWED_WRITE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Moves the leader's clock and then a follower's forward and back, and makes them too fast and too slow.
pub(super) async fn set_clocks(world: &World) {
    for (offset, rate) in [
        (DAY_MILLIS, 0),
        (-DAY_MILLIS, 0),
        (-DAY_MILLIS, DRIFT_MILLIS_PER_SECOND),
        (DAY_MILLIS, -DRIFT_MILLIS_PER_SECOND),
        (0, 0),
    ] {
        let leader = world.some_leader().await;
        let follower = world.random.pick(&world.others(&[leader]));
        let leaders_before = world.checker.leaders();

        for id in [leader, follower] {
            world.machine(id).set_clock(offset, rate);
            for _ in 0..2 {
                let earlier = world.log_time();
                world.advance(100..600).await;
                world.majority_writes(&world.ids(), SKEWED_WRITE_TIMEOUT).await;
                if world.log_time() <= earlier {
                    world.checker.violation(format_args!("the time in the log has stopped at {earlier}"));
                }
            }
        }

        let changes = world.checker.leaders() - leaders_before;
        if changes > 0 {
            world
                .checker
                .violation(format_args!("the leader changed {changes} times because clocks were moved by {offset} ms"));
        }

        // The time in the log must continue under another leader, whose clock may be a day behind.
        world.restart(leader, Stop::Process, 50..800).await;
        world.advance(200..1_500).await;
    }
}
