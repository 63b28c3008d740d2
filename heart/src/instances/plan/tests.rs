//! Tests of the plan: single cases, and properties in a simulated node.

use std::collections::BTreeMap;

use common::assignment::AssignedInstance;
use common::instance::{Failure, FailureCode};
use common::time::Span;
use proptest::prelude::*;

use super::*;
use crate::failure::failure;
use crate::instances::local::{Event, LocalBuild, StopReason};
use crate::machine::ports::{PortCheck, Ports};
use crate::tests::samples;

const NOW: Moment = Moment(10_000);
const ONE: InstanceId = InstanceId(1);

const ALL_FREE: PortCheck = PortCheck { is_free: |_| true, has_no_listener: |_| true };

fn check(assigned: Option<AssignedInstance>, local_instance: LocalInstance, expected: &[HeartAction]) {
    let local = Local { instances: BTreeMap::from([(ONE, local_instance)]), ..Local::default() };
    let assignment = samples::assignment(assigned.into_iter().collect());
    assert_eq!(plan(&assignment, &local, NOW), expected);
}

fn in_condition(condition: Condition) -> LocalInstance {
    let mut local_instance = samples::laid_out(&samples::instance(1));
    local_instance.condition = condition;
    local_instance
}

fn running() -> Condition {
    Condition::Running { process: samples::process(7), since: Moment(0) }
}

fn stopping(kill_at: Moment) -> Condition {
    Condition::Stopping { process: samples::process(7), kill_at, reason: StopReason::NotWanted }
}

fn failed() -> Failure {
    failure(FailureCode::Exited, "it ended")
}

fn registered() -> AssignedInstance {
    AssignedInstance { goal: InstanceGoal::Registered, ..samples::instance(1) }
}

#[test]
fn a_new_instance_is_laid_out_then_launched() {
    let assigned = samples::instance(1);

    check(Some(assigned.clone()), samples::local_instance(&assigned), &[HeartAction::LayOut(ONE)]);
    check(Some(assigned.clone()), samples::laid_out(&assigned), &[HeartAction::Launch(ONE)]);
}

#[test]
fn registered_instance_is_laid_out_but_not_launched() {
    let assigned = registered();

    check(Some(assigned.clone()), samples::local_instance(&assigned), &[HeartAction::LayOut(ONE)]);
    check(Some(assigned.clone()), samples::laid_out(&assigned), &[]);
    check(Some(assigned), in_condition(running()), &[HeartAction::Stop(ONE)]);
}

#[test]
fn instance_in_its_desired_state_needs_no_action() {
    check(Some(samples::instance(1)), in_condition(running()), &[]);
    let starting = in_condition(Condition::Starting(samples::process(7)));
    check(Some(samples::instance(1)), starting, &[]);
}

#[test]
fn an_unassigned_instance_is_stopped_then_removed() {
    check(None, in_condition(running()), &[HeartAction::Stop(ONE)]);
    check(None, in_condition(stopping(Moment(10_001))), &[]);
    check(None, in_condition(stopping(NOW)), &[HeartAction::Kill(ONE)]);
    check(None, in_condition(Condition::Idle), &[HeartAction::Remove(ONE)]);
}

#[test]
fn unassigned_instance_is_removed_without_waiting_for_its_backoff() {
    let mut local_instance = in_condition(Condition::Idle);
    local_instance.entry.failure = Some(failed());
    local_instance.retry_at = Some(Moment(300_000));

    check(None, local_instance.clone(), &[HeartAction::Remove(ONE)]);

    local_instance.retry_removal_at = Some(Moment(11_000));
    check(None, local_instance, &[]);
}

#[test]
fn failed_instance_waits_for_its_retry_time() {
    let mut local_instance = in_condition(Condition::Idle);
    local_instance.retry_at = Some(Moment(10_001));
    check(Some(samples::instance(1)), local_instance.clone(), &[]);

    local_instance.retry_at = Some(NOW);
    check(Some(samples::instance(1)), local_instance.clone(), &[HeartAction::Launch(ONE)]);

    local_instance.entry.is_laid_out = false;
    check(Some(samples::instance(1)), local_instance, &[HeartAction::LayOut(ONE)]);
}

