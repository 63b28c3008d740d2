//! Repeating a change that has failed, and undeleting.

use common::api::comparison::Difference;
use common::api::services::BackupPlan;
use common::application::CronKey;
use common::id::ServiceName;
use common::job::{JobKind, JobState};
use common::public_url::RouterPorts;
use common::time::Span;
use pacemaker_core::command::{
    Command, DeleteApplication, DeleteWithoutBackup, PlanBackups, ScheduleProofs, SuspendCron,
};
use pacemaker_core::data::backups;
use pacemaker_core::records::definitions::Definition;
use pacemaker_core::records::settings::Value;
use pacemaker_views::applications::view::job_view;

use super::generators::outside_service;
use super::{
    DEFAULT, PREVIEW, application, begin, definition, deploy, edit, end_order, finish, manifest, requests, run,
    serve_until, world_with,
};
use crate::world::{Behaviour, World};

/// A cluster in which a user has deleted an application with data.
fn world_after(deletion: fn(DeleteApplication) -> Command) -> World {
    let mut world = world_with(&manifest("keep: [data]", "", ""));
    let command = deletion(DeleteApplication { application: application(&world, DEFAULT).id });
    run(&mut world, |world| Ok(requests::by_user(world, command)));
    world
}

#[test]
fn service_of_a_failed_release_can_be_added_again() {
    let mut world = world_with(&manifest("", "", ""));
    let add = |wanted: &mut Definition| wanted.services = vec![outside_service(0)];
    let command = requests::edit(&world, DEFAULT, add).unwrap();
    let job = begin(&mut world, &command, Behaviour::FailsToStart);
    assert_eq!(finish(&mut world, job), JobState::Failed);
    assert!(definition(&world, DEFAULT).services.is_empty());

    edit(&mut world, add);

    assert_eq!(definition(&world, DEFAULT).code.unwrap().spec.services.len(), 1);
}

#[test]
fn preview_follows_its_original_again_after_a_failed_release() {
    let mut world = world_with(&manifest("", "", ""));
    run(&mut world, |world| requests::preview(world));
    deploy(&mut world, PREVIEW, &manifest("", "", ""));
    let followed = application(&world, PREVIEW).followed.clone();

    let value = Value::Plain("debug".to_owned());
    run(&mut world, |_| Ok(requests::env(DEFAULT, "LEVEL", Some(value.clone()))));

    let command = requests::preview(&world).unwrap();
    let job = begin(&mut world, &command, Behaviour::FailsToStart);
    assert_eq!(finish(&mut world, job), JobState::Failed);
    let after = application(&world, PREVIEW).followed.clone();
    assert_eq!(after.unwrap_or_default(), followed.unwrap_or_default());

    run(&mut world, |world| requests::preview(world));

    assert_eq!(definition(&world, PREVIEW).variables["LEVEL"], value);
}

#[test]
fn undelete_can_be_repeated_after_a_failed_restore() {
    let mut world = world_after(Command::DeleteApplication);
    let command = requests::undelete(&world, DEFAULT).unwrap();
    let job = begin(&mut world, &command, Behaviour::Good);
    serve_until(&mut world, |world| !backups::pending_orders(&world.state).is_empty());
    let restore = backups::pending_orders(&world.state).remove(0);
    end_order(&mut world, restore, Some("the disk is full"));
    assert_eq!(finish(&mut world, job), JobState::Failed);

    run(&mut world, |world| requests::undelete(world, DEFAULT));

    assert_eq!(definition(&world, DEFAULT).stopped, None);
    assert!(requests::undelete(&world, DEFAULT).is_err());
}

#[test]
fn undelete_names_a_service_without_a_backup_but_needs_no_consent() {
    let worlds = [
        world_after(Command::DeleteApplication),
        world_after(|delete| Command::DeleteWithoutBackup(DeleteWithoutBackup(delete))),
    ];

    let [with_backup, without_backup] =
        worlds.map(|mut world| run(&mut world, |world| requests::undelete(world, DEFAULT)));

    let is_notice = |difference: &Difference| difference.text.contains("has no backup");
    assert!(!with_backup.iter().any(is_notice), "{with_backup:#?}");
    assert!(without_backup.iter().any(is_notice), "{without_backup:#?}");
    assert!(!without_backup.iter().any(Difference::needs_consent), "{without_backup:#?}");
}

#[test]
fn reusing_the_name_of_a_deleted_application_with_data_needs_consent_once() {
    let mut world = world_after(Command::DeleteApplication);

    let first = deploy(&mut world, DEFAULT, &manifest("", "", ""));
    let second = deploy(&mut world, DEFAULT, &manifest("", "", ""));

    let is_warning = |effect: &Difference| effect.needs_consent() && effect.text.contains("`pm app undelete hello`");
    assert!(first.iter().any(is_warning), "{first:#?}");
    assert!(!second.iter().any(Difference::needs_consent), "{second:#?}");
}

#[test]
fn undelete_keeps_a_cron_suspended_and_keeps_the_schedules_of_backups_and_proofs() {
    let crons = "crons: [{name: charge, runspec: '0 3 * * *', uri: /charge}]";
    let mut world = world_with(&manifest("keep: [data]", crons, ""));
    let id = application(&world, DEFAULT).id;
    let cron: CronKey = "web/charge".parse().unwrap();
    let service: ServiceName = common::application::keep::SERVICE.parse().unwrap();
    let plan = Some(BackupPlan { hours: 1, keep: 48 });
    let every = Some(Span(30 * 24 * 60 * 60 * 1000));
    world.apply(&Command::SuspendCron(SuspendCron { application: id, cron: cron.clone() })).unwrap();
    world.apply(&Command::PlanBackups(PlanBackups { application: id, service: service.clone(), plan })).unwrap();
    world.apply(&Command::ScheduleProofs(ScheduleProofs { application: id, every })).unwrap();
    let delete = Command::DeleteApplication(DeleteApplication { application: id });
    run(&mut world, |world| Ok(requests::by_user(world, delete)));

    run(&mut world, |world| requests::undelete(world, DEFAULT));

    let undeleted = application(&world, DEFAULT);
    assert!(undeleted.crons[&cron].suspended);
    assert_eq!(undeleted.backups[&service].plan, plan);
    assert_eq!(undeleted.proof_schedule.map(|schedule| schedule.every), every);
}

#[test]
fn job_of_a_deletion_names_the_way_back() {
    let world = world_after(Command::DeleteApplication);
    let (id, _) = world.state.job_records().iter().rfind(|(_, record)| record.job.kind == JobKind::Delete).unwrap();

    let steps = job_view(&world.state, *id, RouterPorts::plain(80)).unwrap().next_steps;

    assert_eq!(Vec::from_iter(steps.iter().map(|step| step.command.as_str())), ["pm app undelete hello"]);
}
