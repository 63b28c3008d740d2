//! The variables and the files of commands, also in a release that has failed.

use common::id::InstanceId;
use common::job::StepName;
use common::public_url::RouterPorts;
use common::revision::Revision;
use pacemaker_core::command::{Command, FailServices, StartRun};
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_views::applications::view::job_view;
use pacemaker_views::instances::one_off::one_off;

use super::{DEFAULT, application, begin, deploy, edit, finish, manifest, requests};
use crate::world::{Behaviour, World};

#[test]
fn command_in_a_failed_first_release_binds_the_files_to_its_node() {
    let mut world = World::new(1, 2);
    let text = manifest("keep: [uploads]", "", "");
    let command = requests::deploy(&mut world, DEFAULT, &text).unwrap();
    let job = begin(&mut world, &command, Behaviour::FailsToStart);
    finish(&mut world, job);
    let id = application(&world, DEFAULT).id;

    let (node, assigned) = one_off(&world.state, (id, None), None, InstanceId(99), &[]).unwrap();
    let run = StartRun {
        target: VersionTarget { application: id, version: assigned.subject.version },
        instance_type: assigned.instance_type,
        node,
        command_line: None,
        program: "setup".to_owned(),
        command: None,
    };
    world.apply(&Command::StartRun(run)).unwrap();

    let failed = application(&world, DEFAULT);
    assert_eq!((failed.current, failed.data_node, failed.has_files), (None, Some(node), true));
}

#[test]
fn process_gets_the_commit_if_it_is_a_hash() {
    let mut world = World::new(1, 2);
    deploy(&mut world, DEFAULT, &manifest("", "", ""));
    let id = application(&world, DEFAULT).id;
    for (commit, expected) in [("c0ffee", Some("c0ffee")), ("no hash", None)] {
        edit(&mut world, |definition| {
            definition.code.as_mut().unwrap().revision = Some(Revision {
                commit: commit.to_owned(),
                author: String::new(),
                subject: String::new(),
                is_changed: false,
            });
        });

        let (_, assigned) = one_off(&world.state, (id, None), None, InstanceId(99), &[]).unwrap();

        assert_eq!(assigned.env.get("PM_COMMIT").map(String::as_str), expected);
    }
}

#[test]
fn release_without_its_services_advises_no_command_in_it() {
    let mut world = World::new(1, 1);
    let command = requests::deploy(&mut world, DEFAULT, &manifest("keep: [uploads]", "", "")).unwrap();
    let job = begin(&mut world, &command, Behaviour::Good);
    while world.state.job_records()[&job].step() != Some(StepName::Services) {
        assert!(!world.job(job).state.is_final());
        world.step();
    }

    world.apply(&Command::FailServices(FailServices { job, reason: "the server is down".to_owned() })).unwrap();

    let steps = job_view(&world.state, job, RouterPorts::plain(80)).unwrap().next_steps;
    assert_eq!(world.job(job).failure.as_ref().unwrap().step, StepName::Services);
    assert!(!steps.iter().any(|step| step.command.starts_with("pm run")), "{steps:#?}");
}
