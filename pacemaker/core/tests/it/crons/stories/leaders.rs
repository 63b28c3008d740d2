//! Leaders that die or are deposed between a slot and its outcome.

use common::time::Span;
use pacemaker_core::command::{Command, Outcome, ReportCronRuns};
use pacemaker_core::records::crons::RunPhase;
use pacemaker_core::records::crons::decision::{CronGrant, CronReport, CronResult};
use pacemaker_views::crons::calls::cron_call;

use crate::crons::world::{CronWorld, HOUR, MINUTE, SECOND, START, cron, with_crons};

#[test]
fn next_leader_fires_a_slot_that_the_dead_leader_had_not_recorded() {
    let mut world = CronWorld::new(1);
    world.deploy(&with_crons("hello", vec![cron("tick", "* * * * *")]));
    world.run_for(20 * SECOND);
    world.sleep_for(11 * SECOND);
    assert!(world.decisions().is_some());

    world.kill_leader();
    world.run_for(30 * SECOND);

    assert_eq!(world.called_slots("tick"), [START + 30 * SECOND]);
}

#[test]
fn slot_recorded_by_a_dead_leader_is_reported_and_not_fired_again() {
    let mut world = CronWorld::new(1);
    let application = world.deploy(&with_crons("hello", vec![cron("tick", "* * * * *")]));
    world.run_for(20 * SECOND);
    world.sleep_for(11 * SECOND);
    let command = world.decisions().unwrap();
    assert_eq!(world.commit(&command).len(), 1);

    world.kill_leader();
    world.run_for(20 * SECOND);

    assert_eq!(world.called_slots("tick"), Vec::<u64>::new());
    let runs = world.runs(application, "tick");
    assert_eq!(runs[0].phase, RunPhase::Lost);
    assert!(runs[0].words.contains("nobody knows"), "{runs:?}");
}

#[test]
fn retries_deliver_the_same_run_at_least_once() {
    let mut world = CronWorld::new(1);
    let mut tick = cron("tick", "0 * * * *");
    tick.retries = 2;
    tick.timeout = Span::seconds(10);
    let application = world.deploy(&with_crons("hello", vec![tick]));
    world.duration = (5 * SECOND, 5 * SECOND);
    world.run_for(HOUR - 28 * SECOND);
    assert_eq!(world.calls.len(), 1);

    world.kill_leader();
    world.run_for(MINUTE);

    let attempts: Vec<_> = world.calls.iter().map(|call| (call.run, call.attempt)).collect();
    let run = world.calls[0].run;
    assert_eq!(attempts, [(run, 1), (run, 2)]);
    // The first request may have continued until its timeout.
    assert!(world.calls[1].sent >= world.calls[0].sent.after(Span::seconds(10)));
    assert_eq!(world.phases(application, "tick"), [RunPhase::Succeeded]);
}

#[test]
fn outcome_reported_by_a_deposed_leader_is_accepted() {
    let mut world = CronWorld::new(1);
    let application = world.deploy(&with_crons("hello", vec![cron("tick", "0 * * * *")]));
    world.duration = (20 * SECOND, 20 * SECOND);
    world.run_for(HOUR - 25 * SECOND);
    assert_eq!(world.phases(application, "tick"), [RunPhase::Running]);

    world.elect();
    world.run_for(MINUTE);

    assert_eq!(world.phases(application, "tick"), [RunPhase::Succeeded]);
}

#[test]
fn decision_of_a_deposed_leader_has_no_effect() {
    let mut world = CronWorld::new(1);
    world.deploy(&with_crons("hello", vec![cron("tick", "* * * * *")]));
    world.run_for(20 * SECOND);
    world.sleep_for(11 * SECOND);
    let stale = world.decisions().unwrap();
    world.elect();
    world.run_for(SECOND);

    let granted = world.commit(&stale);

    assert_eq!(granted, []);
    assert_eq!(world.called_slots("tick").len(), 1);
}

#[test]
fn grant_that_reaches_a_leader_after_it_was_deposed_is_ignored() {
    let mut world = CronWorld::new(1);
    let mut tick = cron("tick", "0 * * * *");
    tick.retries = 2;
    tick.timeout = Span::seconds(20);
    let application = world.deploy(&with_crons("hello", vec![tick]));
    world.run_for(HOUR - 31 * SECOND);
    world.sleep_for(2 * SECOND);
    let command = world.decisions().unwrap();
    let grants = world.commit(&command);
    let deposed = world.leader;

    world.kill_leader();
    world.duration = (10 * SECOND, 10 * SECOND);
    world.run_for(25 * SECOND);

    let run = world.runs(application, "tick")[0].clone();
    assert_eq!((run.phase, run.attempts), (RunPhase::Running, 2));
    assert_eq!(cron_call(&world.state, grants[0], deposed), None);
    let current = CronGrant { run: run.id, attempt: 2 };
    assert_eq!(cron_call(&world.state, current, deposed), None);
    assert!(cron_call(&world.state, current, world.leader).is_some());

    let reports = [1, 2].map(|attempt| CronReport {
        run: run.id,
        attempt,
        instance: None,
        status: None,
        ended: world.wall(),
        duration: Span(0),
        result: CronResult::Lost,
        words: "not sent".to_owned(),
    });
    let command = Command::ReportCronRuns(ReportCronRuns { runner: deposed, reports: reports.to_vec() });
    let stale = vec![run.id; 2];
    let outcome = world.apply(&command);
    assert_eq!(outcome, Ok(Outcome::CronRunsReported { stale }));

    world.run_for(10 * SECOND);
    assert_eq!(world.phases(application, "tick"), [RunPhase::Succeeded]);
    assert_eq!(world.calls.len(), 1);
}
