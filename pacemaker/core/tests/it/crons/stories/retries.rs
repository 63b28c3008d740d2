//! Attempts that fail: when they are made again, and when a cron is shown as failing.

use crate::crons::world::{CronWorld, HOUR, MINUTE, SECOND, cron, with_crons};
use pacemaker_core::records::crons::RunPhase;
use pacemaker_views::applications::view::application_view;
use pacemaker_views::crons::views::failing_crons;

#[test]
fn failed_attempts_are_retried_with_exponential_backoff() {
    let mut world = CronWorld::new(1);
    let mut tick = cron("tick", "0 * * * *");
    tick.retries = 8;
    let application = world.deploy(&with_crons("hello", vec![tick]));
    world.fails_one_in = 1;
    world.duration = (0, 0);

    world.run_for(HOUR + 30 * MINUTE);

    let sent: Vec<u64> = world.calls.iter().map(|call| call.sent.0).collect();
    let delays: Vec<u64> = sent.windows(2).map(|pair| (pair[1] - pair[0]) / SECOND).collect();
    assert_eq!(delays, [1, 2, 4, 8, 16, 32, 60, 60]);
    let run = &world.runs(application, "tick")[0];
    assert_eq!((run.phase, run.attempts), (RunPhase::Failed, 9));
    assert!(!run.words.is_empty());
}

#[test]
fn cron_that_fails_three_times_in_a_row_is_shown_until_it_succeeds() {
    let mut world = CronWorld::new(1);
    let application = world.deploy(&with_crons("hello", vec![cron("tick", "* * * * *")]));
    world.fails_one_in = 1;
    world.run_for(2 * MINUTE);
    assert_eq!(failing_crons(&world.state), []);

    world.run_for(MINUTE);

    let failing = failing_crons(&world.state);
    assert_eq!(failing.len(), 1);
    assert_eq!(failing[0].0, application);
    assert_eq!(failing[0].1.cron, "web/tick");
    assert_eq!(failing[0].1.failures, 3);
    let view = application_view(&world.state, application, common::public_url::RouterPorts::plain(80)).unwrap();
    assert_eq!(view.failing_crons, [failing[0].1.clone()]);

    world.fails_one_in = 0;
    world.run_for(MINUTE);
    assert_eq!(failing_crons(&world.state), []);
}

#[test]
fn retry_is_dropped_if_it_does_not_start_in_time() {
    let mut world = CronWorld::new(1);
    let mut tick = cron("tick", "0 * * * *");
    tick.retries = 10;
    let application = world.deploy(&with_crons("hello", vec![tick]));
    world.fails_one_in = 1;
    world.run_for(HOUR - 20 * SECOND);
    let call_count = world.calls.len();

    world.sleep_for(72 * HOUR - MINUTE);
    world.kill_leader();
    world.run_for(SECOND);

    assert_eq!(world.calls.len(), call_count);
    let run = &world.runs(application, "tick")[0];
    assert_eq!(run.phase, RunPhase::Failed);
    assert!(run.words.contains("not tried again"), "{run:?}");
}
