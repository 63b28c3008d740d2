//! A restore that has loaded the rows, but not everything else, fails and keeps its result as a copy.

use common::manifest::service::POSTGRES;
use pacemaker_core::command::{Command, EmptyServer, RecordIncompleteRestore};
use pacemaker_core::data::backups::{self, BackupTask};
use pacemaker_core::data::lost::is_lost;
use pacemaker_core::records::backups::{BackupLocation, Backups};

use super::lost_data::{SHOP, lead_for, lose_node, name, order_task, record_outcome, shop};
use crate::world::{Behaviour, World};

fn shop_with_backup() -> World {
    let (mut world, spec) = shop(1, POSTGRES);
    world.deploy(&spec, Behaviour::Good, true).unwrap();
    lead_for(&mut world, 10_000);

    order_task(&mut world, BackupTask::Make);
    let package = world.upload("backup");
    record_outcome(&mut world, Ok(Some((package, BackupLocation::Pacemakers))));
    world
}

fn backups_of_shop(world: &World) -> &Backups {
    &world.state.applications()[&SHOP].backups[&name()]
}

/// Ends the pending restore as incomplete, and returns the failure that users see.
fn end_incomplete(world: &mut World) -> String {
    let order = backups_of_shop(world).orders;
    let reason = "an index is missing ".repeat(100);
    let command =
        Command::RecordIncompleteRestore(RecordIncompleteRestore { application: SHOP, service: name(), order, reason });

    world.apply(&command).unwrap();
    assert!(world.apply(&command).is_err(), "the copy would be listed twice");
    backups_of_shop(world).ended.clone().unwrap().failure.unwrap()
}

#[test]
fn each_incomplete_restore_keeps_a_copy_up_to_the_limit() {
    let mut world = shop_with_backup();

    let failures = [(); 6].map(|()| {
        order_task(&mut world, BackupTask::Restore(Some(1)));
        end_incomplete(&mut world)
    });

    assert!(failures[0].ends_with("`pm service restore hello --swap incomplete` makes it live"), "{}", failures[0]);
    assert!(failures[4].contains("--swap incomplete-5`"), "{}", failures[4]);
    assert!(failures[5].contains("already has 5 copies"), "{}", failures[5]);
    let backups = backups_of_shop(&world);
    assert_eq!(backups.kept.iter().filter(|backup| backup.copy.is_some()).count(), 5);
    assert!(backups.discarded.contains(&backups.orders));
}

#[test]
fn incomplete_copy_can_replace_data_that_was_lost_with_its_machine() {
    let (mut world, spec) = shop(1, POSTGRES);
    lose_node(&mut world, &spec);
    order_task(&mut world, BackupTask::Restore(Some(1)));
    end_incomplete(&mut world);

    order_task(&mut world, BackupTask::Restore(Some(2)));
    record_outcome(&mut world, Ok(None));

    assert!(!is_lost(&world.state, SHOP, &name()));
}

#[test]
fn broken_files_do_not_return_over_an_incomplete_copy() {
    let mut world = shop_with_backup();
    order_task(&mut world, BackupTask::Restore(Some(1)));
    let order = backups_of_shop(&world).orders;
    world.apply(&Command::EmptyServer(EmptyServer { application: SHOP, service: name(), order })).unwrap();
    let [_, swap] = backups::pending_orders(&world.state).try_into().unwrap();
    world.apply(&super::broken_servers::success(&swap)).unwrap();

    end_incomplete(&mut world);

    assert_eq!(backups::pending_orders(&world.state), []);
}