#[test]
fn a_process_that_failed_its_check_is_stopped() {
    let failing = Condition::Failing { process: samples::process(7), failure: failed() };
    check(Some(samples::instance(1)), in_condition(failing.clone()), &[HeartAction::Stop(ONE)]);
    check(None, in_condition(failing), &[HeartAction::Stop(ONE)]);
}

#[test]
fn work_that_is_no_longer_needed_is_cancelled() {
    let with_work = |work| {
        let mut local_instance = in_condition(Condition::Idle);
        local_instance.work = Some(work);
        local_instance
    };
    let cancel_task = [HeartAction::CancelTask(ONE)];

    check(Some(samples::instance(1)), with_work(Work::LayingOut), &[]);
    check(Some(registered()), with_work(Work::LayingOut), &[]);
    check(None, with_work(Work::LayingOut), &cancel_task);
    check(Some(samples::instance(1)), with_work(Work::Launching), &[]);
    check(Some(registered()), with_work(Work::Launching), &cancel_task);
    check(None, with_work(Work::Launching), &cancel_task);
    check(None, with_work(Work::Canceling), &[]);
    check(None, with_work(Work::Removing), &[]);
}

#[test]
fn instance_is_replaced_when_its_code_changes() {
    let mut assigned = samples::instance(1);
    assigned.package = samples::package("other");

    check(Some(assigned.clone()), in_condition(running()), &[HeartAction::Stop(ONE)]);
    check(Some(assigned), in_condition(Condition::Idle), &[HeartAction::Remove(ONE)]);
}

#[test]
fn exclusive_instances_obey_the_fence() {
    let mut exclusive = samples::instance(1);
    exclusive.exclusive = true;
    let check = |fence, local_instance: LocalInstance, expected: &[HeartAction]| {
        let mut local = Local { instances: BTreeMap::from([(ONE, local_instance)]), ..Local::default() };
        local.fence = fence;
        let assignment = samples::assignment(vec![exclusive.clone()]);
        assert_eq!(plan(&assignment, &local, NOW), expected);
    };

    check(Fence::Open, in_condition(Condition::Idle), &[HeartAction::Launch(ONE)]);
    check(Fence::Unconfirmed, in_condition(Condition::Idle), &[]);
    check(Fence::Unconfirmed, in_condition(running()), &[]);
    check(Fence::Closed, in_condition(running()), &[HeartAction::Stop(ONE)]);
    check(Fence::Closed, in_condition(Condition::Idle), &[]);
}

#[test]
fn manifest_grace_period_applies_unless_the_node_is_fenced() {
    let mut exclusive = samples::instance(1);
    exclusive.exclusive = true;
    exclusive.stop.grace = Span::seconds(30);
    let mut local =
        Local { instances: BTreeMap::from([(ONE, samples::local_instance(&exclusive))]), ..Local::default() };
    let assignment = samples::assignment(vec![exclusive]);

    assert_eq!(kill_at(&assignment, &local, ONE, NOW), Moment(55_000));
    local.fence = Fence::Closed;
    assert_eq!(kill_at(&assignment, &local, ONE, NOW), Moment(11_000));
}

#[test]
fn long_grace_period_is_shortened_once_if_the_leader_asks_or_the_worker_must_start_again() {
    let worker = AssignedInstance { task_grace: Some(Span::seconds(3_600)), ..samples::instance(1) };
    let replaced = AssignedInstance { goal: InstanceGoal::Registered, ..worker.clone() };
    let mut removed = samples::assignment(Vec::new());
    removed.shortened_grace.insert(ONE, ShorteningReason::Requested);
    let due = |assignment: &Assignment, deadline: Moment| {
        let local = Local { instances: BTreeMap::from([(ONE, in_condition(stopping(deadline)))]), ..Local::default() };
        due_shortenings(assignment, &local, NOW)
    };
    let in_an_hour = NOW.after(Span::seconds(3_600));

    assert_eq!(due(&samples::assignment(vec![replaced]), in_an_hour), []);
    assert_eq!(due(&samples::assignment(vec![worker]), in_an_hour), [(ONE, ShorteningReason::Restart)]);
    assert_eq!(due(&removed, in_an_hour), [(ONE, ShorteningReason::Requested)]);
    assert_eq!(due(&removed, shortened_kill_at(NOW)), []);
}

