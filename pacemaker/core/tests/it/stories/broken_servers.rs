//! A restore that has set a server's files aside puts them back, unless it succeeds.

use common::assignment::PackageReference;
use common::manifest::service::POSTGRES;
use pacemaker_core::command::{AbortJob, Command, EmptyServer, RecordBackup, RecordDropped};
use pacemaker_core::data::backups::{self, BackupTask};
use pacemaker_core::data::jobs::{DueOrder, job_of_order};
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_views::data::problems_of_data;

use super::lost_data::{SHOP, lead_for, name, order_task, record_outcome, shop};
use crate::world::{Behaviour, World};

/// A restore, and the order that empties its server.
fn begin_emptying_server() -> (World, [DueOrder; 2]) {
    let (mut world, spec) = shop(1, POSTGRES);
    world.deploy(&spec, Behaviour::Good, true).unwrap();
    lead_for(&mut world, 10_000);

    order_task(&mut world, BackupTask::Make);
    let package = world.upload("backup");
    record_outcome(&mut world, Ok(Some((package, BackupLocation::Pacemakers))));

    order_task(&mut world, BackupTask::Restore(None));
    let order = backups::pending_orders(&world.state)[0].order.order;
    let command = Command::EmptyServer(EmptyServer { application: SHOP, service: name(), order });
    world.apply(&command).unwrap();
    assert!(world.apply(&command).is_err(), "the empty files would be set aside");
    let orders = backups::pending_orders(&world.state).try_into().unwrap();
    (world, orders)
}

fn replaced_by(due: &DueOrder) -> BackupLocation {
    BackupLocation::Beside { order: due.order.order, is_part: false }
}

pub(super) fn success(due: &DueOrder) -> Command {
    Command::RecordBackup(RecordBackup::of(due, Ok(Some((PackageReference::empty(), replaced_by(due))))))
}

#[test]
fn files_return_whether_the_restore_is_aborted_during_or_after_their_swap() {
    for rotation in 0..2 {
        let (mut world, [restore, swap]) = begin_emptying_server();
        let job = job_of_order(&world.state, SHOP, &name(), Some(restore.order.order)).unwrap();
        let mut commands = [Command::AbortJob(AbortJob { job }), success(&swap)];
        commands.rotate_left(rotation);

        for command in &commands {
            world.apply(command).unwrap();
        }

        let [swap_back] = backups::pending_orders(&world.state).try_into().unwrap();
        assert_eq!(swap_back.order.source().unwrap().place, replaced_by(&swap));
        world.apply(&success(&swap_back)).unwrap();
        assert_eq!(backups::pending_orders(&world.state), []);
    }
}

#[test]
fn restored_database_is_not_reported_as_missing_by_an_earlier_check() {
    let (mut world, [restore, swap]) = begin_emptying_server();
    let earlier_check =
        RecordDropped { application: SHOP, service: name(), last_order: restore.order.order - 1, is_dropped: true };

    world.apply(&success(&swap)).unwrap();
    world.apply(&success(&restore)).unwrap();

    assert!(world.apply(&Command::RecordDropped(earlier_check)).is_err());
    assert_eq!(backups::pending_orders(&world.state), []);
    assert_eq!(problems_of_data(&world.state), [""; 0]);
}
