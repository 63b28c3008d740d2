//! The jobs that restore data in several stages. However they are disturbed, they finish or change nothing.

use std::collections::BTreeMap;

use common::api::rules::RuleChange;
use common::api::workspaces::WorkspaceChange;
use common::id::{ApplicationId, JobId, ServiceName, VersionNumber};
use common::job::JobState;
use common::secret::Secret;
use pacemaker_core::command::{AbortJob, ChangeRule, ChangeWorkspace, Command, RestoreData};
use pacemaker_core::data::backups;
use pacemaker_core::records::crons::RunPhase;
use pacemaker_core::records::definitions::Definition;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_views::crons::views::cron_run;
use pacemaker_views::definition::previous_code;

use super::points::{SERVICES, id, return_to, shop, shop_manifest, write};
use super::{
    DEFAULT, LIVE, application, definition, deploy, end_order, finish, processes, requests, serve, serve_until, stub,
    submit,
};
use crate::stories::job_of;
use crate::world::{Behaviour, World};

/// The definition in `DEFAULT`, and the rows of all services.
#[derive(Debug, PartialEq)]
struct Snapshot {
    definition: Definition,
    rows: BTreeMap<(ApplicationId, ServiceName), Vec<u64>>,
}

/// Interferes with a job.
type Disturbance = fn(&mut World, JobId);

const DISTURBANCES: [(&str, Disturbance); 3] = [
    ("a new leader", |world, _| world.elect()),
    ("an abort", |world, job| {
        world.apply(&Command::AbortJob(AbortJob { job })).unwrap();
    }),
    ("a failed order", |world, _| {
        if let Some(due) = backups::pending_orders(&world.state).pop() {
            end_order(world, due, Some("the disk is full"));
        }
    }),
];

fn snapshot(world: &World) -> Snapshot {
    Snapshot { definition: definition(world, DEFAULT), rows: world.rows.clone() }
}

/// A shop whose second release has added a cron and changed the data. Returns its state at point 1 too.
fn damaged_shop() -> (World, Snapshot) {
    let mut world = shop();
    let good = snapshot(&world);
    deploy(&mut world, DEFAULT, &shop_manifest("crons: [{runspec: '* * * * *', uri: /wipe}]"));
    write(&mut world);
    (world, good)
}

/// Deploys the shop to `LIVE`, with the row 7. Returns the command that clones that service into `DEFAULT`.
fn clone_from_live(world: &mut World) -> Command {
    deploy(world, LIVE, &shop_manifest(""));
    let [source, target] = [LIVE, DEFAULT].map(|workspace| ServiceReference {
        application: application(world, workspace).id,
        service: SERVICES[0].parse().unwrap(),
    });
    world.rows.insert((source.application, source.service.clone()), vec![7]);
    requests::by_user(world, Command::RestoreData(RestoreData { target, source, to: None, copy: None }))
}

fn assert_runs(world: &mut World) {
    serve_until(world, |world| {
        application(world, DEFAULT).busy_with().is_none() && !processes(world, DEFAULT, "web").is_empty()
    });
}

/// Disturbs a job after each of the entries that it adds to the log. `begin` returns the cluster, the command that
/// begins the job, and the expected state after the job.
fn disturb_everywhere(begin: fn() -> (World, Command, Snapshot)) {
    for (name, disturb) in DISTURBANCES {
        for entries in 0.. {
            let (mut world, command, wanted) = begin();
            let before = snapshot(&world);
            let job = job_of(&submit(&mut world, &command).unwrap().0);

            for _ in 0..entries {
                let applied = world.state.applied();
                serve_until(&mut world, |world| world.state.applied() > applied || world.job(job).state.is_final());
            }

            if world.job(job).state.is_final() {
                assert!(entries > 2, "{:?}", world.job(job));
                break;
            }
            println!("{name} after {entries} steps, at {:?}", world.job(job).steps);

            disturb(&mut world, job);

            let state = finish(&mut world, job);
            assert!(state == JobState::Succeeded || name != "a new leader");
            assert_runs(&mut world);
            let after = snapshot(&world);
            // An abort may come too late, and then the job says so by succeeding.
            assert_eq!(after, if state == JobState::Succeeded { wanted } else { before }, "{:#?}", world.job(job));
        }
    }
}

/// A4, B8
#[test]
fn return_to_a_point_finishes_or_leaves_the_application_as_it_was() {
    disturb_everywhere(|| {
        let (world, good) = damaged_shop();
        let command = return_to(&world, 1, false);
        (world, command, good)
    });
}

#[test]
fn clone_finishes_or_leaves_the_service_as_it_was() {
    disturb_everywhere(|| {
        let mut world = shop();
        let command = clone_from_live(&mut world);
        let mut wanted = snapshot(&world);
        wanted.rows.insert((id(&world), SERVICES[0].parse().unwrap()), vec![7]);
        (world, command, wanted)
    });
}

#[test]
fn release_that_cannot_start_on_the_present_data_starts_after_the_restore() {
    let (mut world, good) = damaged_shop();
    let command = return_to(&world, 1, false);
    let job = job_of(&submit(&mut world, &command).unwrap().0);
    let release = (id(&world), world.job(job).version_number);
    world.behaviours.insert(release, Behaviour::FailsToStart);

    assert_eq!(finish(&mut world, job), JobState::Succeeded);

    assert_runs(&mut world);
    assert_eq!(snapshot(&world), good);
}

