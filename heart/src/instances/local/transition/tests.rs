//! Tests of how each event changes an instance.

use std::collections::BTreeMap;

use super::*;
use crate::instances::local::{BACKOFF_FIRST, KILL_MARGIN};
use crate::instances::plan::HeartAction;
use crate::machine::ports::Ports;
use crate::tests::samples;

const ONE: InstanceId = InstanceId(1);

const ALL_FREE: PortCheck = PortCheck { is_free: |_| true, has_no_listener: |_| true };

const NONE_FREE: PortCheck = PortCheck { is_free: |_| false, has_no_listener: |_| false };

/// A node with one instance that is laid out.
fn node() -> (Local, AssignedInstance) {
    let assigned = samples::instance(1);
    let local = Local {
        instances: BTreeMap::from([(ONE, samples::laid_out(&assigned))]),
        ports: Ports::new(&(100..=109), &[]),
        ..Local::default()
    };
    (local, assigned)
}

fn local_instance(local: &Local) -> &LocalInstance {
    &local.instances[&ONE]
}

fn run(local: &Local) -> u64 {
    local_instance(local).entry.runs
}

fn launch(local: &mut Local, assigned: &AssignedInstance, now: Moment) {
    local.begin_launch(assigned, ALL_FREE, now).unwrap();
    let launched = Event::Launched { instance: ONE, outcome: Ok(samples::process(7)) };
    local.apply(launched, now);
}

fn pass_check(local: &mut Local, now: Moment) {
    let run = run(local);
    let passed = Event::Passed { instance: ONE, run, unready: None };
    local.apply(passed, now);
}

fn end(local: &mut Local, code: FailureCode, now: Moment) {
    let run = run(local);
    let ended = Event::Ended { was_cut_off: false, instance: ONE, run, failure: Some(failure(code, "it ended")) };
    local.apply(ended, now);
}

#[test]
fn crashed_process_restarts_immediately_and_then_with_backoff() {
    let (mut local, assigned) = node();
    let mut waits = Vec::new();
    let mut now = Moment(0);
    for _ in 0..5 {
        launch(&mut local, &assigned, now);
        pass_check(&mut local, now);
        end(&mut local, FailureCode::Exited, now);
        let retry_at = local_instance(&local).retry_at.unwrap();
        waits.push(retry_at.since(now).0);
        now = retry_at;
    }

    assert_eq!(waits, [0, 1000, 2000, 4000, 8000]);
    assert_eq!(local_instance(&local).entry.restarts, 4);
}

#[test]
fn process_whose_shim_was_killed_is_started_again_without_counting_as_crashed() {
    let (mut local, assigned) = node();
    launch(&mut local, &assigned, Moment(0));
    pass_check(&mut local, Moment(0));
    end(&mut local, FailureCode::Exited, Moment(0));

    let mut waits = Vec::new();
    for has_passed in [true, false] {
        launch(&mut local, &assigned, Moment(1000));
        if has_passed {
            pass_check(&mut local, Moment(1000));
        }
        let lost = Event::Ended { was_cut_off: false, instance: ONE, run: run(&local), failure: None };
        local.apply(lost, Moment(1000));
        waits.push(local_instance(&local).retry_at.unwrap().since(Moment(1000)));
    }

    assert_eq!(local_instance(&local).entry.restarts, 1, "the crash before");
    assert_eq!(waits, [BACKOFF_FIRST; 2]);
}

/// The restarts of an instance after three runs of this length, each of which has ended as a worker does by design.
fn restarts_after_planned_ends(assigned: &AssignedInstance, duration: Span) -> u32 {
    let (mut local, _) = node();
    let assignment = samples::assignment(vec![assigned.clone()]);
    let mut now = Moment(0);

    for _ in 0..3 {
        launch(&mut local, assigned, now);
        pass_check(&mut local, now);
        now = now.after(duration);
        let expected = Event::RestartExpected { instance: ONE, run: run(&local) };
        local.apply(expected, now);
        end(&mut local, FailureCode::Exited, now);
        local.add_assigned(&assignment, "boot");
    }

    let instance = local_instance(&local);
    assert_eq!(instance.is_due(now), instance.entry.restarts == 0);
    instance.entry.restarts
}

