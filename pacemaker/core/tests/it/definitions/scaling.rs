//! Scaling an application while one of its releases is under way.

use common::job::{JobState, StepName};
use pacemaker_core::command::{Command, Restart, Rollback, Scale};
use pacemaker_core::records::settings::Value;

use super::{DEFAULT, application, begin, deploy, finish, manifest, processes, requests, serve_until, type_name};
use super::{submit, world_with};
use crate::world::{Behaviour, World};

fn with_build() -> String {
    manifest("prepare: {commands: [{plugin: paasmaker.prepare.shell, parameters: {commands: [make]}}]}", "", "")
}

/// Scales when the job of a command has reached a step. Returns how many `web` and `worker` processes run in the end.
fn scale_during(world: &mut World, command: &Command, step: StepName, behaviour: Behaviour) -> (JobState, [usize; 2]) {
    let job = begin(world, command, behaviour);
    world.answer_searches(Some(&[]));
    serve_until(world, |world| world.state.job_records()[&job].step() == Some(step));

    let quantities = [(type_name("web"), 2), (type_name("worker"), 0)].into();
    submit(world, &Command::Scale(Scale { application: application(world, DEFAULT).id, quantities })).unwrap();
    let state = finish(world, job);
    world.run_for(10_000);

    (state, ["web", "worker"].map(|name| processes(world, DEFAULT, name).len()))
}

#[test]
fn scaling_during_a_deployment_applies_to_the_new_release() {
    for step in [StepName::Prepare, StepName::Start, StepName::Route, StepName::Promote] {
        let mut world = world_with(&with_build());
        let command = requests::deploy(&mut world, DEFAULT, &with_build()).unwrap();

        let result = scale_during(&mut world, &command, step, Behaviour::Good);

        assert_eq!(result, (JobState::Succeeded, [2, 0]), "{step:?}");
    }
}

#[test]
fn scaling_outlasts_a_restart_a_changed_variable_and_a_rollback() {
    let commands: [fn(&World) -> Command; 3] = [
        |world| Command::Restart(Restart { application: application(world, DEFAULT).id }),
        |_| requests::env(DEFAULT, "COLOR", Some(Value::Plain("red".to_owned()))),
        |world| Command::Rollback(Rollback { application: application(world, DEFAULT).id }),
    ];
    for command in commands {
        let mut world = world_with(&with_build());
        deploy(&mut world, DEFAULT, &with_build());
        let command = command(&world);

        let result = scale_during(&mut world, &command, StepName::Route, Behaviour::Good);

        assert_eq!(result, (JobState::Succeeded, [2, 0]), "{command:?}");
    }
}

#[test]
fn scaling_stays_if_the_deployment_fails() {
    let mut world = world_with(&with_build());
    let command = requests::deploy(&mut world, DEFAULT, &with_build()).unwrap();

    let result = scale_during(&mut world, &command, StepName::Prepare, Behaviour::FailsToBuild);

    assert_eq!(result, (JobState::Failed, [2, 0]));
}
