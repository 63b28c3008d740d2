//! Processes with an older supervisor are listed, and a managed server restarts only when a user asks for it.

use common::api::outdated::OutdatedKind;
use common::application::Program;
use common::assignment::{HeartReport, InstanceReport, Usage};
use common::id::{PluginName, VersionNumber};
use common::instance::InstanceState;
use common::manifest::runtime::{PHP, STATIC};
use common::node::Role;
use pacemaker_core::command::{Command, RegisterNode, RejectionCode, Restart};
use pacemaker_core::data::upgrades::UpgradeOutcome;
use pacemaker_core::lookups::managed_servers::{ServerState, server_state};
use pacemaker_core::node_reports::{NodeReport, NodeReports};
use pacemaker_views::cluster::outdated::{due_site_restarts, outdated};

use super::hello;
use super::lost_data::{SHOP, lead_for, name};
use super::upgrades::{apply_step, failure, restart, running_shop, server};
use crate::generators::node;
use crate::world::{Behaviour, World};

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

fn running_site(runtime: &str) -> World {
    let plugin = PluginName::parse(runtime).unwrap();
    let mut world = World::new(1, 1);
    let mut description = node(1, &[Role::Heart, Role::Router]);
    description.runtimes.insert(plugin.clone(), vec!["1".to_owned()]);
    world.apply(&Command::RegisterNode(RegisterNode { description })).unwrap();

    let mut spec = hello(1);
    spec.instance_types[0].runtime.plugin = plugin;
    spec.instance_types[0].runtime.program = Program::Static { document_root: ".".to_owned() };
    world.deploy(&spec, Behaviour::Good, true).unwrap();
    lead_for(&mut world, 10_000);
    world
}

#[test]
fn static_site_is_restarted_once_after_an_upgrade_but_no_other_application() {
    let shop = running_shop();
    let mut world = running_site(STATIC);
    let reports = reports_after_upgrade(&world);
    let before = due_site_restarts(&world.state, &reports);

    world.apply(&Command::Restart(Restart { application: SHOP })).unwrap();
    lead_for(&mut world, 10_000);

    assert_eq!(before, [(SHOP, VersionNumber(1))]);
    assert!(due_site_restarts(&world.state, &reports).is_empty());
    assert!(due_site_restarts(&shop.state, &reports_after_upgrade(&shop)).is_empty());
}

#[test]
fn php_site_is_only_restarted_if_it_is_known_to_have_no_unkept_data() {
    let world = running_site(PHP);
    let instance = world.state.instances().values().next().unwrap();
    let clean = Usage { data_paths: Some(Vec::new()), ..Usage::default() };
    let mut written = clean.clone();
    written.written.unrecognized.push("notes".to_owned());

    for (usage, is_due) in [(None, false), (Some(Usage::default()), false), (Some(written), false), (Some(clean), true)]
    {
        let mut reports = reports_after_upgrade(&world);
        reports.hearts.get_mut(&instance.node).unwrap().report.instances.push(InstanceReport {
            id: instance.id,
            state: InstanceState::Running,
            port: None,
            pid: None,
            restarts: 0,
            failure: None,
            unready: None,
            usage,
        });

        assert_eq!(due_site_restarts(&world.state, &reports).len(), usize::from(is_due));
    }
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
