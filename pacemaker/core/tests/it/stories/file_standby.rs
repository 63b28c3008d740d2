//! The asynchronous standby of files, and its takeover. The tests play the leader's part.

use std::collections::BTreeMap;

use common::application::VersionSpec;
use common::id::{ApplicationId, NodeId, ServiceName};
use common::instance::InstanceState;
use common::node::Role;
use common::time::Span;
use pacemaker_core::command::{
    AcceptLosses, Command, DrainNode, MoveFiles, OrderBackup, RecordBackup, RecordLoaded, RecordRescue, RegisterNode,
    Rejection, RemoveNode, Restart, SetStandby, StepFileStandby, TakeOver, UndrainNode,
};
use pacemaker_core::data::backups::{self, BackupTask};
use pacemaker_core::data::standbys::files::takeover::due_rescue;
use pacemaker_core::data::standbys::files::{FileStandbyStep, active_standby};
use pacemaker_core::lookups::file_nodes;
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_core::records::replication::FileStandby;
use pacemaker_views::data::backups::replaced::expired_backups;
use pacemaker_views::data::lost_writes::problems_of_losses;
use pacemaker_views::data::moves::{self, draining};
use pacemaker_views::data::problems_of_data;
use pacemaker_views::data::standbys::files::explain::problems_of_file_standbys;
use pacemaker_views::data::standbys::files::takeover;
use pacemaker_views::instances::assignment;
use pacemaker_views::notifications::alerts;

use super::files::{deploy_spec, with_files};
use super::nodes::{reconnect, silence};
use crate::generators::node;
use crate::world::World;

const HELLO: ApplicationId = ApplicationId(1);
const PRIMARY: NodeId = NodeId(1);
const STANDBY: NodeId = NodeId(2);

fn uploads() -> ServiceName {
    ServiceName::parse("uploads").unwrap()
}

fn record(world: &World) -> FileStandby {
    (*world.state.applications()[&HELLO].file_standby).clone()
}

fn step(world: &mut World, step: FileStandbyStep) -> Result<(), Rejection> {
    let application = HELLO;
    let command = Command::StepFileStandby(StepFileStandby { application, step });
    world.apply(&command).map(drop)
}

fn copy_to(world: &mut World, node: NodeId) {
    step(world, FileStandbyStep::Place(node)).unwrap();
    let copied = FileStandbyStep::Copied(record(world).target.unwrap(), world.now);
    step(world, copied).unwrap();
}

/// An application on node 1 with a complete copy on node 2.
fn with_standby(seed: u64) -> World {
    let mut world = World::new(seed, 3);
    let spec = VersionSpec { standby: true, ..with_files() };
    let job = deploy_spec(&mut world, &spec);
    world.finish(job);
    copy_to(&mut world, STANDBY);
    world
}

fn lose_primary(world: &mut World) {
    silence(world, PRIMARY);
    world.eventually("it is missed", 10_000, |world| world.state.is_silent(PRIMARY));
    world.run_for(2_000);
}

/// Reconnects the primary, its router first: a takeover cuts the requests that the router still sends to the old
/// instances.
fn bring_back(world: &mut World) {
    world.routers.get_mut(&PRIMARY).unwrap().is_connected = true;
    world.run_for(5_000);
    reconnect(world, PRIMARY);
}

fn take_over(world: &mut World) -> Result<(), Rejection> {
    let command = Command::TakeOver(TakeOver { application: HELLO, service: uploads() });
    world.apply(&command).map(drop)
}

fn end_step(world: &mut World, outcome: Result<(), &str>) {
    let due = backups::pending_orders(&world.state).pop().unwrap();
    let result = RecordBackup::of(&due, outcome.map(|()| None).map_err(str::to_owned));
    world.apply(&Command::RecordBackup(result)).unwrap();
}

fn await_running_on(world: &mut World, node: NodeId) {
    world.eventually("both types run", 30_000, |world| {
        world
            .state
            .instances()
            .values()
            .filter(|instance| instance.node == node && instance.seen.state == InstanceState::Running)
            .filter(|instance| instance.assigned)
            .count()
            == 2
    });
}

fn move_to(world: &mut World, node: NodeId) -> Result<(), Rejection> {
    let command = Command::MoveFiles(MoveFiles { application: HELLO, service: uploads(), node });
    world.apply(&command).map(drop)
}

