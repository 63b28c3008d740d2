//! Processes with an older supervisor are listed, and a managed server restarts only when a user asks for it.

use common::api::outdated::OutdatedKind;
use common::assignment::HeartReport;
use pacemaker_core::command::{Command, RejectionCode, Restart};
use pacemaker_core::data::upgrades::UpgradeOutcome;
use pacemaker_core::lookups::managed_servers::{ServerState, server_state};
use pacemaker_core::node_reports::{NodeReport, NodeReports};
use pacemaker_views::cluster::outdated::outdated;

use super::lost_data::{SHOP, lead_for, name};
use super::upgrades::{apply_step, failure, restart, running_shop, server};
use crate::world::World;

/// The reports of hearts that were upgraded after all present instances had started.
fn reports_after_upgrade(world: &World) -> NodeReports {
    let mut reports = NodeReports::default();
    for instance in world.state.instances().values() {
        let empty = NodeReport { at: world.now, report: HeartReport::default() };
        reports.hearts.entry(instance.node).or_insert(empty).report.older_supervisors.insert(instance.id);
    }
    reports
}

fn listed_commands(world: &World, reports: &NodeReports) -> Vec<String> {
    outdated(&world.state, reports, world.now)
        .into_iter()
        .filter(|row| row.kind == OutdatedKind::Supervisor)
        .map(|row| row.command)
        .collect()
}

#[test]
fn restarted_application_leaves_the_list_and_its_database_stays() {
    let mut world = running_shop();
    let reports = reports_after_upgrade(&world);
    let before = listed_commands(&world, &reports);

    world.apply(&Command::Restart(Restart { application: SHOP })).unwrap();
    lead_for(&mut world, 10_000);

    assert_eq!(before, ["pm restart hello".to_owned(), format!("pm service restart hello {}", name())]);
    assert_eq!(listed_commands(&world, &reports), before[1..]);
}

#[test]
fn restart_of_a_server_as_an_application_names_the_right_command() {
    let mut world = running_shop();
    let application = server(&world).id;

    let refusal = world.apply(&Command::Restart(Restart { application })).unwrap_err();

    assert!(refusal.message.ends_with(&format!("run `pm service restart hello {}`", name())), "{refusal}");
}

#[test]
fn restarted_server_stops_and_returns_at_its_address() {
    let mut world = running_shop();
    let before = server_state(&world.state, SHOP, &name());

    world.apply(&restart()).unwrap();
    let second = world.apply(&restart());
    lead_for(&mut world, 5_000);
    let meanwhile = server_state(&world.state, SHOP, &name());
    apply_step(&mut world, UpgradeOutcome::Done);
    lead_for(&mut world, 5_000);
    apply_step(&mut world, UpgradeOutcome::Done);

    assert_eq!(second.unwrap_err().code, RejectionCode::Busy);
    assert!(matches!(meanwhile, ServerState::Waiting(_)), "{meanwhile:?}");
    assert_eq!(server_state(&world.state, SHOP, &name()), before);
    assert!(server(&world).upgrade.is_none() && failure(&world).is_none());
}

#[test]
fn restart_fails_if_the_server_could_not_be_stopped() {
    let mut world = running_shop();
    world.apply(&restart()).unwrap();

    apply_step(&mut world, UpgradeOutcome::Failed("its machine does not answer".to_owned()));
    apply_step(&mut world, UpgradeOutcome::Done);

    assert_eq!(failure(&world).as_deref(), Some("its machine does not answer"));
    assert!(!server(&world).is_held);
}
