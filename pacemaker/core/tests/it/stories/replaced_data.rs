//! Replaced data: how many copies a service keeps, and that none of them counts as its latest backup.

use common::api::applications::ServiceView;
use common::api::backups::BackupReason;
use common::protocol::ProtocolVersion;
use common::public_url::RouterPorts;
use pacemaker_core::command::{Command, DeleteBackup, OrderBackup};
use pacemaker_core::data::backups::{self, BackupTask};
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_views::applications::view::application_view;
use pacemaker_views::data::backups::replaced::discarded_data;

use super::backups::{back_up, numbers, order_task, record_outcome, restore, service, world};
use super::files::deploy;
use super::lost_data::SHOP;
use super::protection::protect;
use crate::world::World;

fn view(world: &World) -> ServiceView {
    application_view(&world.state, SHOP, RouterPorts::plain(80)).unwrap().services.remove(0)
}

/// Makes backup 1, and restores it repeatedly. Returns the orders of these restores.
fn restore_repeatedly(world: &mut World, count: usize) -> Vec<u64> {
    back_up(world, None);
    (0..count).map(|_| restore(world, Some(1))).collect()
}

/// F14
#[test]
fn eighth_restore_deletes_the_second_oldest_copy_that_it_has_named() {
    let mut world = world(301);
    let orders = restore_repeatedly(&mut world, 7);
    let before = view(&world);

    restore(&mut world, Some(1));

    let warning = before.displacement_warning(before.latest_backup()).unwrap();
    assert!(warning.contains("deletes backup 3 (replaced at"), "{warning}");
    assert_eq!(numbers(&world), [1, 2, 4, 5, 6, 7, 8, 9]);
    assert_eq!(Vec::from_iter(discarded_data(&world.state).iter().map(|due| due.order.order)), [orders[1]]);
}

#[test]
fn failed_restore_and_swapping_back_delete_no_copy() {
    let mut world = world(302);
    restore_repeatedly(&mut world, 7);
    let before = view(&world);

    let order = order_task(&mut world, BackupTask::Restore(Some(1)), None);
    record_outcome(&mut world, order, Err("the disk is full".to_owned()));
    restore(&mut world, Some(8));

    assert_eq!(before.displacement_warning(before.backups.iter().find(|backup| backup.number == 8)), None);
    assert_eq!(numbers(&world), [1, 2, 3, 4, 5, 6, 7, 9]);
}

#[test]
fn protected_application_keeps_all_replaced_data() {
    let mut world = world(303);
    protect(&mut world, SHOP);

    restore_repeatedly(&mut world, 9);

    assert_eq!(numbers(&world), Vec::from_iter(1..=10));
    assert_eq!(view(&world).displacement_warning(None), None);
}

#[test]
fn copies_from_before_an_upgrade_stay_until_a_restore_names_them() {
    let mut world = World::with_protocol(ProtocolVersion(6), 304, 1);
    let job = deploy(&mut world);
    world.finish(job);
    restore_repeatedly(&mut world, 9);

    world.adopt_protocol();
    assert_eq!(numbers(&world), Vec::from_iter(1..=10));
    assert_eq!(view(&world).displaced, [3, 4, 5]);
    restore(&mut world, Some(1));

    assert_eq!(numbers(&world), [1, 2, 6, 7, 8, 9, 10, 11]);
}

/// An application as after its undeletion: backup 1 is its final backup, and 2 is the empty data that this replaced.
fn undeleted(seed: u64) -> World {
    let mut world = world(seed);
    let order = order_task(&mut world, BackupTask::MakeFor(BackupReason::Deletion), None);
    record_outcome(&mut world, order, Ok(Some(BackupLocation::Pacemakers)));
    restore(&mut world, Some(1));
    world
}

/// F16
#[test]
fn latest_backup_after_an_undeletion_is_the_final_backup() {
    let mut world = undeleted(305);

    order_task(&mut world, BackupTask::Restore(None), None);

    let view = view(&world);
    assert_eq!(backups::pending_orders(&world.state)[0].order.source().unwrap().number, 1);
    assert_eq!([view.latest_backup().unwrap().number, view.backups[0].number], [1, 1]);
}

/// F16
#[test]
fn replaced_data_alone_is_restored_only_by_its_number() {
    let mut world = undeleted(306);
    world.apply(&Command::DeleteBackup(DeleteBackup { application: SHOP, service: service(), number: 1 })).unwrap();

    let latest = Command::OrderBackup(OrderBackup::new(SHOP, service(), BackupTask::Restore(None)));
    let refusal = world.apply(&latest).unwrap_err();

    assert!(refusal.message.contains("only replaced data"), "{refusal}");
    assert_eq!(view(&world).latest_backup(), None);
}
