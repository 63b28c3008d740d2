//! Backups: which ones are kept, and what becomes of the data that a restore replaces.

use common::api::services::BackupPlan;
use common::assignment::PackageReference;
use common::digest::Digest;
use common::id::{ApplicationId, ApplicationName, ServiceName};
use common::time::Span;
use pacemaker_core::command::{
    Command, CommitPackage, DeleteBackup, OrderBackup, Outcome, PlanBackups, RecordBackup, RecordCleanup, Rejection,
    RejectionCode,
};
use pacemaker_core::data::backups::{self, BackupTask};
use pacemaker_core::lookups::copies;
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_core::records::users::Author;
use pacemaker_core::services::cleanup::CleanupKind;
use pacemaker_views::data::backups::replaced::{discarded_data, expired_backups};

use crate::world::World;

use super::files::{deploy, deploy_spec, with_files};

pub(super) const WEEK: Span = Span::seconds(7 * 24 * 3_600);

/// An application with a directory, whose backups pacemakers keep.
pub(super) fn world(seed: u64) -> World {
    let mut world = World::new(seed, 1);
    let job = deploy(&mut world);
    world.finish(job);
    world
}

pub(super) fn service() -> ServiceName {
    with_files().services[0].name.clone()
}

/// Orders a task as the user `by`, or as a backup plan if there is no user. Returns the number of the order.
pub(super) fn order_task(world: &mut World, task: BackupTask, by: Option<&str>) -> u64 {
    let command =
        Command::OrderBackup(OrderBackup { application: ApplicationId(1), service: service(), task, belongs_to: None });
    apply_as(world, command, by).unwrap();
    backups::pending_orders(&world.state)[0].order.order
}

pub(super) fn apply_as(world: &mut World, command: Command, by: Option<&str>) -> Result<Outcome, Rejection> {
    let key = format!("{}", world.state.applied());
    let author = |name: &str| Author { name: name.to_owned(), address: None };
    world.apply(&command.with_key(key).with_author(by.map(author)))
}

pub(super) fn record_outcome(world: &mut World, order: u64, outcome: Result<Option<BackupLocation>, String>) {
    let content = PackageReference { digest: Digest::of(b"content"), size: 7 };
    let package = content.clone();
    world.apply(&Command::CommitPackage(CommitPackage { package })).unwrap();

    let outcome = outcome.map(|location| location.map(|location| (content, location)));
    let command = Command::RecordBackup(RecordBackup {
        reading: None,
        application: ApplicationId(1),
        service: service(),
        order,
        outcome,
        restored_size: None,
        packs: None,
    });

    world.apply(&command).unwrap();
    world.run_for(1_000);
}

pub(super) fn back_up(world: &mut World, by: Option<&str>) {
    let order = order_task(world, BackupTask::Make, by);
    record_outcome(world, order, Ok(Some(BackupLocation::Pacemakers)));
}

/// Restores a backup, and keeps the replaced data beside the live data.
pub(super) fn restore(world: &mut World, number: Option<u64>) -> u64 {
    let order = order_task(world, BackupTask::Restore(number), Some("laura"));
    let location = BackupLocation::Beside { order, is_part: false };
    record_outcome(world, order, Ok(Some(location)));
    order
}

/// The numbers of all backups, as people see them.
pub(super) fn numbers(world: &World) -> Vec<u64> {
    copies::backups_of(&world.state, ApplicationId(1), &service())
        .iter()
        .flat_map(|backups| &backups.kept)
        .map(|backup| backup.number)
        .collect()
}

#[test]
fn scheduled_backups_never_replace_manual_ones() {
    let mut world = world(171);
    let plan = Command::PlanBackups(PlanBackups {
        application: ApplicationId(1),
        service: service(),
        plan: Some(BackupPlan { hours: 1, keep: 2 }),
    });
    world.apply(&plan).unwrap();
    back_up(&mut world, Some("laura"));

    for _ in 0..4 {
        back_up(&mut world, None);
    }

    assert_eq!(numbers(&world), [1, 4, 5]);
}

#[test]
fn replaced_data_is_kept_for_a_week_and_deleted_after_that_is_recorded() {
    let mut world = world(172);
    back_up(&mut world, None);
    let first = restore(&mut world, None);
    let second = restore(&mut world, None);

    assert!(first < second, "no number is used again");
    assert_eq!(numbers(&world), [1, 2, 3]);
    assert_eq!(expired_backups(&world.state, world.now), []);

    let later = world.now.after(WEEK);
    let expired = expired_backups(&world.state, later);
    assert_eq!(expired.len(), 2);
    world.apply(&Command::DeleteBackup(expired[0].clone())).unwrap();

    assert_eq!(numbers(&world), [1, 3]);
    let discarded = discarded_data(&world.state);
    assert_eq!(discarded.len(), 1);
    assert_eq!(discarded[0].order.order, first);

    let cleanup = Command::RecordCleanup(RecordCleanup {
        application: ApplicationId(1),
        service: service(),
        task: CleanupKind::Discard(first),
    });
    world.apply(&cleanup).unwrap();
    assert_eq!(discarded_data(&world.state), []);
}

#[test]
fn replaced_data_can_be_restored_once_and_is_live_afterwards() {
    let mut world = world(173);
    back_up(&mut world, None);
    restore(&mut world, None);
    let backups = copies::backups_of(&world.state, ApplicationId(1), &service());
    assert_eq!(backups.unwrap().kept[1].number, 2);

    let order = order_task(&mut world, BackupTask::Restore(Some(2)), Some("laura"));
    let delete = Command::DeleteBackup(DeleteBackup { application: ApplicationId(1), service: service(), number: 2 });
    assert_eq!(world.apply(&delete).unwrap_err().code, RejectionCode::Busy);

    record_outcome(&mut world, order, Err("the server is away".to_owned()));
    assert_eq!(numbers(&world), [1, 2], "a failure changes nothing");
    restore(&mut world, Some(2));

    assert_eq!(numbers(&world), [1, 3]);
}

#[test]
fn restore_without_a_number_takes_the_last_backup_and_not_replaced_data() {
    let mut world = world(174);
    back_up(&mut world, None);
    restore(&mut world, None);

    order_task(&mut world, BackupTask::Restore(None), None);

    let wanted = backups::pending_orders(&world.state).remove(0).order;
    assert_eq!(wanted.source().unwrap().number, 1);
}

#[test]
fn backup_can_be_restored_into_the_same_kind_of_service_of_another_application() {
    let mut world = world(176);
    back_up(&mut world, None);
    let mut copy = with_files();
    copy.application = ApplicationName::parse("copy").unwrap();
    let job = deploy_spec(&mut world, &copy);
    world.finish(job);
    let restore = |service: &str| {
        Command::OrderBackup(OrderBackup {
            application: ApplicationId(2),
            service: self::service(),
            task: BackupTask::Restore(None),
            belongs_to: Some(ServiceReference {
                application: ApplicationId(1),
                service: ServiceName::parse(service).unwrap(),
            }),
        })
    };

    let refused = world.apply(&restore("absent")).unwrap_err();
    world.apply(&restore("uploads")).unwrap();

    assert_eq!(refused.code, RejectionCode::Invalid);
    let wanted = backups::pending_orders(&world.state).remove(0);
    assert_eq!(wanted.application, ApplicationId(2));
    assert_eq!(wanted.order.source().unwrap().number, 1);
}
