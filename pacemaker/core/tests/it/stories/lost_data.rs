//! Data that only one node has is not discarded without confirmation, and nothing starts without that data.

use std::collections::BTreeMap;

use common::application::{ServiceSpec, VersionSpec};
use common::assignment::{ServiceCredentials, service_credentials, with_provider};
use common::id::{ApplicationId, Generation, InstanceId, NodeId, PluginName, ServiceName};
use common::instance::InstanceState;
use common::job::JobState;
use common::manifest::runtime::LATEST;
use common::manifest::service::{FILESYSTEM, POSTGRES};
use common::node::Role;
use common::protocol::ProtocolVersion;
use common::secret::Hidden;
use pacemaker_core::command::{
    Command, DrainNode, MakeServer, OrderBackup, ReadmitNode, RecordBackup, RecordServices, RegisterNode,
    RejectionCode, RemoveNode, RenewServices, StartEmpty,
};
use pacemaker_core::data::backups::{self, BackupTask};
use pacemaker_core::lookups::managed_servers::{self, ServerState};
use pacemaker_core::lookups::service_kinds::{self, Source};
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_core::records::settings::Sealed;
use pacemaker_views::data::{obstacles, problems_of_data};
use pacemaker_views::instances::assignment;
use pacemaker_views::instances::one_off::{ClientPurpose, one_off_client};
use pacemaker_views::routes::table;
use pacemaker_views::services::{ServiceWork, renewal, service_work};
use serde_json::{Map, Value};

use super::{MAIN, hello, nodes::silence};
use crate::generators::node;
use crate::world::{Behaviour, World};

pub(super) const SHOP: ApplicationId = ApplicationId(1);

/// Three nodes that can run an application and its server, and that application's spec, with one service.
pub(super) fn shop(seed: u64, plugin: &str) -> (World, VersionSpec) {
    shop_in(World::new(seed, 3), plugin)
}

pub(super) fn shop_in(mut world: World, plugin: &str) -> (World, VersionSpec) {
    let runtime = PluginName::parse("paasmaker.server.postgres").unwrap();
    for number in 1..=3 {
        let mut description = node(number, &[Role::Heart, Role::Router]);
        let versions = vec![LATEST.to_owned()];
        description.runtimes.insert(runtime.clone(), versions);
        let register = Command::RegisterNode(RegisterNode { description });
        world.apply(&register).unwrap();
    }

    (world, VersionSpec { services: vec![service_spec(name(), plugin)], ..hello(1) })
}

pub(super) fn service_spec(name: ServiceName, plugin: &str) -> ServiceSpec {
    ServiceSpec {
        name,
        plugin: PluginName::parse(plugin).unwrap(),
        parameters: Hidden::default(),
        env: BTreeMap::new(),
        extensions: Vec::new(),
        standby: false,
        version: None,
        settings: BTreeMap::new(),
    }
}

pub(super) fn name() -> ServiceName {
    ServiceName::parse("db").unwrap()
}

/// Does what a leader does for services, for the given time.
pub(super) fn lead_for(world: &mut World, milliseconds: u64) {
    let end = world.now.after(common::time::Span(milliseconds));
    while world.now < end {
        for application in renewal::outdated_since(&world.state, Generation(0)) {
            let renew = Command::RenewServices(RenewServices { application, rotate: None });
            // This is refused as busy while a job runs; the next round tries again.
            drop(world.apply(&renew));
        }
        for work in service_work(&world.state, Generation(0)) {
            if let Some(credentials) = provide(world, &work) {
                let job = work.job;
                let record = Command::RecordServices(RecordServices { job, credentials });
                world.apply(&record).unwrap();
            }
        }
        world.step();
    }
}

/// The credentials of the services that a job waits for, once their servers run.
fn provide(world: &mut World, work: &ServiceWork) -> Option<ServiceCredentials> {
    // All servers start together, so no service is skipped while another is waiting.
    let provided: Vec<_> = work.services.iter().map(|service| provide_service(world, work, service)).collect();
    let provided: Vec<ServiceCredentials> = provided.into_iter().collect::<Option<_>>()?;
    (!provided.is_empty()).then(|| provided.into_iter().flatten().collect())
}

