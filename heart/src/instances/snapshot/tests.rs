//! Tests of the reported state of an instance in each condition.

use common::instance::{Failure, FailureCode};
use common::protocol::ProtocolVersion;

use super::*;
use crate::failure::failure;
use crate::machine::clock::Moment;
use crate::tests::samples;

fn check(instance: &LocalInstance, goal: Option<InstanceGoal>, expected: InstanceState) {
    assert_eq!(state(instance, goal), expected);
}

fn in_condition(condition: Condition) -> LocalInstance {
    let mut instance = samples::laid_out(&samples::instance(1));
    instance.entry.runs = 1;
    instance.condition = condition;
    instance
}

fn failed(code: FailureCode) -> Failure {
    failure(code, "why")
}

const RUNNING: Option<InstanceGoal> = Some(InstanceGoal::Running);
const REGISTERED: Option<InstanceGoal> = Some(InstanceGoal::Registered);

#[test]
fn an_instance_is_allocated_until_it_is_laid_out() {
    let instance = samples::local_instance(&samples::instance(1));
    check(&instance, RUNNING, InstanceState::Allocated);

    let laid_out = samples::laid_out(&samples::instance(1));
    check(&laid_out, REGISTERED, InstanceState::Registered);
}

#[test]
fn instance_stays_registered_while_startup_commands_run() {
    let mut instance = samples::laid_out(&samples::instance(1));
    instance.work = Some(Work::Launching);
    check(&instance, RUNNING, InstanceState::Registered);

    instance.entry.needs_startup = false;
    check(&instance, RUNNING, InstanceState::Starting);
}

#[test]
fn a_process_starts_runs_and_stops() {
    let process = samples::process(7);
    check(&in_condition(Condition::Starting(process.clone())), RUNNING, InstanceState::Starting);
    let running = Condition::Running { process: process.clone(), since: Moment(0) };
    check(&in_condition(running), RUNNING, InstanceState::Running);
    let stopping = Condition::Stopping { process, kill_at: Moment(1), reason: StopReason::NotWanted };
    check(&in_condition(stopping), REGISTERED, InstanceState::Stopping);
    check(&in_condition(Condition::Idle), REGISTERED, InstanceState::Stopped);
    check(&in_condition(Condition::Idle), None, InstanceState::Stopped);
}

#[test]
fn failed_start_is_reported_before_its_process_exits() {
    let process = samples::process(7);
    let failing =
        in_condition(Condition::Failing { process: process.clone(), failure: failed(FailureCode::NotListening) });
    check(&failing, RUNNING, InstanceState::Failed);
    let stopping = in_condition(Condition::Stopping {
        process,
        kill_at: Moment(1),
        reason: StopReason::Failed(failed(FailureCode::NotListening)),
    });
    check(&stopping, RUNNING, InstanceState::Failed);

    let report = instance_report(InstanceId(1), &stopping, RUNNING);
    assert_eq!(report.failure, Some(failed(FailureCode::NotListening)));
    assert_eq!(report.pid, Some(8));
}

#[test]
fn port_conflict_is_reported_only_after_the_last_try() {
    let mut instance =
        in_condition(Condition::Failing { process: samples::process(7), failure: failed(FailureCode::PortTaken) });
    check(&instance, RUNNING, InstanceState::Starting);

    instance.ports_lost = 2;
    check(&instance, RUNNING, InstanceState::Failed);
}

#[test]
fn crash_is_still_reported_while_the_process_starts_again() {
    let mut instance = in_condition(Condition::Starting(samples::process(7)));
    instance.entry.failure = Some(failed(FailureCode::Exited));

    let report = instance_report(InstanceId(1), &instance, RUNNING);

    assert_eq!(report.state, InstanceState::Starting);
    assert_eq!(report.failure, Some(failed(FailureCode::Exited)));
}

#[test]
fn failure_is_reported_while_waiting_to_retry() {
    let mut instance = in_condition(Condition::Idle);
    instance.entry.failure = Some(failed(FailureCode::Exited));

    check(&instance, RUNNING, InstanceState::Failed);
    check(&instance, REGISTERED, InstanceState::Stopped);
    check(&instance, None, InstanceState::Stopped);

    instance.entry.is_laid_out = false;
    check(&instance, REGISTERED, InstanceState::Failed);
}

#[test]
fn snapshot_lists_everything_on_the_node() {
    let local = Local {
        instances: [1, 2].map(|id| (InstanceId(id), samples::local_instance(&samples::instance(id)))).into(),
        ..Local::default()
    };
    let assignment = samples::assignment(vec![samples::instance(1)]);

    let snapshot = Snapshot::of(Some(&assignment), &local);

    let states: Vec<_> = snapshot.instances.iter().map(|report| (report.id.0, report.state)).collect();
    assert_eq!(states, [(1, InstanceState::Allocated), (2, InstanceState::Stopped)]);
    assert_eq!(snapshot.assignment, Generation(1));
}

#[test]
fn only_running_processes_of_an_older_or_unknown_protocol_have_an_older_supervisor() {
    let mut local = Local::default();
    for (id, protocol) in [(1, None), (2, Some(ProtocolVersion::PREVIOUS)), (3, Some(ProtocolVersion::CURRENT))] {
        let process = ProcessRecord { protocol, ..samples::process(7) };
        local.instances.insert(InstanceId(id), in_condition(Condition::Running { process, since: Moment(0) }));
    }
    local.instances.insert(InstanceId(4), in_condition(Condition::Idle));

    let snapshot = Snapshot::of(None, &local);

    assert_eq!(snapshot.older_supervisors, [InstanceId(1), InstanceId(2)].into());
}
