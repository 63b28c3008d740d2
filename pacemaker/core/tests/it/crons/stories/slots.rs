//! When a slot is fired, what happens to missed slots, and which runs the history keeps.

use common::application::MissedPolicy;
use common::time::Timestamp;
use pacemaker_core::limits::CRON_RUNS_KEPT;
use pacemaker_core::records::crons::RunPhase;
use pacemaker_views::crons::views::{self, cron_runs, find_crons};
use pacemaker_views::notifications::alerts;

use crate::crons::world::{CronWorld, HOUR, MINUTE, SECOND, START, cron, key, with_crons};

#[test]
fn cron_fires_at_every_slot_after_its_release_becomes_current() {
    let mut world = CronWorld::new(1);
    let application = world.deploy(&with_crons("hello", vec![cron("tick", "* * * * *")]));

    world.run_for(3 * MINUTE);

    let first = START + 30 * SECOND;
    assert_eq!(world.called_slots("tick"), [first, first + MINUTE, first + 2 * MINUTE]);
    assert!(world.calls.iter().all(|call| call.sent == call.scheduled));
    assert_eq!(world.phases(application, "tick"), [RunPhase::Succeeded; 3]);
    let crons = views::crons(&world.state, application, world.wall()).unwrap();
    assert_eq!(crons[0].next, Some(Timestamp(first + 3 * MINUTE)));
    assert_eq!(crons[0].last.as_ref().unwrap().attempts, 1);
}

#[test]
fn slots_missed_without_a_leader_share_one_record_and_the_schedule_resumes() {
    let mut world = CronWorld::new(1);
    let application = world.deploy(&with_crons("hello", vec![cron("tick", "* * * * *")]));
    world.run_for(MINUTE);
    world.calls.clear();

    world.sleep_for(3 * HOUR);
    world.kill_leader();
    world.run_for(2 * MINUTE);

    // The newest slot was only half a minute old, so it is fired as if it were on time.
    let runs = world.runs(application, "tick");
    assert_eq!(runs[1].phase, RunPhase::Missed);
    assert_eq!(runs[1].count, 179);
    assert_eq!(runs[1].scheduled, Timestamp(START + 90 * SECOND));
    let newest = START + 30 * SECOND + 3 * HOUR;
    assert_eq!(world.called_slots("tick"), [newest, newest + MINUTE, newest + 2 * MINUTE]);
}

#[test]
fn one_run_makes_up_for_all_missed_slots_if_the_policy_is_once() {
    let mut world = CronWorld::new(1);
    let mut once = cron("once", "*/10 * * * *");
    once.missed = MissedPolicy::Once;
    let crons = vec![once, cron("skip", "*/10 * * * *")];
    let application = world.deploy(&with_crons("hello", crons));
    world.run_for(MINUTE);

    world.sleep_for(3 * HOUR);
    world.kill_leader();
    world.run_for(MINUTE);

    assert_eq!(world.called_slots("once"), [START - 30 * SECOND + 3 * HOUR]);
    assert_eq!(world.called_slots("skip"), Vec::<u64>::new());
    let missed = |name: &str| world.runs(application, name)[0].count;
    assert_eq!((missed("once"), missed("skip")), (17, 18));
}

#[test]
fn first_slot_is_not_lost_when_log_time_is_ahead_of_the_wall_clock() {
    let mut world = CronWorld::new(1);
    // The clock was 50 s ahead when the log was written last, and was corrected.
    world.step_clock(50_000);
    world.upload_again();
    world.step_clock(-50_000);
    let application = world.deploy(&with_crons("hello", vec![cron("tick", "* * * * *")]));
    let first = START + 30 * SECOND;

    world.run_for(40 * SECOND);

    assert_eq!(world.called_slots("tick"), [first]);

    world.suspend(application, "tick");
    world.step_clock(50_000);
    world.upload_again();
    world.step_clock(-50_000);
    world.resume(application, "tick");
    world.run_for(MINUTE);
    assert_eq!(world.called_slots("tick"), [first, first + MINUTE]);
}

#[test]
fn history_of_a_cron_is_bounded_and_paged() {
    let mut world = CronWorld::new(1);
    let crons = vec![cron("tick", "* * * * *"), cron("hour", "0 * * * *")];
    let application = world.deploy(&with_crons("hello", crons));

    world.run_for(3 * HOUR);

    assert_eq!(world.runs(application, "tick").len(), CRON_RUNS_KEPT);
    let tick = key("tick");
    let page = cron_runs(&world.state, application, Some(&tick), None, 20);
    let next_page = cron_runs(&world.state, application, Some(&tick), Some(page[19].id), 100);
    assert_eq!((page.len(), next_page.len()), (20, 30));
    assert!(page.iter().chain(&next_page).is_sorted_by(|newer, older| newer.id > older.id));
    let all_runs = cron_runs(&world.state, application, None, None, 100);
    assert_eq!(all_runs.len(), 53);
    assert_eq!(find_crons(&world.state, application, "tick"), [tick]);
}

#[test]
fn a_missed_cron_is_an_alert_until_a_run_has_succeeded() {
    let mut world = CronWorld::new(1);
    let application = world.deploy(&with_crons("hello", vec![cron("tick", "*/10 * * * *")]));
    let is_reported = |world: &CronWorld| {
        alerts::alerts(&world.state, world.wall())
            .into_iter()
            .any(|alert| alert.notification.title.ends_with("was missed"))
    };
    world.run_for(MINUTE);
    world.sleep_for(3 * HOUR);
    world.kill_leader();
    world.run_for(MINUTE);
    assert!(is_reported(&world));

    world.start_run(application, "tick").unwrap();
    assert!(is_reported(&world), "the run has only started");

    world.run_for(MINUTE);
    assert!(!is_reported(&world));
}

#[test]
fn alert_quotes_the_name_of_a_cron_for_the_shell() {
    let mut world = CronWorld::new(1);
    world.deploy(&with_crons("hello", vec![cron("a b", "*/10 * * * *")]));

    world.run_for(MINUTE);
    world.sleep_for(3 * HOUR);
    world.kill_leader();
    world.run_for(MINUTE);

    let alerts = alerts::alerts(&world.state, world.wall());
    assert!(alerts.into_iter().any(|alert| alert.notification.text.contains("/a b'` shows")));
}