#[test]
fn builds_start_once_and_are_later_cancelled_or_forgotten() {
    let job = JobId(3);
    let mut assignment = samples::assignment(Vec::new());
    assignment.builds = vec![samples::build(3)];
    let mut local = Local::default();
    assert_eq!(plan(&assignment, &local, NOW), [HeartAction::Build(job)]);

    let mut build =
        LocalBuild { kind: ProcessKind::Build, state: BuildState::Running, is_aborted: false, tools: Vec::new() };
    local.builds.insert(job, build.clone());
    assert_eq!(plan(&assignment, &local, NOW), []);

    assignment.builds.clear();
    assert_eq!(plan(&assignment, &local, NOW), [HeartAction::AbortBuild(job)]);

    build.is_aborted = true;
    local.builds.insert(job, build.clone());
    assert_eq!(plan(&assignment, &local, NOW), []);

    build.state = BuildState::Failed { failure: failed() };
    local.builds.insert(job, build);
    assert_eq!(plan(&assignment, &local, NOW), [HeartAction::ForgetBuild(job)]);
}

/// A node whose tasks succeed or fail as the test decides.
struct Model {
    assignment: Assignment,
    local: Local,
    now: Moment,
    next_pid: u32,
}

impl Model {
    fn new() -> Self {
        Self {
            assignment: samples::assignment(Vec::new()),
            local: Local { ports: Ports::new(&(100..=120), &[]), ..Local::default() },
            now: Moment(0),
            next_pid: 10,
        }
    }

    /// Carries out the plan, and returns how often it names each instance.
    fn act(&mut self) -> BTreeMap<InstanceId, usize> {
        let mut action_counts = BTreeMap::new();
        self.local.add_assigned(&self.assignment, "boot");

        for action in plan(&self.assignment, &self.local, self.now) {
            let id = match action {
                HeartAction::LayOut(id) => {
                    self.local.begin_lay_out(id);
                    id
                }
                HeartAction::Launch(id) => {
                    let assigned = self.assignment.instances.iter().find(|assigned| assigned.id == id);
                    let started = self.local.begin_launch(assigned.unwrap(), ALL_FREE, self.now);
                    assert!(started.is_ok());
                    id
                }
                HeartAction::CancelTask(id) => {
                    self.local.begin_cancel(id);
                    id
                }
                HeartAction::Stop(id) | HeartAction::Kill(id) => {
                    let deadline = kill_at(&self.assignment, &self.local, id, self.now);
                    self.local.begin_stop(id, deadline);
                    id
                }
                HeartAction::Remove(id) => {
                    self.local.begin_remove(id);
                    id
                }
                HeartAction::ClearTemporary(_) => unreachable!("the model has no disk"),
                HeartAction::Build(_) | HeartAction::AbortBuild(_) | HeartAction::ForgetBuild(_) => {
                    unreachable!("the model has no builds")
                }
            };
            *action_counts.entry(id).or_default() += 1;
        }
        action_counts
    }

    /// Ends an instance's task, with or without success, or changes the state of its process.
    fn advance(&mut self, instance: InstanceId, succeeds: bool) {
        let Some(local_instance) = self.local.instances.get(&instance) else {
            return;
        };

        let run = local_instance.entry.runs;
        let outcome = if succeeds { Ok(()) } else { Err(failed()) };
        self.next_pid += 2;
        let process = samples::process(self.next_pid);

        let event = match (local_instance.work, &local_instance.condition) {
            (Some(Work::LayingOut), _) => Event::LaidOut { instance, outcome },
            (Some(Work::Launching), _) => Event::Launched { instance, outcome: outcome.map(|()| process) },
            (Some(Work::Canceling), _) if local_instance.entry.is_laid_out => Event::Launched {
                instance,
                outcome: outcome.map(|()| process).map_err(|_| failure(FailureCode::Aborted, "given up")),
            },
            (Some(Work::Canceling), _) => {
                Event::LaidOut { instance, outcome: outcome.map_err(|_| failure(FailureCode::Aborted, "given up")) }
            }
            (Some(Work::Removing), _) => Event::Removed { instance, is_gone: succeeds },
            (Some(Work::Clearing), _) => Event::Cleared { instance },
            (None, Condition::Idle) => return,
            (None, Condition::Starting(_)) if succeeds => Event::Passed { instance, run, unready: None },
            (None, Condition::Starting(_)) => {
                Event::CheckFailed { instance, run, failure: failure(FailureCode::PortTaken, "taken") }
            }
            (None, _) => Event::Ended { was_cut_off: false, instance, run, failure: Some(failed()) },
        };

        self.local.apply(event, self.now);
    }

