//! The backups before a deletion, which outlive their service by a week.

use common::api::backups::BackupReason;
use common::assignment::ServiceCredentials;
use common::digest::Digest;
use common::id::{ApplicationId, ApplicationName, JobId};
use common::job::{JobState, StepName};
use pacemaker_core::command::{
    AbortJob, Command, DeleteApplication, DeleteWithoutBackup, ExpireFinalBackups, RecordServices, RejectionCode,
};
use pacemaker_core::data::backups::{self, BackupTask};
use pacemaker_core::limits::VERSIONS_PER_APPLICATION_MAX;
use pacemaker_core::lookups::backups::needs_final_backup;
use pacemaker_core::lookups::copies;
use pacemaker_core::packages::stored::referenced_packages;
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_views::data::backups::has_expired_final_backups;
use pacemaker_views::routes::table;
use pacemaker_views::services::waits_for_services;

use super::backups::{WEEK, apply_as, back_up, numbers, order_task, record_outcome, service, world};
use super::files::{deploy_spec, with_files};
use super::job_of;
use crate::world::World;

const HELLO: DeleteApplication = DeleteApplication { application: ApplicationId(1) };

/// Begins to delete the application, and returns the job and the order of its backup.
fn delete(world: &mut World) -> (JobId, u64) {
    let outcome = apply_as(world, Command::DeleteApplication(HELLO), Some("laura"));
    let order = backups::pending_orders(&world.state)[0].order.order;
    (job_of(&outcome.unwrap()), order)
}

fn finish_deletion(world: &mut World, job: JobId) {
    world.eventually("its services are removed", 60_000, |world| waits_for_services(&world.state, job));
    let credentials = ServiceCredentials::new();
    world.apply(&Command::RecordServices(RecordServices { job, credentials })).unwrap();
    assert_eq!(world.finish(job).state, JobState::Succeeded);
}

fn delete_without_backup(world: &mut World, application: ApplicationId) {
    let command = Command::DeleteWithoutBackup(DeleteWithoutBackup(DeleteApplication { application }));
    let job = job_of(&apply_as(world, command, Some("laura")).unwrap());
    finish_deletion(world, job);
}

/// Deploys an application, and returns it with the number of backups that it has from the start.
fn deploy_again(world: &mut World, name: &str) -> (ApplicationId, usize) {
    let mut spec = with_files();
    spec.application = ApplicationName::parse(name).unwrap();
    let job = deploy_spec(world, &spec);
    let application = world.finish(job).application;
    let backups = copies::backups_of(&world.state, application, &service()).map_or(0, |backups| backups.kept.len());
    (application, backups)
}

#[test]
fn final_backup_goes_only_to_the_same_name_even_after_a_second_deletion() {
    let mut world = world(191);
    back_up(&mut world, None);
    let (job, order) = delete(&mut world);
    world.run_for(5_000);
    assert!(world.state.applications()[&ApplicationId(1)].current.is_some(), "it runs until the backup is made");

    record_outcome(&mut world, order, Ok(Some(BackupLocation::Pacemakers)));
    finish_deletion(&mut world, job);

    assert_eq!(deploy_again(&mut world, "other").1, 0);
    let (application, backups) = deploy_again(&mut world, "hello");
    assert_eq!(backups, 1);
    delete_without_backup(&mut world, application);
    assert_eq!(deploy_again(&mut world, "hello").1, 1);
}

#[test]
fn last_backup_is_kept_for_a_week_after_a_deletion_without_a_final_backup() {
    let mut world = world(192);
    back_up(&mut world, None);
    let content = Digest::of(b"content");
    let expire = Command::ExpireFinalBackups(ExpireFinalBackups {});

    delete_without_backup(&mut world, ApplicationId(1));

    world.apply(&expire).unwrap();
    assert!(referenced_packages(&world.state).contains(&content));
    world.now = world.now.after(WEEK);
    assert!(has_expired_final_backups(&world.state, world.now));
    world.apply(&expire).unwrap();
    assert!(!referenced_packages(&world.state).contains(&content));
}

#[test]
fn nothing_is_deleted_if_the_final_backup_fails_or_is_aborted() {
    let mut world = world(193);
    let routes = table::routes(&world.state).routes;

    let (failed, order) = delete(&mut world);
    record_outcome(&mut world, order, Err("the disk is full".to_owned()));
    let (aborted, order) = delete(&mut world);
    world.apply(&Command::AbortJob(AbortJob { job: aborted })).unwrap();
    record_outcome(&mut world, order, Ok(Some(BackupLocation::Pacemakers)));

    let failure = world.job(failed).failure.clone().unwrap();
    assert_eq!(failure.step, StepName::BackUp);
    assert!(failure.message.contains("the disk is full. To delete `hello` anyway, add `--no-backup`"));
    assert_eq!(world.job(aborted).state, JobState::Aborted);
    assert_eq!(table::routes(&world.state).routes, routes);
}

#[test]
fn backups_before_imports_only_displace_each_other() {
    let mut world = world(194);
    back_up(&mut world, None);

    for _ in 0..9 {
        let order = order_task(&mut world, BackupTask::MakeFor(BackupReason::Import), Some("laura"));
        record_outcome(&mut world, order, Ok(Some(BackupLocation::Pacemakers)));
    }

    assert_eq!(numbers(&world), [1, 8, 9, 10]);
}

#[test]
fn final_backup_replaces_a_scheduled_backup_but_not_a_manual_one() {
    let mut world = world(195);
    let requested = order_task(&mut world, BackupTask::Make, Some("laura"));
    let refused = apply_as(&mut world, Command::DeleteApplication(HELLO), Some("laura"));
    record_outcome(&mut world, requested, Ok(Some(BackupLocation::Pacemakers)));
    let scheduled = order_task(&mut world, BackupTask::Make, None);

    let (_, final_order) = delete(&mut world);

    assert_eq!(refused.unwrap_err().code, RejectionCode::Busy);
    assert!(final_order > scheduled);
}

#[test]
fn service_that_the_manifest_dropped_many_versions_ago_gets_a_final_backup() {
    let mut world = world(196);
    let mut spec = with_files();
    spec.services.clear();

    for _ in 0..=VERSIONS_PER_APPLICATION_MAX {
        world.deploy_ok(&spec);
    }

    assert!(needs_final_backup(&world.state, ApplicationId(1), &service()));
}
