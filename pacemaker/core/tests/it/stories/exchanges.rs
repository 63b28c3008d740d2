//! The swap of a managed PostgreSQL holds its clients only while the files are exchanged, and ends its archive.

use common::application::image::Capability;
use common::application::{ServiceSpec, VersionSpec};
use common::assignment::{ServiceCredentials, with_provider};
use common::id::{ApplicationId, JobId, NodeId, PluginName};
use common::job::JobState;
use common::manifest::service::{ATTACHED, POSTGRES};
use pacemaker_core::command::{AttachService, Command, RecordLoaded, RecordServices, StepExchange};
use pacemaker_core::data::backups::{self, BackupTask};
use pacemaker_core::lookups::copies;
use pacemaker_core::lookups::managed_servers::{ServerState, server_state};
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_core::records::backups::orders::ExchangeStage;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_views::instances::assignment::assignment;
use pacemaker_views::routes::table;
use serde_json::{Map, Value};

use super::air_gaps::describe;
use super::archives::base;
use super::lost_data::{Outcome, SHOP, lead_for, name, order_task, record_outcome, runs_on, shop};
use super::{MAIN, job_of};
use crate::world::{Behaviour, World};

/// Makes a backup of the shop, and orders its restore.
fn order_restore(world: &mut World) {
    order_task(world, BackupTask::Make);
    let content = world.upload("backup");
    record_outcome(world, Ok(Some((content, BackupLocation::Pacemakers))));
    order_task(world, BackupTask::Restore(None));
}

/// Begins a restore of the shop, up to the first stage of its exchange.
pub(super) fn begin_exchange(world: &mut World) {
    order_restore(world);
    let due = backups::pending_orders(&world.state).remove(0);
    world.apply(&Command::RecordLoaded(RecordLoaded::of(&due))).unwrap();
    enter_stage(world, ExchangeStage::Unpaired);
}

pub(super) fn enter_stage(world: &mut World, stage: ExchangeStage) {
    let command = step_command(world, stage);
    world.apply(&command).unwrap();
}

fn step_command(world: &World, stage: ExchangeStage) -> Command {
    let order = backups::pending_orders(&world.state)[0].order.order;
    Command::StepExchange(StepExchange { application: SHOP, service: name(), order, stage })
}

/// A success and a failure of a restore.
pub(super) fn outcomes() -> [Outcome; 2] {
    [Ok(None), Err("the live server did not stop".to_owned())]
}

/// A shop, and the ID of an application that borrows its database. Both reach it by name from their own networks.
fn shop_with_borrower() -> (World, ApplicationId) {
    let (mut world, mut spec) = shop(1493, POSTGRES);
    spec.instance_types[0].sandbox.has_own_network = true;
    for number in 1..=3 {
        describe(&mut world, number, &[Capability::Images, Capability::Network]);
    }

    let (job, _) = world.deploy(&spec, Behaviour::Good, true).unwrap();
    while !matches!(server_state(&world.state, SHOP, &name()), ServerState::Running { .. }) {
        assert!(!world.job(job).state.is_final(), "{:?}", world.job(job));
        lead_for(&mut world, 20);
    }
    provide(&mut world, job, &spec.services[0]);

    let borrowed = ServiceSpec { plugin: PluginName::parse(ATTACHED).unwrap(), ..spec.services[0].clone() };
    let borrower = VersionSpec { application: "admin".parse().unwrap(), services: Vec::new(), ..spec };
    let application = world.deploy_ok(&borrower).application;
    let belongs_to = Some(ServiceReference { application: SHOP, service: name() });
    let attach = AttachService { application, name: name(), service: Some(borrowed.clone()), belongs_to };
    let job = job_of(&world.apply(&Command::AttachService(attach)).unwrap());
    provide(&mut world, job, &borrowed);

    world.run_for(5_000);
    (world, application)
}