#[test]
fn only_a_user_lets_a_standby_take_over_and_the_old_files_become_a_backup() {
    let mut world = with_standby(1);
    let refusal = take_over(&mut world).unwrap_err().message;
    assert!(refusal.contains("pm service move hello uploads"), "{refusal}");

    lose_primary(&mut world);
    world.run_for(20_000);
    let alerts = alerts::alerts(&world.state, world.now);
    let mut texts = alerts.iter().map(|alert| &alert.notification.text);
    assert!(texts.any(|text| text.contains("s old") && text.contains("`pm service takeover hello uploads`")));

    take_over(&mut world).unwrap();
    assert!(!takeover::has_reached_all_nodes(&world.state, world.state.applied(), &world.reports));
    world.run_for(2_000);
    assert!(takeover::has_reached_all_nodes(&world.state, world.state.applied(), &world.reports));
    end_step(&mut world, Ok(()));
    await_running_on(&mut world, STANDBY);
    end_step(&mut world, Ok(()));

    assert_eq!(due_rescue(&world.state, HELLO, PRIMARY), None);
    bring_back(&mut world);
    world.eventually("its old instances are gone", 30_000, |world| due_rescue(&world.state, HELLO, PRIMARY).is_some());
    assert!(move_to(&mut world, PRIMARY).is_err());
    assert!(step(&mut world, FileStandbyStep::Place(PRIMARY)).is_err());

    let rescue = RecordRescue {
        application: HELLO,
        from: PRIMARY,
        to: STANDBY,
        sizes: BTreeMap::from([(uploads(), 7)]),
        last_write: None,
    };
    world.apply(&Command::RecordRescue(rescue)).unwrap();
    let backups = &world.state.applications()[&HELLO].backups[&uploads()].kept;
    assert!(backups[0].expires.is_some() && backups[0].copy.is_some(), "{backups:?}");
    copy_to(&mut world, PRIMARY);
}

/// K2
#[test]
fn lost_writes_stay_in_the_status_and_their_copy_is_kept_until_someone_accepts_that() {
    let mut world = with_standby(1);
    let (_, copied_at) = record(&world).complete.unwrap();
    lose_primary(&mut world);
    let last_write = Some(world.now);
    take_over(&mut world).unwrap();
    world.run_for(2_000);
    end_step(&mut world, Ok(()));
    await_running_on(&mut world, STANDBY);
    end_step(&mut world, Ok(()));
    bring_back(&mut world);
    world.eventually("its old instances are gone", 30_000, |world| due_rescue(&world.state, HELLO, PRIMARY).is_some());

    let sizes = BTreeMap::from([(uploads(), 7)]);
    let rescue = RecordRescue { application: HELLO, from: PRIMARY, to: STANDBY, sizes, last_write };
    world.apply(&Command::RecordRescue(rescue)).unwrap();
    world.now = world.now.after(Span::seconds(30 * 24 * 3_600));
    let accept = |until| Command::AcceptLosses(AcceptLosses { application: HELLO, until });
    world.apply(&accept(copied_at)).unwrap();

    let problems = problems_of_losses(&world.state, world.now).concat();
    assert!(problems.contains(&format!("between {copied_at}")) && problems.contains("`uploads-node1-1`"), "{problems}");
    assert_eq!(Some(world.state.applications()[&HELLO].backups[&uploads()].kept[0].data_time()), last_write);
    assert_eq!(expired_backups(&world.state, world.now), []);

    world.apply(&accept(world.now)).unwrap();
    assert_eq!(problems_of_losses(&world.state, world.now), [""; 0]);
    assert_eq!(expired_backups(&world.state, world.now), []);
    assert_eq!(expired_backups(&world.state, world.now.after(Span::seconds(24 * 3_600))).len(), 1);
}

#[test]
fn failed_takeover_keeps_the_copy_and_the_old_machine_continues_when_it_is_back() {
    let mut world = with_standby(2);
    let before = record(&world);
    lose_primary(&mut world);

    take_over(&mut world).unwrap();
    end_step(&mut world, Err("the disk is full"));
    bring_back(&mut world);

    await_running_on(&mut world, PRIMARY);
    assert_eq!(record(&world), before);
}

#[test]
fn after_the_removal_of_its_machine_a_restore_does_not_discard_the_standby() {
    let mut world = with_standby(3);
    let order = |task| {
        let application = HELLO;
        let service = uploads();
        Command::OrderBackup(OrderBackup { application, service, task, belongs_to: None })
    };
    world.apply(&order(BackupTask::Make)).unwrap();
    let due = backups::pending_orders(&world.state).pop().unwrap();
    let content = world.upload("backup");
    let made = RecordBackup::of(&due, Ok(Some((content, BackupLocation::Pacemakers))));
    world.apply(&Command::RecordBackup(made)).unwrap();

    lose_primary(&mut world);
    let removal = RemoveNode { node: PRIMARY, loses_data: true };
    world.apply(&Command::RemoveNode(removal)).unwrap();

    world.apply(&Command::DrainNode(DrainNode { node: STANDBY })).unwrap();
    let while_drained = world.apply(&order(BackupTask::Restore(None))).unwrap_err();
    assert!(while_drained.message.contains("pm node undrain 2"), "{while_drained}");
    world.apply(&Command::UndrainNode(UndrainNode { node: STANDBY })).unwrap();
    let refusal = world.apply(&order(BackupTask::Restore(None))).unwrap_err();
    take_over(&mut world).unwrap();
    end_step(&mut world, Ok(()));

    assert!(refusal.message.contains("pm service takeover"), "{refusal}");
    await_running_on(&mut world, STANDBY);
    assert_eq!(problems_of_data(&world.state), [""; 0]);
}