fn provide_service(world: &mut World, work: &ServiceWork, service: &ServiceSpec) -> Option<ServiceCredentials> {
    let Source::Own(_) = service_kinds::source_of(&world.state, work.application, service) else {
        return Some(service_credentials(std::slice::from_ref(service)));
    };

    match managed_servers::server_state(&world.state, work.application, &service.name) {
        ServerState::Running { address, port } => {
            let address = ("hostname".to_owned(), Value::from(address.to_string()));
            let port = ("port".to_owned(), Value::from(port));
            let created = with_provider(service, Map::from_iter([address, port]));
            Some(ServiceCredentials::from([created]))
        }
        ServerState::Absent => {
            let make = Command::MakeServer(MakeServer {
                application: work.application,
                service: service.name.clone(),
                plugin: service.plugin.clone(),
                password: Sealed("00".to_owned()),
                image: None,
                tool: None,
            });
            world.apply(&make).unwrap();
            None
        }
        ServerState::Waiting(_) | ServerState::Failed(_) => None,
    }
}

/// Deploys, makes a backup, and loses the machine with the data. Returns that machine's node.
pub(super) fn lose_node(world: &mut World, spec: &VersionSpec) -> NodeId {
    let (job, _) = world.deploy(spec, Behaviour::Good, true).unwrap();
    lead_for(world, 10_000);
    assert_eq!(world.job(job).state, JobState::Succeeded);

    order_task(world, BackupTask::Make);
    let package = world.upload("backup");
    record_outcome(world, Ok(Some((package, BackupLocation::Pacemakers))));
    let owner = world.state.applications().values().last().unwrap();
    let node = owner.data_node.unwrap();

    silence(world, node);
    lead_for(world, 10_000);
    let drain = Command::DrainNode(DrainNode { node });
    world.apply(&drain).unwrap();
    let remove = |loses_data| Command::RemoveNode(RemoveNode { node, loses_data });

    let refusal = world.apply(&remove(false)).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::OnlyCopy);
    assert!(refusal.message.contains("`db` of `hello`"), "{refusal}");
    assert!(refusal.message.contains("--lose-data"), "{refusal}");
    world.apply(&remove(true)).unwrap();

    lead_for(world, 10_000);
    node
}

pub(super) fn order_task(world: &mut World, task: BackupTask) {
    let command = Command::OrderBackup(OrderBackup { application: SHOP, service: name(), task, belongs_to: None });
    world.apply(&command).unwrap();
}

pub(super) type Outcome = Result<Option<(common::assignment::PackageReference, BackupLocation)>, String>;

/// Records the outcome of the first pending order.
pub(super) fn record_outcome(world: &mut World, outcome: Outcome) {
    let due = backups::pending_orders(&world.state).remove(0);
    let command = Command::RecordBackup(RecordBackup {
        reading: None,
        application: due.application,
        service: due.service,
        order: due.order.order,
        outcome,
        restored_size: None,
        packs: None,
    });
    world.apply(&command).unwrap();
}

/// The nodes on which instances of an application run.
pub(super) fn runs_on(world: &World, application: ApplicationId) -> Vec<NodeId> {
    world
        .state
        .instances()
        .values()
        .filter(|instance| instance.seen.state == InstanceState::Running)
        .filter(|instance| instance.application == application)
        .map(|instance| instance.node)
        .collect()
}

/// Checks that the missing data is reported with its remedies, and that deployments are refused.
fn assert_data_missing(world: &mut World, spec: &VersionSpec) {
    let [problem] = &problems_of_data(&world.state)[..] else {
        panic!("one service is missing: {:?}", problems_of_data(&world.state));
    };
    for remedy in ["pm service restore hello db", "--empty", "pm node readmit"] {
        assert!(problem.contains(remedy), "{problem}");
    }
    let reason = world.explain(SHOP).lines.join("\n");
    assert!(reason.contains("the data of `db` is missing"), "{reason}");
    let refusal = world.deploy(spec, Behaviour::Good, true).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::DataLost);
}

#[test]
fn application_that_lost_its_directory_waits_until_a_user_starts_it_empty() {
    let (mut world, spec) = shop(81, FILESYSTEM);
    let lost_node = lose_node(&mut world, &spec);
    assert_eq!(runs_on(&world, SHOP), []);
    assert!(table::routes(&world.state).lookup(MAIN).unwrap().lacks_data);
    assert_data_missing(&mut world, &spec);

    world.add_node(4, &[Role::Heart]);
    lead_for(&mut world, 5_000);
    assert_eq!(runs_on(&world, SHOP), [], "a new node changes nothing");

    let empty = Command::StartEmpty(StartEmpty { application: SHOP, service: name() });
    world.apply(&empty).unwrap();
    lead_for(&mut world, 5_000);

    let [node] = runs_on(&world, SHOP)[..] else {
        panic!("it runs on one node");
    };
    let assignment = assignment::assignment(&world.state, node, 1).unwrap();
    assert_ne!(assignment.instances[0].directories, ["db"], "a new one");
    assert_eq!(problems_of_data(&world.state), [] as [&str; 0]);
    let refusal = world.apply(&empty).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::Invalid, "it has data again");

    // The lost machine can still be readmitted.
    let readmit = Command::ReadmitNode(ReadmitNode { node: lost_node });
    world.apply(&readmit).unwrap();
    assert_ne!(runs_on(&world, SHOP), [lost_node]);
}

