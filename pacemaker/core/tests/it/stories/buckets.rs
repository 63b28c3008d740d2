//! Backups: which are missing, and which objects of a bucket are deleted.

use std::collections::{BTreeMap, BTreeSet};

use common::api::services::BackupPlan;
use common::assignment::PackageReference;
use common::digest::Digest;
use common::id::{ApplicationId, ServiceName};
use common::protocol::ProtocolVersion;
use common::time::Span;
use pacemaker_core::command::{
    AdoptBackup, Command, KeepBackups, OrderBackup, OrderClusterBackup, PlanBackups, RecordBackup, RecordClusterBackup,
    RecordRecentBackup, RecordRemovedObjects, RejectionCode,
};
use pacemaker_core::data::backups::buckets::known_objects;
use pacemaker_core::data::backups::{self, BackupTask};
use pacemaker_core::lookups::copies;
use pacemaker_core::records::backups::{BackupLocation, Bucket, UnknownObject};
use pacemaker_core::records::cluster::{ClusterBackup, LockedKey};
use pacemaker_core::records::settings::Sealed;
use pacemaker_views::data::backups::buckets;
use pacemaker_views::data::backups::cluster::{self, cluster_backups_view, is_cluster_backup_due};
use pacemaker_views::data::backups::failing::problems_of_backups;
use pacemaker_views::notifications::alerts;

use super::files::{deploy, record_outcome};
use crate::world::{Behaviour, World};

const APPLICATION: ApplicationId = ApplicationId(1);

fn service() -> ServiceName {
    ServiceName::parse("uploads").unwrap()
}

pub(super) fn use_bucket(url: &str, same: &[u32]) -> Command {
    Command::KeepBackups(KeepBackups {
        bucket: Some(Bucket {
            keeps_versions: false,
            url: url.to_owned(),
            endpoint: None,
            region: None,
            access_key: "me".to_owned(),
            secret: Sealed("00".to_owned()),
        }),
        same: same.iter().copied().collect(),
        key: None,
    })
}

fn order_task(task: BackupTask) -> Command {
    Command::OrderBackup(OrderBackup { application: APPLICATION, service: service(), task, belongs_to: None })
}

fn keep_only(keep: u32) -> Command {
    Command::PlanBackups(PlanBackups {
        application: APPLICATION,
        service: service(),
        plan: Some(BackupPlan { hours: 24, keep }),
    })
}

pub(super) fn written(number: u32, key: &str) -> (PackageReference, BackupLocation) {
    let content = PackageReference { digest: Digest::of(key.as_bytes()), size: 5 };
    let key = key.to_owned();
    (content, BackupLocation::Bucket { number, key })
}

pub(super) fn back_up(world: &mut World, key: &str) {
    world.apply(&order_task(BackupTask::Make)).unwrap();
    let number = world.state.buckets().current.unwrap();
    record_outcome(world, Ok(Some(written(number, key))));
}

fn abandoned_keys(world: &World) -> Vec<String> {
    buckets::abandoned_objects(&world.state).into_values().flatten().collect()
}

/// An application with a directory, whose backups go to the first bucket.
pub(super) fn world() -> World {
    let mut world = World::new(77, 1);
    let job = deploy(&mut world);
    world.finish(job);
    world.apply(&use_bucket("s3://one", &[])).unwrap();
    world
}

#[test]
fn object_is_deleted_once_no_backup_or_restore_uses_it() {
    let mut world = world();
    back_up(&mut world, "first");
    back_up(&mut world, "second");
    assert_eq!(abandoned_keys(&world), [""; 0]);

    world.apply(&order_task(BackupTask::Restore(Some(1)))).unwrap();
    world.apply(&keep_only(1)).unwrap();
    assert_eq!(abandoned_keys(&world), [""; 0], "the first is being restored");
    record_outcome(&mut world, Ok(None));

    assert_eq!(abandoned_keys(&world), ["first"]);

    let removed = RecordRemovedObjects { bucket: 1, keys: BTreeSet::from(["first".to_owned()]) };
    world.apply(&Command::RecordRemovedObjects(removed)).unwrap();
    assert_eq!(abandoned_keys(&world), [""; 0]);
    assert_eq!(known_objects(&world.state), BTreeSet::from(["second".to_owned()]));
}

#[test]
fn duplicate_backup_made_by_a_second_leader_is_deleted() {
    let mut world = world();
    world.apply(&order_task(BackupTask::Make)).unwrap();
    let order = backups::pending_orders(&world.state)[0].order.order;
    let mut record_backup = |key: &str| {
        world.apply(&Command::RecordBackup(RecordBackup {
            reading: None,
            application: APPLICATION,
            service: service(),
            order,
            restored_size: None,
            packs: None,
            outcome: Ok(Some(written(1, key))),
        }))
    };

    record_backup(&format!("uploads/{order}-a.gz")).unwrap();
    let second = format!("uploads/{order}-b.gz");
    record_backup(&second).unwrap();

    for key in ["uploads/7-adopted.gz", &second] {
        let refusal = record_backup(key).unwrap_err();
        assert_eq!(refusal.code, RejectionCode::Stale);
    }
    assert_eq!(abandoned_keys(&world), [second]);
}