#[test]
fn complete_copy_stays_until_another_node_has_one() {
    let mut world = with_standby(4);
    let deleted_directories =
        |world: &World| assignment::assignment(&world.state, STANDBY, 1).unwrap().deleted_directories.len();

    world.apply(&Command::DrainNode(DrainNode { node: STANDBY })).unwrap();
    step(&mut world, FileStandbyStep::Place(NodeId(3))).unwrap();
    assert!(draining::is_moving_data_from(&world.state, STANDBY));
    assert_eq!(record(&world).complete.unwrap().0.node, STANDBY);
    assert_eq!(deleted_directories(&world), 0);
    copy_to(&mut world, NodeId(3));

    assert_eq!(deleted_directories(&world), 1);
    assert!(!draining::is_moving_data_from(&world.state, STANDBY));
}

#[test]
fn copy_that_is_over_a_minute_old_is_a_problem_with_its_reason() {
    let mut world = with_standby(5);
    step(&mut world, FileStandbyStep::Failed("no room".to_owned())).unwrap();

    let problems = |seconds| problems_of_file_standbys(&world.state, world.now.after(Span::seconds(seconds)));

    assert_eq!(problems(50), [""; 0]);
    assert!(problems(70)[0].ends_with("old: no room."), "{:?}", problems(70));
}

#[test]
fn standby_prefers_another_zone() {
    let mut world = World::new(6, 3);
    for (number, zone) in [(1, "a"), (2, "a"), (3, "b")] {
        let mut description = node(number, &[Role::Heart, Role::Router]);
        description.zone = Some(zone.parse().unwrap());
        world.apply(&Command::RegisterNode(RegisterNode { description })).unwrap();
    }
    let job = deploy_spec(&mut world, &with_files());
    world.finish(job);

    let wanted = SetStandby { application: HELLO, service: uploads(), is_wanted: true, is_automatic: None };
    world.apply(&Command::SetStandby(wanted)).unwrap();

    assert_eq!(file_nodes::nodes_for_files(&world.state, HELLO), [NodeId(3), NodeId(2)]);
}

#[test]
fn drain_moves_the_files_to_their_standby_and_uses_up_its_copy() {
    let mut world = with_standby(7);
    copy_to(&mut world, NodeId(3));
    let number = record(&world).target.unwrap().number;
    world.apply(&Command::DrainNode(DrainNode { node: PRIMARY })).unwrap();
    assert!(draining::is_moving_data_from(&world.state, PRIMARY));

    let node = file_nodes::nodes_for_files(&world.state, HELLO)[0];
    move_to(&mut world, node).unwrap();

    let moves = backups::pending_orders(&world.state)[0].order.moves().unwrap();
    assert_eq!((moves.to, moves.standby), (NodeId(3), Some(number)));
    assert!(active_standby(&world.state, HELLO).is_none());
    end_step(&mut world, Ok(()));
    assert_eq!(record(&world).copies().count(), 0);
}

#[test]
fn application_runs_on_the_drained_node_again_if_its_move_fails() {
    let mut world = with_standby(8);
    world.apply(&Command::DrainNode(DrainNode { node: PRIMARY })).unwrap();
    move_to(&mut world, STANDBY).unwrap();
    let due = backups::pending_orders(&world.state).pop().unwrap();
    world.apply(&Command::RecordLoaded(RecordLoaded::of(&due))).unwrap();
    world.eventually("it stops", 30_000, |world| moves::is_stopped(&world.state, HELLO));
    end_step(&mut world, Ok(()));

    end_step(&mut world, Err("it does not start"));

    await_running_on(&mut world, PRIMARY);
}

#[test]
fn release_that_waits_for_the_lost_machine_continues_after_the_takeover() {
    let mut world = with_standby(9);
    silence(&mut world, PRIMARY);
    let restart = Restart { application: HELLO };
    world.apply(&Command::Restart(restart)).unwrap();
    lose_primary(&mut world);

    take_over(&mut world).unwrap();
    end_step(&mut world, Ok(()));

    world.eventually("the release has ended", 120_000, |world| world.state.applications()[&HELLO].job.is_none());
    await_running_on(&mut world, STANDBY);
}