    fn converge(&mut self) {
        for _ in 0..1000 {
            self.act();
            let ids: Vec<InstanceId> = self.local.instances.keys().copied().collect();
            for id in ids {
                let is_up = matches!(self.local.instances[&id].condition, Condition::Running { .. });
                if !is_up {
                    self.advance(id, true);
                }
            }
            if let Some(deadline) = self.local.next_deadline(self.now) {
                self.now = deadline;
            }
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// The IDs of the assigned instances, each with whether it should run.
    Assign(Vec<(u64, bool)>),
    /// The ID of an instance that advances, and whether it succeeds.
    Happen(u64, bool),
    Wait(u64),
    Fence(u8),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        2 => prop::collection::btree_map(1_u64..6, any::<bool>(), 0..6)
            .prop_map(|instances| Step::Assign(instances.into_iter().collect())),
        8 => (1_u64..6, any::<bool>()).prop_map(|(id, succeeds)| Step::Happen(id, succeeds)),
        2 => (0_u64..400_000).prop_map(Step::Wait),
        1 => (0_u8..3).prop_map(Step::Fence),
    ]
}

fn apply_step(model: &mut Model, step: &Step) {
    match step {
        Step::Assign(instances) => {
            model.assignment.instances = instances
                .iter()
                .map(|(id, is_running)| AssignedInstance {
                    goal: if *is_running { InstanceGoal::Running } else { InstanceGoal::Registered },
                    exclusive: id % 2 == 0,
                    ..samples::instance(*id)
                })
                .map(Into::into)
                .collect();
        }
        Step::Happen(id, succeeds) => model.advance(InstanceId(*id), *succeeds),
        Step::Wait(span) => model.now = model.now.after(Span(*span)),
        Step::Fence(choice) => {
            model.local.fence = [Fence::Open, Fence::Unconfirmed, Fence::Closed][usize::from(*choice)];
        }
    }
    model.local.reset_restarts(model.now);
}

proptest! {
    #[test]
    fn plan_never_repeats_an_instance_or_shares_a_port(steps in prop::collection::vec(step(), 0..200)) {
        let mut model = Model::new();
        for step in &steps {
            apply_step(&mut model, step);
            for (id, count) in model.act() {
                prop_assert_eq!(count, 1, "{:?}", id);
            }

            let mut ports: Vec<u16> = model
                .local
                .instances
                .values()
                .filter_map(|local_instance| local_instance.entry.port)
                .collect();
            let count = ports.len();
            ports.sort_unstable();
            ports.dedup();
            prop_assert_eq!(ports.len(), count);
        }
    }

    #[test]
    fn executed_actions_are_not_planned_again(steps in prop::collection::vec(step(), 0..200)) {
        let mut model = Model::new();
        for step in &steps {
            apply_step(&mut model, step);
            model.act();
            prop_assert_eq!(plan(&model.assignment, &model.local, model.now), []);
        }
    }

    #[test]
    fn a_node_converges_once_nothing_fails_any_more(steps in prop::collection::vec(step(), 0..200)) {
        let mut model = Model::new();
        for step in &steps {
            apply_step(&mut model, step);
            model.act();
        }
        model.local.fence = Fence::Open;

        model.converge();

        let ids: Vec<InstanceId> = model.local.instances.keys().copied().collect();
        let assigned_ids: Vec<InstanceId> = model.assignment.instances.iter().map(|assigned| assigned.id).collect();
        prop_assert_eq!(ids, assigned_ids);
        for assigned in &model.assignment.instances {
            let local_instance = &model.local.instances[&assigned.id];
            let is_running = matches!(local_instance.condition, Condition::Running { .. });
            prop_assert_eq!(is_running, assigned.goal == InstanceGoal::Running);
            prop_assert!(local_instance.entry.is_laid_out);
        }

        let used_ports = model.local.instances.values().filter(|instance| instance.entry.port.is_some()).count();
        prop_assert_eq!(used_ports + model.local.ports.free_count(), 21);
    }
}
