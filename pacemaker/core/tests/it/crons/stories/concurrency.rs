//! The limits on concurrent cron requests, and which slots wait when a limit is reached.

use common::application::Overlap;
use pacemaker_core::limits::CRON_RUNNING_PER_APPLICATION;
use pacemaker_core::records::crons::RunPhase;
use pacemaker_core::records::crons::decision::SkipReason;

use crate::crons::world::{Call, CronWorld, HOUR, MINUTE, SECOND, START, cron, with_crons};

#[test]
fn concurrent_cron_requests_are_limited_per_application() {
    let mut world = CronWorld::new(1);
    let crons = (0..100).map(|number| cron(&format!("c{number:02}"), "0 * * * *")).collect();
    world.deploy(&with_crons("many", crons));
    world.deploy(&with_crons("other", vec![cron("tick", "0 * * * *")]));
    world.duration = (5 * SECOND, 5 * SECOND);

    world.run_for(HOUR - 30 * SECOND);

    let limit = usize::try_from(CRON_RUNNING_PER_APPLICATION).unwrap();
    assert_eq!(world.calls.len(), limit + 1);
    assert_eq!(world.called_slots("tick").len(), 1);

    world.run_for(10 * SECOND);
    assert_eq!(world.calls.len(), 101);
}

#[test]
fn queued_slots_run_when_capacity_frees_up() {
    let mut world = CronWorld::new(1);
    let crons = (0..100).map(|number| cron(&format!("c{number:02}"), "0 * * * *"));
    world.deploy(&with_crons("many", crons.collect()));
    world.duration = (60 * SECOND, 60 * SECOND);

    world.run_for(HOUR + 2 * MINUTE);

    assert_eq!(world.calls.len(), 100);
    assert_eq!(world.first_attempts().len(), 100);
}

#[test]
fn queued_slots_run_however_long_they_wait() {
    let mut world = CronWorld::new(1);
    world.check_every = 100;
    for application in 0..20 {
        let crons = (0..32).map(|number| cron(&format!("c{number:02}"), "0 * * * *"));
        world.deploy(&with_crons(&format!("app{application}"), crons.collect()));
    }
    world.run_for(HOUR - 30 * SECOND - 1);
    world.sleep_for(1);

    // Ten plans, which take longer than a slot may be late.
    while let Some(command) = world.decisions() {
        for grant in world.commit(&command) {
            world.send(grant);
        }
        world.sleep_for(10 * SECOND);
    }

    assert_eq!(world.calls.len(), 20 * 32);
    assert_eq!(world.first_attempts().len(), 20 * 32);
}

#[test]
fn queued_slots_survive_a_leader_change() {
    let mut world = CronWorld::new(1);
    let crons = (0..100).map(|number| cron(&format!("c{number:02}"), "0 * * * *"));
    world.deploy(&with_crons("many", crons.collect()));
    world.duration = (90 * SECOND, 90 * SECOND);
    world.run_for(HOUR - 30 * SECOND);
    let limit = usize::try_from(CRON_RUNNING_PER_APPLICATION).unwrap();
    assert_eq!(world.calls.len(), limit);

    // The leader changes twice, and the second successor must also know that the slots are queued.
    for _ in 0..2 {
        world.run_for(35 * SECOND);
        world.sleep_for(15 * SECOND);
        world.elect();
    }
    world.run_for(MINUTE);

    assert_eq!(world.calls.len(), 100);
    assert_eq!(world.first_attempts().len(), 100);
}

#[test]
fn slots_queued_before_a_long_outage_are_missed() {
    let mut world = CronWorld::new(1);
    let crons = (0..100).map(|number| cron(&format!("c{number:02}"), "0 * * * *"));
    let application = world.deploy(&with_crons("many", crons.collect()));
    world.duration = (60 * SECOND, 60 * SECOND);
    world.run_for(HOUR);

    world.sleep_for(10 * MINUTE);
    world.elect();
    world.run_for(MINUTE);

    let limit = usize::try_from(CRON_RUNNING_PER_APPLICATION).unwrap();
    assert_eq!(world.calls.len(), limit);
    assert_eq!(world.phases(application, "c99"), [RunPhase::Missed]);
}

#[test]
fn slot_queued_under_a_fast_clock_still_counts_as_missed() {
    let mut world = CronWorld::new(1);
    let application = world.deploy(&with_crons("many", vec![cron("tick", "0 * * * *")]));
    world.limit(0);
    world.step_clock(10 * 60_000);
    world.run_for(HOUR - 5 * MINUTE - 30 * SECOND);
    assert_eq!(world.calls.len(), 0);

    // There is no leader when the hour arrives in real time.
    world.sleep_for(6 * MINUTE);
    world.step_clock(-10 * 60_000);
    world.elect();
    world.run_for(MINUTE);

    assert_eq!(world.called_slots("tick"), Vec::<u64>::new());
    assert_eq!(world.phases(application, "tick"), [RunPhase::Missed]);
}

#[test]
fn slot_still_queued_when_the_next_is_due_is_reported_as_skipped() {
    let mut world = CronWorld::new(1);
    let limit = usize::try_from(CRON_RUNNING_PER_APPLICATION).unwrap();
    let mut crons: Vec<_> = (0..limit).map(|number| cron(&format!("c{number:02}"), "0 1 * * *")).collect();
    crons.push(cron("tick", "0-4 1 * * *"));
    let application = world.deploy(&with_crons("many", crons));
    world.duration = (200 * SECOND, 200 * SECOND);

    world.run_for(HOUR + 10 * MINUTE);

    let first = START + HOUR - 30 * SECOND;
    assert_eq!(world.called_slots("tick"), [first + 3 * MINUTE]);
    let runs = world.runs(application, "tick");
    let phases: Vec<_> = runs.iter().map(|run| (run.phase, run.count)).collect();
    assert_eq!(
        phases,
        [
            (RunPhase::Skipped(SkipReason::NoRoom), 3),
            (RunPhase::Succeeded, 1),
            (RunPhase::Skipped(SkipReason::Overlap), 1)
        ]
    );
    assert!(runs[0].words.contains("concurrent requests"), "{runs:?}");
}

#[test]
fn replaced_run_frees_capacity_for_its_successor() {
    let mut world = CronWorld::new(1);
    let limit = usize::try_from(CRON_RUNNING_PER_APPLICATION).unwrap();
    let crons = (0..limit).map(|number| {
        let mut hung = cron(&format!("c{number:02}"), "*/2 * * * *");
        hung.overlap = Overlap::Replace;
        hung
    });
    world.deploy(&with_crons("hung", crons.collect()));
    world.duration = (300 * SECOND, 300 * SECOND);

    world.run_for(4 * MINUTE);

    assert_eq!(world.calls.len(), 2 * limit);
    let on_time = |call: &Call| call.sent == call.scheduled;
    assert!(world.calls.iter().all(on_time), "{:?}", world.calls);
}

#[test]
fn one_application_cannot_use_all_cron_capacity() {
    let mut world = CronWorld::new(1);
    let crons = (0..20).map(|number| cron(&format!("c{number:02}"), "0 * * * *"));
    world.deploy(&with_crons("many", crons.collect()));
    world.deploy(&with_crons("other", vec![cron("tick", "2 * * * *")]));
    world.duration = (299 * SECOND, 299 * SECOND);
    world.limit(10);

    world.run_for(HOUR + 2 * MINUTE);

    // `tick` runs once before the other crons begin, and once while they run.
    assert_eq!(world.called_slots("tick").len(), 2);
    assert_eq!(world.calls.len(), 2 + 5);
}