#[test]
fn directory_is_restored_before_anything_runs_with_it() {
    let (mut world, spec) = shop(82, FILESYSTEM);
    lose_node(&mut world, &spec);

    order_task(&mut world, BackupTask::Restore(None));
    lead_for(&mut world, 5_000);
    assert_eq!(runs_on(&world, SHOP), []);
    record_outcome(&mut world, Err("the disk is full".to_owned()));
    lead_for(&mut world, 5_000);
    assert_eq!(runs_on(&world, SHOP), []);
    assert_data_missing(&mut world, &spec);

    order_task(&mut world, BackupTask::Restore(None));
    record_outcome(&mut world, Ok(None));
    lead_for(&mut world, 5_000);

    assert_eq!(runs_on(&world, SHOP).len(), 1);
    assert_eq!(problems_of_data(&world.state), [] as [&str; 0]);
}

#[test]
fn machine_that_comes_back_brings_its_data_back() {
    for plugin in [FILESYSTEM, POSTGRES] {
        let (mut world, spec) = shop(83, plugin);
        let node = lose_node(&mut world, &spec);
        let owner = *world.state.applications().keys().last().unwrap();

        let readmit = Command::ReadmitNode(ReadmitNode { node });
        world.apply(&readmit).unwrap();
        world.hearts.get_mut(&node).unwrap().is_connected = true;
        world.routers.get_mut(&node).unwrap().is_connected = true;
        lead_for(&mut world, 10_000);

        assert_eq!(runs_on(&world, owner), [node], "{plugin}");
        assert_eq!(runs_on(&world, SHOP).len(), 1, "{plugin}");
        let assignment = assignment::assignment(&world.state, node, 1).unwrap();
        let mut directories = assignment.instances.iter().flat_map(|instance| &instance.directories);
        assert!(directories.all(|name| !name.contains('@')), "{plugin}");
        assert_eq!(problems_of_data(&world.state), [] as [&str; 0]);
        world.apply(&readmit).unwrap();
    }
}

#[test]
fn upgrade_does_not_stop_an_application_that_runs_without_its_lost_data() {
    let world = World::with_protocol(ProtocolVersion(6), 85, 3);
    let (mut world, spec) = shop_in(world, POSTGRES);
    lose_node(&mut world, &spec);

    world.adopt_protocol();
    lead_for(&mut world, 5_000);

    assert_eq!(runs_on(&world, SHOP).len(), 1);
}

#[test]
fn lost_database_is_restored_first_and_the_application_then_gets_its_address() {
    let (mut world, spec) = shop(84, POSTGRES);
    let lost_node = lose_node(&mut world, &spec);
    let server = *world.state.applications().keys().last().unwrap();
    assert_eq!(runs_on(&world, server), []);
    // K6
    assert_eq!(runs_on(&world, SHOP), []);
    assert_data_missing(&mut world, &spec);

    order_task(&mut world, BackupTask::Restore(None));
    let due = backups::pending_orders(&world.state).remove(0);
    assert!(obstacles::blocker_of(&world.state, &due).unwrap().contains("is starting"));
    lead_for(&mut world, 10_000);
    assert_ne!(runs_on(&world, server), [lost_node]);
    assert_eq!(obstacles::blocker_of(&world.state, &due), None);
    assert_eq!(world.state.applications()[&SHOP].versions.len(), 1);
    assert!(problems_of_data(&world.state)[0].contains("pm job follow"));

    let client = one_off_client(&world.state, SHOP, ClientPurpose::Database, InstanceId(99), &[]);
    let address = client.unwrap().1.services["db"].reveal()["forwarded"].clone();

    record_outcome(&mut world, Ok(None));
    lead_for(&mut world, 10_000);

    let current = world.state.applications()[&SHOP].current_version().unwrap();
    assert_eq!(current.credentials.as_ref().unwrap()["db"].reveal()["hostname"], address["hostname"]);
    assert_eq!(world.state.applications()[&SHOP].job, None);
    assert_eq!(runs_on(&world, SHOP).len(), 1);
}
