//! The release commands of new code wait for a backup of the data that has no archive.

use common::api::backups::BackupReason;
use common::application::VersionSpec;
use common::id::JobId;
use common::job::JobState;
use common::manifest::declines_backups;
use common::manifest::service::{FILESYSTEM, POSTGRES};
use common::node::Role;
use common::time::Span;
use pacemaker_core::command::{Command, PromoteVersion, RecordBackup, RecordServices, RegisterNode, Restart};
use pacemaker_core::data::backups::releases::ReleaseBackupStep;
use pacemaker_core::data::backups::{self, BackupTask};
use pacemaker_core::lookups::copies;
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_core::records::backups::orders::OrderKind;
use pacemaker_core::records::backups::{BackupLocation, BackupReadInfo};
use pacemaker_views::data::backups::releases;

use super::buckets::use_bucket;
use super::lost_data::{SHOP, lead_for, name, order_task, record_outcome, shop};
use super::migrations::with_migration;
use super::{archives, job_of};
use crate::generators::node;
use crate::world::{Behaviour, World};

/// A running application with one service and release commands, and its spec.
fn running(plugin: &str) -> (World, VersionSpec) {
    let (mut world, spec) = shop(147, plugin);
    world.orders_release_backups = true;
    let spec = with_migration(&spec);

    let (job, _) = deploy(&mut world, &spec);
    assert_eq!(world.job(job).state, JobState::Succeeded, "a first deployment makes no backup");
    (world, spec)
}

fn deploy(world: &mut World, spec: &VersionSpec) -> (JobId, VersionTarget) {
    let started = world.deploy(spec, Behaviour::Good, true).unwrap();
    lead_for(world, 10_000);
    started
}

fn promote(world: &mut World, command: &Command) -> JobId {
    let job = job_of(&world.apply(command).unwrap());
    lead_for(world, 10_000);
    job
}

fn complete_backup(world: &mut World) {
    let package = world.upload("backup");
    record_outcome(world, Ok(Some((package, BackupLocation::Pacemakers))));
    lead_for(world, 10_000);
}

fn assert_waiting_for_backup(world: &World, target: VersionTarget) {
    let orders = backups::pending_orders(&world.state);
    let is_ordered = matches!(&orders[..], [due] if due.order.kind == OrderKind::BackUp(Some(BackupReason::Release)));

    assert!(is_ordered, "{orders:?}");
    assert!(!world.state.applications()[&SHOP].versions[&target.version].is_released);
}

fn findings(world: &World, job: JobId) -> String {
    let story = world.state.job_records()[&job].story.as_ref().unwrap();
    Vec::from_iter(story.findings.iter().map(|finding| finding.text.as_str())).join("\n")
}

fn backup_numbers(world: &World) -> Vec<u64> {
    copies::backups_of(&world.state, SHOP, &name()).unwrap().kept.iter().map(|backup| backup.number).collect()
}

#[test]
fn release_commands_wait_for_a_running_backup_and_then_for_their_own() {
    let (mut world, spec) = running(POSTGRES);
    order_task(&mut world, BackupTask::Make);

    let (job, target) = deploy(&mut world, &spec);
    complete_backup(&mut world);
    assert_waiting_for_backup(&world, target);
    complete_backup(&mut world);

    assert_eq!(world.job(job).state, JobState::Succeeded);
    assert!(findings(&world, job).contains("`pm service restore hello db --backup 2`"));
}

#[test]
fn failed_backup_stops_the_release_and_names_the_command_that_continues() {
    let (mut world, spec) = running(POSTGRES);
    let (failed, target) = deploy(&mut world, &spec);
    record_outcome(&mut world, Err("the disk is full".to_owned()));
    lead_for(&mut world, 1_000);
    assert!(!world.state.applications()[&SHOP].versions[&target.version].is_released);

    let command = Command::PromoteVersion(PromoteVersion(target)).with_key("promote").without_backup();
    let job = promote(&mut world, &command);

    let message = world.job(failed).failure.clone().unwrap().message;
    assert!(message.contains("the disk is full") && message.contains("promote hello 2 --no-backup"), "{message}");
    assert_eq!(world.job(job).state, JobState::Succeeded);
}

#[test]
fn promotion_of_a_running_release_waits_for_a_backup() {
    let (mut world, spec) = running(POSTGRES);
    let (_, target) = world.deploy(&spec, Behaviour::Good, false).unwrap();
    lead_for(&mut world, 10_000);

    promote(&mut world, &Command::PromoteVersion(PromoteVersion(target)));

    assert_waiting_for_backup(&world, target);
}

