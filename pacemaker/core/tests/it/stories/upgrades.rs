//! A managed server is only stopped for an upgrade after a backup, and its old data is kept for a week.

use common::id::ApplicationId;
use common::manifest::service::POSTGRES;
use common::time::Span;
use common::toolchain::{Tool, ToolView};
use pacemaker_core::command::{Command, RecordUpgrade, RejectionCode, RestartServer, UpgradeServer};
use pacemaker_core::data::upgrades::{UpgradeOutcome, upgrade_of};
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_core::records::upgrades::MajorVersions;
use pacemaker_views::cluster::outdated;
use pacemaker_views::data::upgrades;

use super::archives::base;
use super::lost_data::{SHOP, lead_for, name, record_outcome, shop};
use super::protection::{protect, readiness};
use crate::world::{Behaviour, World};

const SERVER: ApplicationId = ApplicationId(2);
const DAY: u64 = 24 * 60 * 60;

pub(super) fn upgrade(undo: bool) -> Command {
    Command::UpgradeServer(UpgradeServer { application: SHOP, service: name(), undo, to: None })
}

pub(super) fn restart() -> Command {
    Command::RestartServer(RestartServer { application: SHOP, service: name() })
}

fn step(world: &World, outcome: UpgradeOutcome) -> Command {
    let (_, upgrade) = upgrade_of(&world.state, SERVER).unwrap();
    Command::RecordUpgrade(RecordUpgrade { server: SERVER, order: upgrade.order, step: upgrade.step, outcome })
}

pub(super) fn apply_step(world: &mut World, outcome: UpgradeOutcome) {
    world.apply(&step(world, outcome)).unwrap();
}

pub(super) fn server(world: &World) -> &Application {
    world.state.applications().get(&SERVER).unwrap()
}

pub(super) fn failure(world: &World) -> Option<String> {
    let orders = server(world).backups.values().next()?;
    orders.ended.clone()?.failure
}

/// A cluster in which an application runs with its managed server.
pub(super) fn running_shop() -> World {
    let (mut world, spec) = shop(1, POSTGRES);
    world.deploy(&spec, Behaviour::Good, true).unwrap();
    lead_for(&mut world, 10_000);
    world
}

/// A cluster in which an upgrade waits for its backup.
fn backing_up() -> World {
    let mut world = running_shop();
    world.apply(&upgrade(false)).unwrap();
    let versions = MajorVersions { from: 15, to: 17 };
    apply_step(&mut world, UpgradeOutcome::Possible(versions));
    world
}

fn world_at_switch_step() -> World {
    let mut world = backing_up();
    let package = world.upload("backup");
    record_outcome(&mut world, Ok(Some((package, BackupLocation::Pacemakers))));
    apply_step(&mut world, UpgradeOutcome::Done);
    world
}

#[test]
fn server_is_not_stopped_without_a_backup() {
    let mut world = backing_up();
    let early = world.apply(&step(&world, UpgradeOutcome::Done));
    let second = world.apply(&upgrade(false));

    record_outcome(&mut world, Err("no space".to_owned()));
    apply_step(&mut world, UpgradeOutcome::Done);

    assert_eq!(early.unwrap_err().code, RejectionCode::Busy);
    assert_eq!(second.unwrap_err().code, RejectionCode::Busy);
    assert!(!server(&world).is_held && server(&world).upgrade.is_none());
    let reason = "could not make a backup first: no space";
    assert_eq!(failure(&world).as_deref(), Some(reason));
}

#[test]
fn old_data_is_kept_for_a_week_even_if_the_swap_was_not_reported() {
    let mut world = world_at_switch_step();
    assert!(server(&world).is_held);

    apply_step(&mut world, UpgradeOutcome::Failed("killed".to_owned()));
    assert!(!server(&world).is_held);
    apply_step(&mut world, UpgradeOutcome::Serving(17));

    assert!(server(&world).upgrade.is_none() && failure(&world).is_none());
    let expired = |days| {
        let then = world.now.after(Span::seconds(days * DAY));
        upgrades::expired_old_data(&world.state, then).len()
    };
    assert_eq!([expired(6), expired(7)], [0, 1]);
}

#[test]
fn failed_upgrade_leaves_nothing_to_revert_to() {
    let mut world = world_at_switch_step();

    apply_step(&mut world, UpgradeOutcome::Failed("no space".to_owned()));
    apply_step(&mut world, UpgradeOutcome::Serving(15));

    assert!(failure(&world).unwrap().ends_with("because no space"));
    assert_eq!(upgrades::expired_old_data(&world.state, world.now).len(), 1);
    let refusal = world.apply(&upgrade(true)).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::Invalid);
}

#[test]
fn points_do_not_rely_on_the_archive_that_an_upgrade_ends() {
    let mut world = world_at_switch_step();
    base(&mut world);
    protect(&mut world, SHOP);
    assert_ne!(readiness(&world).services, [(name(), None)].into());

    world.now = world.now.after(Span::seconds(1));
    apply_step(&mut world, UpgradeOutcome::Done);
    apply_step(&mut world, UpgradeOutcome::Serving(17));

    assert_eq!(readiness(&world).to_back_up, [name()]);
}

#[test]
fn outdated_database_gets_the_command_for_its_service() {
    let world = backing_up();
    let postgres = Tool::of_runtime("paasmaker.server.postgres").unwrap();
    let mut tool = ToolView { name: postgres.name.to_owned(), version: "18.1".to_owned(), ..ToolView::default() };

    outdated::assess_tool(&world.state, SERVER, &mut tool, world.now);

    let owner = &world.state.applications()[&SHOP].name;
    let command = format!("pm service upgrade {owner} {}", name());
    assert_eq!(tool.upgrade_command, Some(command));
}