#[test]
fn backup_newer_than_the_restored_cluster_state_is_not_deleted() {
    let mut world = world();
    back_up(&mut world, "first");
    let copy = world.state.clone();
    world.apply(&keep_only(1)).unwrap();
    back_up(&mut world, "lost");

    world.recover_from(copy);
    world.apply(&keep_only(1)).unwrap();
    back_up(&mut world, "next");

    assert_eq!(abandoned_keys(&world), ["first"]);
    assert!(!known_objects(&world.state).contains("lost"));
}

#[test]
fn unknown_backup_is_adopted_in_chronological_order_and_replaces_none() {
    let mut world = world();
    back_up(&mut world, "first");
    let at = world.now;
    world.run_for(1_000);
    world.apply(&keep_only(2)).unwrap();
    back_up(&mut world, "third");

    let (content, location) = written(1, "second");
    let adopt = Command::AdoptBackup(AdoptBackup {
        application: APPLICATION,
        service: service(),
        object: UnknownObject { place: location.clone(), at },
    });
    world.apply(&adopt).unwrap();
    record_outcome(&mut world, Ok(Some((content, location))));

    let backups = copies::backups_of(&world.state, APPLICATION, &service()).unwrap();
    let numbers: Vec<u64> = backups.kept.iter().map(|backup| backup.number).collect();
    assert_eq!(numbers, [1, 3, 2]);
    assert_eq!(abandoned_keys(&world), [""; 0]);

    let refusal = world.apply(&adopt).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::Invalid);
}

#[test]
fn known_bucket_at_another_address_keeps_its_number_and_gets_the_new_key() {
    let mut world = world();
    back_up(&mut world, "first");
    world.apply(&use_bucket("s3://two", &[])).unwrap();
    back_up(&mut world, "second");

    world.apply(&use_bucket("s3://one/", &[1])).unwrap();

    let buckets = world.state.buckets();
    let urls: BTreeMap<u32, &str> = buckets.known.iter().map(|(number, bucket)| (*number, &*bucket.url)).collect();
    assert_eq!(urls, BTreeMap::from([(1, "s3://one/"), (2, "s3://two")]));
    assert_eq!(buckets.current, Some(1));
}

#[test]
fn backups_from_before_the_upgrade_are_deleted_when_discarded() {
    let mut world = World::with_protocol(ProtocolVersion(2), 78, 1);
    let job = deploy(&mut world);
    world.finish(job);
    world.apply(&use_bucket("s3://one", &[])).unwrap();
    back_up(&mut world, "first");
    assert!(world.state.buckets().objects.is_empty());

    world.adopt_protocol();
    world.apply(&keep_only(1)).unwrap();
    back_up(&mut world, "second");

    assert_eq!(abandoned_keys(&world), ["first"]);
}

#[test]
fn backup_that_failed_or_is_overdue_is_a_problem_until_one_is_made() {
    let mut world = world();
    world.apply(&keep_only(2)).unwrap();
    world.apply(&order_task(BackupTask::Make)).unwrap();
    record_outcome(&mut world, Err("the disk is full\nand more".to_owned()));
    let problems = |world: &World| problems_of_backups(&world.state, world.now);

    let help = "To make one now, run `pm service backup hello uploads`.";
    let failed = "`hello`: The last backup of `uploads` failed 0ms ago: the disk is full.";
    assert_eq!(problems(&world), [format!("{failed} {help}")]);

    back_up(&mut world, "first");
    assert_eq!(problems(&world), [""; 0], "its test is still to come");

    // A failed restore is not listed as a problem: the user who ordered it sees the failure.
    world.apply(&order_task(BackupTask::Restore(None))).unwrap();
    record_outcome(&mut world, Err("the disk is full".to_owned()));
    assert_eq!(problems(&world), [""; 0]);

    world.now = world.now.after(Span::seconds(49 * 3_600));
    let overdue = "`hello`: The last backup of `uploads` was made 2d ago, and the next one is overdue.";
    assert_eq!(problems(&world), [format!("{overdue} {help}")]);
}

