//! Wall clocks that are set forward and back.

use std::collections::BTreeMap;

use common::application::MissedPolicy;
use common::time::Timestamp;

use super::world::{CronWorld, DAY, HOUR, MINUTE, START, cron, with_crons};

fn signed(milliseconds: u64) -> i64 {
    i64::try_from(milliseconds).unwrap()
}

/// A world with crons for each minute, hour and day, with each of the two policies for missed slots.
fn world() -> CronWorld {
    let mut world = CronWorld::new(1);
    let crons = [("minute", "* * * * *"), ("hour", "0 * * * *"), ("day", "0 12 * * *")]
        .into_iter()
        .flat_map(|(name, runspec)| {
            let skip = cron(&format!("{name}-skip"), runspec);
            let mut once = cron(&format!("{name}-once"), runspec);
            once.missed = MissedPolicy::Once;
            [skip, once]
        })
        .collect();
    world.deploy(&with_crons("hello", crons));
    world.run_for(2 * MINUTE);
    world
}

/// Runs the leader without advancing the time, and counts the requests of each cron.
fn immediate_calls(world: &mut CronWorld) -> BTreeMap<String, usize> {
    let before = world.calls.len();
    world.run_leader();

    let mut counts = BTreeMap::new();
    for call in &world.calls[before..] {
        *counts.entry(call.cron.to_string()).or_default() += 1;
    }
    counts
}

fn each_slot_is_fired_at_most_once(world: &CronWorld) {
    let duplicates: Vec<_> = world.first_attempts().into_iter().filter(|(_, count)| *count > 1).collect();
    assert_eq!(duplicates, []);
}

#[test]
fn clock_jump_triggers_at_most_one_request_per_cron() {
    for step in [HOUR, DAY, 3 * HOUR + 7 * MINUTE] {
        for sign in [1, -1] {
            let mut world = world();
            world.step_clock(sign * signed(step));

            let forward = immediate_calls(&mut world);
            world.run_for(10 * MINUTE);
            world.step_clock(-sign * signed(step));
            let backward = immediate_calls(&mut world);
            world.run_for(2 * HOUR);

            assert!(forward.values().all(|count| *count <= 1), "{forward:?}");
            assert!(backward.values().all(|count| *count <= 1), "{backward:?}");
            each_slot_is_fired_at_most_once(&world);
        }
    }
}

#[test]
fn schedule_resumes_immediately_after_a_fast_clock_is_corrected() {
    for step in [HOUR, DAY, 400 * DAY] {
        let mut world = world();
        world.step_clock(signed(step));
        world.run_for(10 * MINUTE);
        world.step_clock(-signed(step));
        world.calls.clear();

        world.run_for(DAY);

        // What was fired while the clock was ahead is not fired again.
        let fired_ahead = if step > DAY { 0 } else { 11 };
        assert_eq!(world.called_slots("minute-skip").len(), 24 * 60 - fired_ahead);
        assert_eq!(world.called_slots("hour-skip").len(), 24);
        assert_eq!(world.called_slots("day-skip").len(), 1);
        each_slot_is_fired_at_most_once(&world);
    }
}

#[test]
fn slot_that_passed_only_on_a_wrong_clock_fires_at_the_right_time() {
    let mut world = world();
    // Noon passes on a clock that is a day ahead, and is missed; nothing was fired.
    world.step_clock(signed(DAY));
    world.run_for(10 * MINUTE);
    world.step_clock(-signed(DAY));
    world.calls.clear();

    world.run_for(DAY);

    let noon = START / DAY * DAY + 12 * HOUR;
    assert_eq!(world.called_slots("day-skip"), [noon]);
}

#[test]
fn correcting_a_slow_clock_fires_no_slot_twice() {
    let mut world = world();
    world.run_for(2 * HOUR);
    world.step_clock(-signed(HOUR));
    world.run_for(30 * MINUTE);
    let before = world.calls.len();

    world.step_clock(signed(HOUR));
    let burst = immediate_calls(&mut world);
    world.run_for(10 * MINUTE);

    assert!(burst.values().all(|count| *count <= 1), "{burst:?}");
    assert!(world.calls.len() > before);
    each_slot_is_fired_at_most_once(&world);
}

#[test]
fn alternating_leaders_with_clocks_an_hour_apart_fire_no_slot_twice() {
    let mut world = world();

    for round in 0..20 {
        world.elect();
        world.offset = if round % 2 == 0 { signed(HOUR) } else { 0 };
        let burst = immediate_calls(&mut world);
        assert!(burst.values().all(|count| *count <= 1), "{burst:?}");
        world.run_for(3 * MINUTE);
    }

    world.offset = 0;
    world.calls.clear();
    world.run_for(3 * HOUR);

    // At most an hour of slots was fired ahead of time. After that hour, the cron fires every minute again.
    assert!(world.called_slots("minute-skip").len() >= 100);
    each_slot_is_fired_at_most_once(&world);
}

#[test]
fn small_clock_corrections_have_no_effect() {
    let mut world = world();
    world.calls.clear();
    let first = world.real.0 / MINUTE * MINUTE + MINUTE;
    for round in 0..60_u64 {
        world.step_clock(if round % 3 == 0 { -400 } else { 200 });
        world.run_for(MINUTE);
    }

    let called = world.called_slots("minute-skip");

    let expected: Vec<u64> = (0..called.len() as u64).map(|slot| first + slot * MINUTE).collect();
    assert_eq!(called, expected);
    assert!((59..=61).contains(&called.len()));
}

#[test]
fn clock_jump_does_not_duplicate_an_in_flight_request() {
    for step in [HOUR, DAY] {
        for sign in [1, -1] {
            let mut world = CronWorld::new(1);
            let mut slow = cron("slow", "* * * * *");
            slow.retries = 3;
            world.deploy(&with_crons("hello", vec![slow]));
            world.duration = (4 * MINUTE, 4 * MINUTE);
            world.run_for(MINUTE);
            assert_eq!(world.calls.len(), 1);

            world.step_clock(sign * signed(step));
            world.run_for(20 * MINUTE);

            let calls: Vec<(Timestamp, Timestamp)> = world.calls.iter().map(|call| (call.sent, call.ends)).collect();
            assert!(calls.len() >= 4, "the schedule goes on: {calls:?}");
            assert!(calls.windows(2).all(|pair| pair[0].1 <= pair[1].0), "{calls:?}");
        }
    }
}

#[test]
fn three_hour_pause_does_not_cause_a_burst_of_runs() {
    let mut world = world();
    world.sleep_for(3 * HOUR);

    let burst = immediate_calls(&mut world);

    let expected: Vec<(&str, usize)> = vec![("web/hour-once", 1), ("web/minute-once", 1), ("web/minute-skip", 1)];
    let burst: Vec<(&str, usize)> = burst.iter().map(|(name, count)| (name.as_str(), *count)).collect();
    assert_eq!(burst, expected);
    each_slot_is_fired_at_most_once(&world);
}