#[test]
fn worker_that_ends_by_design_is_restarted_at_once_and_is_not_crashing() {
    let web = samples::instance(1);
    let worker = AssignedInstance { standalone: true, ..samples::instance(1) };

    assert_eq!(restarts_after_planned_ends(&worker, Span::seconds(60)), 0);
    assert_eq!(restarts_after_planned_ends(&worker, Span::seconds(1)), 2);
    assert_eq!(restarts_after_planned_ends(&web, Span::seconds(60)), 2);
}

#[test]
fn backoff_resets_after_a_stable_run() {
    let (mut local, assigned) = node();
    for _ in 0..4 {
        launch(&mut local, &assigned, Moment(0));
        pass_check(&mut local, Moment(0));
        end(&mut local, FailureCode::Exited, Moment(0));
    }
    launch(&mut local, &assigned, Moment(0));
    pass_check(&mut local, Moment(0));

    local.reset_restarts(Moment(299_999));
    assert_eq!(local_instance(&local).entry.restarts, 4);

    local.reset_restarts(Moment(300_000));
    assert_eq!(local_instance(&local).entry.restarts, 0);

    end(&mut local, FailureCode::Exited, Moment(300_001));
    assert_eq!(local_instance(&local).retry_at, Some(Moment(300_001)));
}

#[test]
fn failure_is_reported_until_the_next_start_succeeds() {
    let (mut local, assigned) = node();
    launch(&mut local, &assigned, Moment(0));
    end(&mut local, FailureCode::Exited, Moment(0));
    assert_eq!(local_instance(&local).retry_at, Some(Moment(BACKOFF_FIRST.0)));
    assert!(local_instance(&local).entry.failure.is_some());

    launch(&mut local, &assigned, Moment(1000));
    pass_check(&mut local, Moment(1001));

    assert_eq!(local_instance(&local).entry.failure, None);
    assert_eq!(local_instance(&local).entry.restarts, 1);
}

#[test]
fn requested_stop_is_not_a_failure() {
    let (mut local, assigned) = node();
    launch(&mut local, &assigned, Moment(0));
    pass_check(&mut local, Moment(0));
    local.begin_stop(ONE, Moment(30_000).after(KILL_MARGIN));

    end(&mut local, FailureCode::Exited, Moment(10));

    let instance = local_instance(&local);
    assert_eq!(instance.condition, Condition::Idle);
    assert_eq!(instance.entry.failure, None);
    assert_eq!(instance.retry_at, None);
    assert!(instance.entry.needs_startup);
    assert_eq!(instance.entry.port, Some(100));
}

#[test]
fn failed_check_remains_the_reason_after_the_process_exits() {
    let (mut local, assigned) = node();
    launch(&mut local, &assigned, Moment(0));
    let run = run(&local);

    local.apply(
        Event::CheckFailed { instance: ONE, run, failure: failure(FailureCode::NotListening, "silent") },
        Moment(20_000),
    );
    local.begin_stop(ONE, Moment(50_000));
    end(&mut local, FailureCode::Exited, Moment(20_010));

    let reason = local_instance(&local).entry.failure.clone().unwrap();
    assert_eq!(reason.code, FailureCode::NotListening);
    assert_eq!(local_instance(&local).retry_at, Some(Moment(21_010)));
}

#[test]
fn instance_that_stops_listening_is_restarted() {
    let (mut local, assigned) = node();
    launch(&mut local, &assigned, Moment(0));
    pass_check(&mut local, Moment(10));
    let silent =
        Event::CheckFailed { instance: ONE, run: run(&local), failure: failure(FailureCode::NotListening, "silent") };
    let assignment = samples::assignment(vec![assigned]);
    let planned = |local: &Local, now| crate::instances::plan::plan(&assignment, local, now);
    assert_eq!(planned(&local, Moment(11)), []);

    local.apply(silent, Moment(40_000));

    assert_eq!(planned(&local, Moment(40_000)), [HeartAction::Stop(ONE)]);

    local.begin_stop(ONE, Moment(80_000));
    end(&mut local, FailureCode::Exited, Moment(40_010));
    let reason = local_instance(&local).entry.failure.clone().unwrap();
    assert_eq!(reason.code, FailureCode::NotListening);
    let retry_at = local_instance(&local).retry_at.unwrap();
    assert_eq!(planned(&local, retry_at), [HeartAction::Launch(ONE)]);
}