#[test]
fn cluster_is_backed_up_on_schedule_and_only_a_new_backup_evicts_the_oldest() {
    const DAY: Span = Span::seconds(24 * 3600);
    let mut world = World::new(1, 1);
    let key = LockedKey { salt: "salt".to_owned(), key: Sealed("00".to_owned()), age_file: None };
    let schedule = Command::OrderClusterBackup(OrderClusterBackup {
        encrypt: None,
        with_services: false,
        key: Some(key),
        every: Some(DAY),
    });
    assert!(world.apply(&schedule).is_err(), "there is no bucket");

    world.apply(&use_bucket("s3://backups", &[])).unwrap();
    world.apply(&schedule).unwrap();

    let record = |world: &mut World, object: Result<String, String>| {
        let order = world.state.cluster_backups().order;
        let at = world.now;
        let result = object.map(|object| ClusterBackup {
            missing: usize::from(object.starts_with("partial")),
            fault: object.starts_with("faulty").then(|| "a dump is damaged".to_owned()),
            bucket: 1,
            object,
            at,
            size: 1,
        });
        world.apply(&Command::RecordClusterBackup(RecordClusterBackup { order, result })).unwrap();
    };

    for day in 1..=7 {
        assert!(is_cluster_backup_due(&world.state, world.now));
        record(&mut world, Ok(format!("day-{day}")));
        assert!(!is_cluster_backup_due(&world.state, world.now));
        world.now = world.now.after(DAY);
    }
    record(&mut world, Err("the bucket is full".to_owned()));

    assert_eq!(abandoned_keys(&world), [""; 0]);
    assert!(problems_of_backups(&world.state, world.now)[0].contains("is full"));
    assert!(!is_cluster_backup_due(&world.state, world.now));
    assert!(is_cluster_backup_due(&world.state, world.now.after(Span::seconds(3600))));

    record(&mut world, Ok("day-8".to_owned()));
    assert_eq!(abandoned_keys(&world), ["day-1"]);
    assert_eq!(problems_of_backups(&world.state, world.now), [""; 0]);

    for (attempt, hours) in [1, 2, 4, 8, 16, 24, 24].into_iter().enumerate() {
        record(&mut world, Ok(format!("faulty-{attempt}")));
        assert!(!is_cluster_backup_due(&world.state, world.now.after(Span::seconds(hours * 3600 - 1))));
        assert!(is_cluster_backup_due(&world.state, world.now.after(Span::seconds(hours * 3600))));
    }
    assert_eq!(world.state.cluster_backups().kept[0].object, "day-3");
    assert!(format!("{:?}", alerts::alerts(&world.state, world.now)).contains("a dump is damaged"));

    for hour in 1..=9 {
        record(&mut world, Ok(format!("partial-{hour}")));
    }
    assert_eq!(world.state.cluster_backups().kept[0].object, "day-8");
    assert!(problems_of_backups(&world.state, world.now)[0].contains("lacks 1"));
    let copies = cluster_backups_view(&world.state).copies;
    assert_eq!(copies[1].at, Some(world.state.cluster_backups().kept[0].at));

    for minute in 1..=9 {
        world.now = world.now.after(Span::seconds(60));
        record(&mut world, Ok(format!("early-{minute}")));
    }
    let kept = format!("{:?}", world.state.cluster_backups().kept);
    assert_eq!(kept.matches("early-").count(), 1);
    assert_eq!(world.state.cluster_backups().fault_count, 0);
}

/// S2
#[test]
fn backups_after_changes_only_replace_each_other() {
    let mut world = World::new(1, 1);
    let key = LockedKey { salt: "salt".to_owned(), key: Sealed("00".to_owned()), age_file: None };
    let schedule = OrderClusterBackup {
        encrypt: None,
        with_services: false,
        key: Some(key),
        every: Some(Span::seconds(24 * 3600)),
    };
    world.apply(&use_bucket("s3://backups", &[])).unwrap();
    world.apply(&Command::OrderClusterBackup(schedule)).unwrap();
    let written = |world: &World, object: &str| {
        Ok(ClusterBackup { bucket: 1, object: object.to_owned(), at: world.now, size: 1, missing: 0, fault: None })
    };
    let daily = RecordClusterBackup { order: world.state.cluster_backups().order, result: written(&world, "daily") };
    world.apply(&Command::RecordClusterBackup(daily)).unwrap();

    for object in ["1", "2", "3", "4", "5", "6", "7", "8"] {
        world.deploy(&super::hello(1), Behaviour::Good, true).unwrap();
        super::lost_data::lead_for(&mut world, 10_000);
        let change = cluster::unsaved_change(&world.state, world.now).unwrap();
        let result = written(&world, object);
        world.apply(&Command::RecordRecentBackup(RecordRecentBackup { change, result })).unwrap();
        assert_eq!(cluster::unsaved_change(&world.state, world.now), None);
    }

    assert_eq!(abandoned_keys(&world), ["1", "2", "3", "4", "5", "6"]);
}
