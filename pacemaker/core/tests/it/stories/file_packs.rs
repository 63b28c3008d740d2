//! Backups of files share packs. A pack stays for exactly as long as a backup needs it.

use std::collections::BTreeSet;

use common::api::backups::{TestDepth, TestRestore};
use common::assignment::PackageReference;
use common::digest::Digest;
use common::file_backups::PackId;
use common::id::ApplicationId;
use common::time::Span;
use pacemaker_core::command::{AdoptBackup, Command, CommitPackage, DeleteBackup, RecordBackup, RecordTestRestore};
use pacemaker_core::data::backups::buckets::known_objects;
use pacemaker_core::data::backups::{BackupTask, pending_orders};
use pacemaker_core::packages::stored::referenced_packages;
use pacemaker_core::records::backups::packs::{PackedFiles, StoredPack};
use pacemaker_core::records::backups::{BackupLocation, UnknownObject};
use pacemaker_views::data::backups::buckets::abandoned_objects;
use pacemaker_views::data::backups::nightly::{nightly_usage, surplus_backups};
use pacemaker_views::data::backups::packs::{BucketFolder, PackCheck, reusable_packs};

use super::backups::{self, numbers, order_task, service};
use super::buckets;
use crate::world::World;

const APPLICATION: ApplicationId = ApplicationId(1);

fn on_pacemakers(id: u64, size: u64) -> StoredPack {
    let content = PackageReference { digest: Digest::of(&id.to_le_bytes()), size };
    StoredPack { id: PackId(id), content, place: BackupLocation::Pacemakers }
}

fn in_bucket(id: u64, key: &str) -> StoredPack {
    let (content, place) = buckets::written(1, key);
    StoredPack { id: PackId(id), content, place }
}

/// Records a pack as the result of the pending order.
fn record_pack(world: &mut World, own: &StoredPack, earlier: &[&StoredPack]) {
    if own.place == BackupLocation::Pacemakers {
        world.apply(&Command::CommitPackage(CommitPackage { package: own.content.clone() })).unwrap();
    }

    let due = pending_orders(&world.state).remove(0);
    let earlier = earlier.iter().copied().cloned().collect();
    let packs = Some(PackedFiles { id: own.id, stored_bytes: 1, earlier });
    let outcome = Ok(Some((own.content.clone(), own.place.clone())));
    world.apply(&Command::RecordBackup(RecordBackup { packs, ..RecordBackup::of(&due, outcome) })).unwrap();
    world.run_for(1_000);
}

fn back_up(world: &mut World, own: &StoredPack, earlier: &[&StoredPack]) {
    order_task(world, BackupTask::Make, None);
    record_pack(world, own, earlier);
}

fn adopt(world: &mut World, own: &StoredPack, earlier: &[&StoredPack]) {
    let object = UnknownObject { place: own.place.clone(), at: world.now };
    world.apply(&Command::AdoptBackup(AdoptBackup { application: APPLICATION, service: service(), object })).unwrap();
    record_pack(world, own, earlier);
}

fn delete(world: &mut World, number: u64) {
    let command = DeleteBackup { application: APPLICATION, service: service(), number };
    world.apply(&Command::DeleteBackup(command)).unwrap();
}

fn abandoned_keys(world: &World) -> Vec<String> {
    abandoned_objects(&world.state).into_values().flatten().collect()
}

#[test]
fn pack_stays_in_the_bucket_until_the_last_backup_that_needs_it_is_deleted() {
    let mut world = buckets::world();
    let [first, second, third] = [in_bucket(1, "a"), in_bucket(2, "b"), in_bucket(3, "c")];
    back_up(&mut world, &first, &[]);
    back_up(&mut world, &second, &[&first]);
    back_up(&mut world, &third, &[&first]);

    let abandoned = [1, 2, 3].map(|number| {
        delete(&mut world, number);
        abandoned_keys(&world).concat()
    });

    assert_eq!(abandoned, ["", "b", "abc"]);
}