#[test]
fn port_conflict_switches_ports_and_fails_only_on_the_third_try() {
    let (mut local, assigned) = node();
    let mut ports = Vec::new();
    for _ in 0..PORT_TRIES {
        launch(&mut local, &assigned, Moment(0));
        ports.push(local_instance(&local).entry.port.unwrap());
        assert_eq!(local_instance(&local).entry.failure, None);
        end(&mut local, FailureCode::PortTaken, Moment(0));
        assert_eq!(local_instance(&local).entry.port, None);
    }

    assert_eq!(ports, [100, 101, 102]);
    let reason = local_instance(&local).entry.failure.clone().unwrap();
    assert_eq!(reason.code, FailureCode::PortTaken);
    assert_eq!(local_instance(&local).retry_at, Some(Moment(1000)));
}

#[test]
fn a_range_without_a_free_port_is_a_failure() {
    let (mut local, assigned) = node();

    let refused = local.begin_launch(&assigned, NONE_FREE, Moment(5));

    assert!(refused.is_err());
    let instance = local_instance(&local);
    let reason = instance.entry.failure.clone().unwrap();
    assert_eq!(reason.code, FailureCode::NoPort);
    assert_eq!(instance.work, None);
    assert_eq!(instance.retry_at, Some(Moment(1005)));
}

#[test]
fn a_standalone_instance_gets_no_port() {
    let (mut local, mut assigned) = node();
    assigned.standalone = true;

    launch(&mut local, &assigned, Moment(0));

    assert_eq!(local_instance(&local).entry.port, None);
}

#[test]
fn an_event_of_an_earlier_run_changes_nothing() {
    let (mut local, assigned) = node();
    launch(&mut local, &assigned, Moment(0));
    end(&mut local, FailureCode::Exited, Moment(0));
    launch(&mut local, &assigned, Moment(1000));
    let before = local.clone();

    for event in [
        Event::Passed { instance: ONE, run: 1, unready: None },
        Event::Ended { was_cut_off: false, instance: ONE, run: 1, failure: Some(failure(FailureCode::Exited, "late")) },
        Event::Passed { instance: InstanceId(9), run: 1, unready: None },
    ] {
        local.apply(event, Moment(1001));
    }

    assert_eq!(local, before);
}

#[test]
fn a_removed_instance_gives_its_port_back() {
    let (mut local, assigned) = node();
    launch(&mut local, &assigned, Moment(0));
    end(&mut local, FailureCode::Exited, Moment(0));
    let free = local.ports.free_count();

    local.begin_remove(ONE);
    local.apply(Event::Removed { instance: ONE, is_gone: false }, Moment(5));
    assert!(!local_instance(&local).is_removable(Moment(6)));
    assert!(local_instance(&local).is_removable(Moment(1005)));

    local.begin_remove(ONE);
    local.apply(Event::Removed { instance: ONE, is_gone: true }, Moment(1005));

    assert!(local.instances.is_empty());
    assert_eq!(local.ports.free_count(), free + 1);
}

#[test]
fn cancelled_work_is_not_a_failure() {
    let (mut local, assigned) = node();
    local.begin_launch(&assigned, ALL_FREE, Moment(0)).unwrap();
    local.begin_cancel(ONE);

    local.apply(Event::Launched { instance: ONE, outcome: Err(failure(FailureCode::Aborted, "given up")) }, Moment(1));

    assert_eq!(local_instance(&local).entry.failure, None);
    assert_eq!(local_instance(&local).work, None);
}

#[test]
fn returning_to_registered_clears_failures() {
    let (mut local, mut assigned) = node();
    launch(&mut local, &assigned, Moment(0));
    end(&mut local, FailureCode::Exited, Moment(0));
    assigned.goal = InstanceGoal::Registered;

    local.add_assigned(&samples::assignment(vec![assigned]), "boot");

    assert_eq!(local_instance(&local).entry.failure, None);
    assert_eq!(local_instance(&local).retry_at, None);
    assert_eq!(local_instance(&local).entry.restarts, 0);
}

#[test]
fn instance_that_has_started_meanwhile_keeps_its_tmp() {
    let (mut local, assigned) = node();
    launch(&mut local, &assigned, Moment(0));
    let before = local.clone();

    let event = Event::DiskNearlyFull { instance: ONE, pid: None, failure: failure(FailureCode::Disk, "full") };
    local.apply(event, Moment(1));

    assert_eq!(local, before);
}