#[test]
fn release_that_starts_on_neither_data_gives_way_to_the_one_that_ran_with_its_new_rules() {
    let (mut world, _) = damaged_shop();
    let mut before = snapshot(&world);
    let command = return_to(&world, 1, false);
    let job = job_of(&submit(&mut world, &command).unwrap().0);
    let first = world.job(job).version_number.0;
    for number in [first, first + 1] {
        let release = (id(&world), VersionNumber(number));
        world.behaviours.insert(release, Behaviour::FailsToStart);
    }

    serve_until(&mut world, |world| !backups::pending_orders(&world.state).is_empty());
    let change = RuleChange::Login { is_on: true };
    let application = id(&world);
    world.apply(&Command::ChangeRule(ChangeRule { application, change })).unwrap();

    assert_eq!(finish(&mut world, job), JobState::Failed);

    assert_runs(&mut world);
    before.definition.access.login = true;
    assert_eq!(snapshot(&world), before);
}

#[test]
fn command_of_a_cron_is_stopped_before_the_data_of_a_point_is_loaded() {
    let mut world = shop();
    deploy(&mut world, DEFAULT, &shop_manifest("crons: [{runspec: '@yearly', name: wipe, command: ./wipe}]"));
    let run = world.start_cron_command(id(&world), "web/wipe");

    let command = return_to(&world, 1, false);
    submit(&mut world, &command).unwrap();
    serve_until(&mut world, |world| backups::pending_orders(&world.state).iter().any(|due| due.order.replaces_data()));

    assert_eq!(cron_run(&world.state, run).unwrap().phase, RunPhase::Failed);
}

#[test]
fn no_other_release_begins_while_an_application_returns() {
    let (mut world, _) = damaged_shop();
    let command = return_to(&world, 1, false);
    let job = job_of(&submit(&mut world, &command).unwrap().0);

    while !world.job(job).state.is_final() {
        let change = requests::env(DEFAULT, "COLOR", Some(super::generators::random_value(&mut world.random)));
        assert!(world.apply(&change).is_err(), "{:?}", world.job(job));
        serve(&mut world);
    }
}

#[test]
fn return_ends_a_clone_that_would_overwrite_it() {
    let (mut world, good) = damaged_shop();
    let clone = clone_from_live(&mut world);
    let clone = job_of(&world.apply(&clone).unwrap());

    let command = return_to(&world, 1, false);
    let job = job_of(&world.apply(&command).unwrap());

    assert_eq!([job, clone].map(|job| finish(&mut world, job)), [JobState::Succeeded, JobState::Aborted]);
    world.rows.retain(|(application, _), _| good.rows.keys().any(|(owner, _)| owner == application));
    assert_eq!(snapshot(&world), good);
}

#[test]
fn return_warns_about_a_replaced_secret_of_the_workspace() {
    let mut world = shop();
    for value in ["leaked", "new"] {
        let change = WorkspaceChange {
            secrets: [("KEY".parse().unwrap(), Some(Secret::new(value.to_owned())))].into(),
            ..WorkspaceChange::default()
        };
        let workspace = stub(DEFAULT);
        world.apply(&Command::ChangeWorkspace(ChangeWorkspace { workspace, change })).unwrap();
        deploy(&mut world, DEFAULT, &shop_manifest(""));
    }

    let command = return_to(&world, 2, true);
    let (_, comparison) = submit(&mut world, &command).unwrap();

    assert!(comparison.iter().any(|effect| effect.needs_consent() && effect.name == "KEY"), "{comparison:#?}");
}

#[test]
fn rollback_that_backs_up_first_has_only_released_steps_in_the_api() {
    let mut world = shop();
    let manifest = shop_manifest("").replace("name: hello", "name: hello\n  backup_first: true");
    for _ in 0..2 {
        deploy(&mut world, DEFAULT, &manifest);
    }
    let earlier = previous_code(application(&world, DEFAULT)).unwrap();
    let command = requests::reuse(&world, DEFAULT, earlier).unwrap();

    let job = job_of(&submit(&mut world, &command).unwrap().0);

    let text = serde_json::to_string(world.job(job)).unwrap();
    assert!(world.job(job).is_safe_update() && text.contains("rollback") && text.contains("\"package\""), "{text}");
    assert_eq!(finish(&mut world, job), JobState::Succeeded);
}

#[test]
fn abort_does_not_leave_the_newer_release_on_rewound_data() {
    let (mut world, _) = damaged_shop();
    let before = snapshot(&world);
    let command = return_to(&world, 1, false);
    let job = job_of(&submit(&mut world, &command).unwrap().0);
    let first = world.job(job).version_number.0;
    for number in [first, first + 1] {
        let release = (id(&world), VersionNumber(number));
        world.behaviours.insert(release, Behaviour::FailsToStart);
    }

    serve_until(&mut world, |world| world.rows != before.rows && backups::pending_orders(&world.state).is_empty());
    serve_until(&mut world, |world| !backups::pending_orders(&world.state).is_empty());

    for job in [job, *world.job(job).parts.last().unwrap()] {
        assert!(world.apply(&Command::AbortJob(AbortJob { job })).is_err());
    }

    assert_eq!(finish(&mut world, job), JobState::Failed);
    assert_runs(&mut world);
    assert_eq!(snapshot(&world), before);
}