/// Finishes a job with credentials that name their protocol, as only those lead to a peer.
fn provide(world: &mut World, job: JobId, service: &ServiceSpec) {
    let ServerState::Running { address, port } = server_state(&world.state, SHOP, &name()) else {
        panic!("the server is not running");
    };
    let fields = Map::from_iter([
        ("protocol".to_owned(), Value::from("pgsql")),
        ("hostname".to_owned(), Value::from(address.to_string())),
        ("port".to_owned(), Value::from(port)),
    ]);

    let credentials = ServiceCredentials::from([with_provider(service, fields)]);
    world.apply(&Command::RecordServices(RecordServices { job, credentials })).unwrap();
    assert_eq!(world.finish(job).state, JobState::Succeeded);
}

/// For each process that reaches the database by name, whether its new connections wait.
fn held_peers(world: &World) -> Vec<bool> {
    (1..=3)
        .flat_map(|number| assignment(&world.state, NodeId(number), 1).unwrap().instances)
        .filter_map(|instance| instance.network.clone())
        .flat_map(|network| network.peers)
        .filter(|peer| peer.names.iter().any(|name| name == "db"))
        .map(|peer| peer.is_held)
        .collect()
}

fn assert_held(world: &World, is_held: bool) {
    let routes = table::routes(&world.state);
    let route = routes.lookup(MAIN).unwrap();
    assert_eq!((route.hold, route.backends.is_empty()), (is_held, is_held));

    let peers = held_peers(world);
    assert!(peers.len() >= 2 && peers.iter().all(|peer| *peer == is_held), "{peers:?}");
}

/// Checks that the last command has given the nodes of an application a new assignment.
fn assert_reassigned(world: &World, application: ApplicationId) {
    let nodes = runs_on(world, application);
    assert!(!nodes.is_empty());
    for node in nodes {
        assert_eq!(assignment(&world.state, node, 1).unwrap().generation, world.state.applied());
    }
}

#[test]
fn requests_and_connections_wait_only_in_the_stage_holding_however_the_swap_ends() {
    for outcome in outcomes() {
        let (mut world, borrower) = shop_with_borrower();
        begin_exchange(&mut world);
        assert_held(&world, false);

        enter_stage(&mut world, ExchangeStage::Holding);
        assert_held(&world, true);
        assert_reassigned(&world, borrower);

        record_outcome(&mut world, outcome);
        assert_held(&world, false);
        assert_reassigned(&world, borrower);
    }
}

#[test]
fn clients_are_released_while_a_failed_exchange_waits_for_its_next_attempt() {
    let (mut world, borrower) = shop_with_borrower();
    begin_exchange(&mut world);
    enter_stage(&mut world, ExchangeStage::Holding);

    enter_stage(&mut world, ExchangeStage::Unpaired);

    assert_held(&world, false);
    assert_reassigned(&world, borrower);
}

#[test]
fn archive_ends_only_if_the_swap_succeeds_and_keeps_its_files() {
    for outcome in outcomes() {
        let (mut world, _) = shop_with_borrower();
        base(&mut world);
        let has_failed = outcome.is_err();
        begin_exchange(&mut world);
        enter_stage(&mut world, ExchangeStage::Holding);

        record_outcome(&mut world, outcome);

        let archive = &copies::backups_of(&world.state, SHOP, &name()).unwrap().archive;
        assert_eq!((archive.head.is_some(), archive.chains.len()), (has_failed, 1));
    }
}

#[test]
fn exchange_is_refused_before_the_data_is_loaded_and_after_its_order_has_ended() {
    let (mut world, _) = shop_with_borrower();
    order_restore(&mut world);
    let hold = step_command(&world, ExchangeStage::Holding);

    let early = world.apply(&hold);
    record_outcome(&mut world, Ok(None));
    let late = world.apply(&hold);

    assert!(early.is_err() && late.is_err(), "{early:?} {late:?}");
    assert_held(&world, false);
}