#[test]
fn pack_stays_on_the_pacemakers_until_the_last_backup_that_needs_it_is_deleted() {
    let mut world = backups::world(501);
    let first = on_pacemakers(1, 100);
    back_up(&mut world, &first, &[]);
    back_up(&mut world, &on_pacemakers(2, 5), &[&first]);

    let is_kept = [1, 2].map(|number| {
        delete(&mut world, number);
        referenced_packages(&world.state).contains(&first.content.digest)
    });

    assert_eq!(is_kept, [true, false]);
}

#[test]
fn backup_is_made_again_if_it_needs_a_pack_whose_last_backup_was_deleted_meanwhile() {
    let mut world = buckets::world();
    let first = in_bucket(1, "a");
    back_up(&mut world, &first, &[]);
    order_task(&mut world, BackupTask::Make, None);
    delete(&mut world, 1);

    record_pack(&mut world, &in_bucket(2, "b"), &[&first]);

    assert!(numbers(&world).is_empty());
    assert_eq!(abandoned_keys(&world), ["a", "b"]);

    record_pack(&mut world, &in_bucket(3, "c"), &[]);
    assert_eq!(numbers(&world), [2]);
}

#[test]
fn unknown_backup_whose_pack_an_adopted_backup_needs_is_never_deleted_and_can_be_adopted() {
    let mut world = buckets::world();
    let [first, second, third] = [in_bucket(1, "a"), in_bucket(2, "b"), in_bucket(3, "c")];

    adopt(&mut world, &third, &[&first, &second]);
    assert_eq!(known_objects(&world.state), BTreeSet::from(["c".to_owned()]));

    adopt(&mut world, &second, &[&first]);
    delete(&mut world, 2);
    assert_eq!(abandoned_keys(&world), [""; 0]);

    delete(&mut world, 1);
    assert_eq!(abandoned_keys(&world), ["b", "c"]);
}

#[test]
fn budget_of_nightly_backups_counts_a_shared_pack_once() {
    let mut world = backups::world(502);
    let first = on_pacemakers(1, 100);
    back_up(&mut world, &first, &[]);
    back_up(&mut world, &on_pacemakers(2, 5), &[&first]);
    back_up(&mut world, &on_pacemakers(3, 7), &[&first]);

    let usage = nightly_usage(&world.state, APPLICATION, &service()).unwrap();
    let surplus = Vec::from_iter(surplus_backups(&world.state, 5).iter().map(|command| command.number));

    assert_eq!(usage.total, 112);
    assert_eq!(surplus, [1, 2], "deleting the first backup frees nothing");
}

#[test]
fn only_packs_in_the_same_place_and_with_the_same_encryption_are_reused() {
    let mut world = backups::world(503);
    let local = on_pacemakers(1, 100);
    back_up(&mut world, &local, &[]);
    world.apply(&buckets::use_bucket("s3://one", &[])).unwrap();
    let first = in_bucket(2, "shop/a");
    let second = in_bucket(3, "shop/b");
    back_up(&mut world, &first, &[]);
    back_up(&mut world, &second, &[&local, &first]);
    back_up(&mut world, &in_bucket(4, "shop/c.age"), &[]);
    order_task(&mut world, BackupTask::Make, None);

    let due = pending_orders(&world.state).remove(0);
    let reusable_in = |number, prefix: &str| {
        reusable_packs(&world.state, &due, Some(&BucketFolder { number, prefix: prefix.to_owned() })).0
    };

    assert_eq!(reusable_in(1, "shop/"), [first, second]);
    assert!(reusable_in(1, "renamed/").is_empty() && reusable_in(2, "shop/").is_empty());
    assert_eq!(reusable_packs(&world.state, &due, None), (vec![local], PackCheck::Presence));
}

#[test]
fn packs_are_read_before_they_are_reused_after_a_failed_test() {
    let mut world = backups::world(504);
    back_up(&mut world, &on_pacemakers(1, 100), &[]);
    let failure = Some("it is damaged".to_owned());
    let test = TestRestore { backup: 1, depth: TestDepth::Full, at: world.now, took: Span(1), contents: None, failure };
    let record = RecordTestRestore { application: APPLICATION, service: service(), test };
    world.apply(&Command::RecordTestRestore(record)).unwrap();

    order_task(&mut world, BackupTask::Make, None);

    let due = pending_orders(&world.state).remove(0);
    assert_eq!(reusable_packs(&world.state, &due, None).1, PackCheck::Content);
}