#[test]
fn promotion_of_a_running_release_follows_backup_first() {
    for plugin in [FILESYSTEM, POSTGRES] {
        let (mut world, spec) = running(plugin);
        let (_, target) = world.deploy(&VersionSpec { backs_up: true, ..spec }, Behaviour::Good, false).unwrap();
        lead_for(&mut world, 10_000);

        let job = promote(&mut world, &Command::PromoteVersion(PromoteVersion(target)));
        assert!(!world.state.applications()[&SHOP].versions[&target.version].is_released);
        complete_backup(&mut world);

        let job = world.finish(job);
        assert!(job.is_safe_update() && job.state == JobState::Succeeded, "{job:?}");
    }
}

#[test]
fn restart_release_without_commands_and_archived_database_make_no_backup() {
    let (mut world, spec) = running(POSTGRES);

    let restart = promote(&mut world, &Command::Restart(Restart { application: SHOP }));
    let (without_commands, _) = deploy(&mut world, &VersionSpec { release: None, ..spec.clone() });
    archives::base(&mut world);
    let (archived, _) = deploy(&mut world, &spec);

    for job in [restart, without_commands, archived] {
        assert_eq!(world.job(job).state, JobState::Succeeded);
    }
    assert!(backup_numbers(&world).is_empty());
}

#[test]
fn slow_backup_is_skipped_only_while_a_recent_one_exists() {
    let (mut world, spec) = running(POSTGRES);
    order_task(&mut world, BackupTask::Make);
    let reading = Some(*BackupReadInfo::dated(world.now));
    lead_for(&mut world, 61_000);
    let stored = Ok(Some((world.upload("backup"), BackupLocation::Pacemakers)));
    let record = RecordBackup::of(&backups::pending_orders(&world.state)[0], stored);
    world.apply(&Command::RecordBackup(RecordBackup { reading, ..record })).unwrap();

    let (job, _) = deploy(&mut world, &spec);
    let (later, _) = world.deploy(&spec, Behaviour::Good, true).unwrap();
    let credentials = world.state.applications()[&SHOP].current_version().unwrap().credentials.clone().unwrap();
    world.apply(&Command::RecordServices(RecordServices { job: later, credentials })).unwrap();
    let in_two_days = world.now.after(Span::seconds(2 * 24 * 3_600));
    let step = releases::next_step(&world.state, later, in_two_days).unwrap().step;

    assert_eq!(world.job(job).state, JobState::Succeeded);
    assert!(findings(&world, job).contains("did not back up `db`"));
    assert!(matches!(step, ReleaseBackupStep::Order(_)), "{step:?}");
}

#[test]
fn frequent_deployments_displace_neither_other_backups_nor_the_one_before_a_failure() {
    let (mut world, spec) = running(POSTGRES);
    order_task(&mut world, BackupTask::Make);
    complete_backup(&mut world);

    for behaviour in [Behaviour::FailsToStart; 2].into_iter().chain([Behaviour::Good; 4]) {
        let (job, _) = world.deploy(&spec, behaviour, true).unwrap();
        lead_for(&mut world, 5_000);
        complete_backup(&mut world);
        world.finish(job);
    }

    assert_eq!(backup_numbers(&world), [1, 2, 5, 6, 7]);
}

#[test]
fn backup_that_the_bucket_lacks_lets_the_release_continue_with_a_warning() {
    let (mut world, spec) = running(POSTGRES);
    world.apply(&Command::RegisterNode(RegisterNode { description: node(99, &[Role::Pacemaker]) })).unwrap();
    world.apply(&use_bucket("s3://backups", &[])).unwrap();

    let (job, _) = deploy(&mut world, &spec);
    assert!(releases::is_awaited_by_change(&world.state, &backups::pending_orders(&world.state)[0]));
    complete_backup(&mut world);

    assert_eq!(world.job(job).state, JobState::Succeeded);
    assert!(findings(&world, job).contains("copies it to the bucket"));
}

#[test]
fn only_an_explicit_false_declines_backups() {
    let declines = |keys: &str| declines_backups(&format!("application: {{name: hello{keys}}}"));

    assert!(declines(", backup_first: false"));
    assert!(!declines(", backup_first: true") && !declines("") && !declines_backups(""));
}
