//! Files of an application keep it on one node (`paasmaker.service.filesystem`).

use std::collections::{BTreeMap, BTreeSet};

use common::api::services::BackupPlan;
use common::application::{ServiceSpec, VersionSpec};
use common::assignment::{PackageReference, service_credentials};
use common::digest::Digest;
use common::id::{ApplicationId, InstanceId, JobId, NodeId, PluginName, ServiceName, VersionNumber};
use common::instance::InstanceState;
use common::job::JobState;
use common::manifest::service::FILESYSTEM;
use common::protocol::ProtocolVersion;
use common::secret::Hidden;
use pacemaker_core::command::{
    AttachService, Command, DeleteService, DrainNode, KeepBackups, MoveFiles, OrderBackup, PlanBackups, RecordBackup,
    RecordServices, RejectionCode, Restart,
};
use pacemaker_core::data::backups::{self, BackupTask};
use pacemaker_core::data::results::{self, MoveProgress};
use pacemaker_core::records::backups::{BackupLocation, Bucket};
use pacemaker_core::records::settings::Sealed;
use pacemaker_views::data::backups::plans::due_backups;
use pacemaker_views::data::moves;
use pacemaker_views::instances::assignment;
use pacemaker_views::instances::one_off::{ClientPurpose, one_off, one_off_client};
use pacemaker_views::services;

use super::job_of;
use crate::generators::{exclusive_type, instance_type, version_spec};
use crate::world::{Behaviour, World};

pub(super) fn with_files() -> VersionSpec {
    let types = ["web", "worker"].map(|name| exclusive_type(name, 1));
    VersionSpec {
        services: vec![ServiceSpec {
            name: ServiceName::parse("uploads").unwrap(),
            plugin: PluginName::parse(FILESYSTEM).unwrap(),
            parameters: Hidden::default(),
            env: BTreeMap::new(),
            extensions: Vec::new(),
            standby: false,
            version: None,
            settings: BTreeMap::new(),
        }],
        ..version_spec("hello", types.to_vec())
    }
}

/// Deploys the application with files, and plays the leader's part in creating its services.
pub(super) fn deploy(world: &mut World) -> JobId {
    deploy_spec(world, &with_files())
}

pub(super) fn deploy_spec(world: &mut World, spec: &VersionSpec) -> JobId {
    let (job, _) = world.deploy(spec, Behaviour::Good, true).unwrap();
    let credentials = service_credentials(&spec.services);
    let record = RecordServices { job, credentials };
    world.apply(&Command::RecordServices(record)).unwrap();
    job
}

/// The nodes that have instances of the only application.
fn placements(world: &World) -> BTreeSet<NodeId> {
    world.state.instances().values().filter(|instance| instance.assigned).map(|instance| instance.node).collect()
}

#[test]
fn all_versions_of_an_application_run_where_its_files_are() {
    let mut world = World::new(71, 3);
    for _ in 0..3 {
        let job = deploy(&mut world);
        assert_eq!(world.finish(job).state, JobState::Succeeded);
        assert_eq!(placements(&world), BTreeSet::from([NodeId(1)]));
    }

    world.apply(&Command::DrainNode(DrainNode { node: NodeId(1) })).unwrap();
    world.run_for(5_000);

    assert_eq!(placements(&world), BTreeSet::from([NodeId(1)]), "they cannot move");
    let reason = world.explain(ApplicationId(1)).lines.join("\n");
    assert!(reason.contains("its data is on node 1") && reason.contains("pm service move hello uploads"), "{reason}");

    let refusal = world.deploy(&with_files(), Behaviour::Good, true).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::NotOffered);
    assert!(refusal.to_string().contains("files are on node 1"), "{refusal}");
}

/// The type and the version of each process that is alive.
fn live_processes(world: &World) -> Vec<(String, VersionNumber)> {
    let mut entries: Vec<_> = world
        .hearts
        .values()
        .flat_map(|heart| heart.processes.values())
        .filter(|process| process.is_alive)
        .map(|process| (process.assigned.instance_type.to_string(), process.assigned.subject.version))
        .collect();
    entries.sort();
    entries
}

#[test]
fn instance_with_files_runs_without_pacemakers_and_its_successor_waits_for_it() {
    let mut world = World::new(79, 2);
    let job = deploy(&mut world);
    world.finish(job);
    let node = *placements(&world).first().unwrap();
    let first = live_processes(&world);

    world.hearts.get_mut(&node).unwrap().is_connected = false;
    let restart = Command::Restart(Restart { application: ApplicationId(1) });
    world.apply(&restart).unwrap();
    world.run_for(60_000);
    assert_eq!(live_processes(&world), first);
    world.hearts.get_mut(&node).unwrap().is_connected = true;

    world.eventually("the next version runs", 60_000, |world| {
        let alive = live_processes(world);
        let types: BTreeSet<&String> = alive.iter().map(|(name, _)| name).collect();
        assert_eq!(types.len(), alive.len(), "two of a type: {alive:?}");
        alive.len() == first.len() && alive.iter().all(|process| !first.contains(process))
    });
}

#[test]
fn exclusive_application_with_files_stops_when_pacemakers_are_lost() {
    let mut world = World::new(80, 2);
    let mut spec = with_files();
    spec.instance_types[0].leased = true;
    let job = deploy_spec(&mut world, &spec);
    world.finish(job);
    let node = *placements(&world).first().unwrap();

    world.hearts.get_mut(&node).unwrap().is_connected = false;
    world.run_for(20_000);

    let alive: Vec<&str> = world.hearts[&node]
        .processes
        .values()
        .filter(|process| process.is_alive)
        .map(|process| process.assigned.instance_type.as_str())
        .collect();
    assert_eq!(alive, ["worker"]);
}

/// Records the outcome of the first pending order.
pub(super) fn record_outcome(world: &mut World, outcome: Result<Option<(PackageReference, BackupLocation)>, String>) {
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

fn move_to(node: NodeId) -> Command {
    Command::MoveFiles(MoveFiles {
        application: ApplicationId(1),
        service: ServiceName::parse("uploads").unwrap(),
        node,
    })
}

/// Orders a move, and waits until the application has stopped.
fn begin_move(world: &mut World, to: NodeId) {
    world.apply(&move_to(to)).unwrap();
    super::data_jobs::record_loaded(world, 0);
    world.eventually("nothing runs", 20_000, |world| moves::is_stopped(&world.state, ApplicationId(1)));
}

fn runs_on(world: &mut World, node: NodeId) {
    world.eventually("both types run there", 20_000, |world| {
        world
            .state
            .instances()
            .values()
            .filter(|instance| instance.seen.state == InstanceState::Running)
            .filter(|instance| instance.node == node)
            .count()
            == 2
    });
}

fn packed() -> Result<Option<(PackageReference, BackupLocation)>, String> {
    let package = PackageReference { digest: Digest::of(b"files"), size: 5 };
    let location = BackupLocation::Bucket { number: 1, key: "files".to_owned() };
    Ok(Some((package, location)))
}

fn keep_backups_in_a_bucket(world: &mut World) {
    let bucket = Bucket {
        keeps_versions: false,
        url: "s3://backups".to_owned(),
        endpoint: None,
        region: None,
        access_key: "me".to_owned(),
        secret: Sealed("00".to_owned()),
    };
    let keep = KeepBackups { bucket: Some(bucket), same: BTreeSet::new(), key: None };
    world.apply(&Command::KeepBackups(keep)).unwrap();
}

#[test]
fn files_move_to_another_node_and_move_back_on_failure() {
    let mut world = World::new(73, 3);
    let job = deploy(&mut world);
    world.finish(job);
    keep_backups_in_a_bucket(&mut world);

    begin_move(&mut world, NodeId(2));
    record_outcome(&mut world, packed());
    world.run_for(5_000);
    assert!(moves::is_stopped(&world.state, ApplicationId(1)), "its files are not there yet");
    record_outcome(&mut world, Ok(None));
    assert_eq!(results::arrival_progress(&world.state, ApplicationId(1)), MoveProgress::Starting);
    runs_on(&mut world, NodeId(2));
    assert_eq!(results::arrival_progress(&world.state, ApplicationId(1)), MoveProgress::Running);
    record_outcome(&mut world, Ok(None));
    assert_eq!(backups::pending_orders(&world.state), []);

    begin_move(&mut world, NodeId(3));
    record_outcome(&mut world, packed());
    record_outcome(&mut world, Err("the disk is full".to_owned()));
    runs_on(&mut world, NodeId(2));
    assert_eq!(placements(&world), BTreeSet::from([NodeId(2)]));
}

#[test]
fn application_that_fails_to_start_after_a_move_returns_to_its_old_node() {
    let mut world = World::new(81, 3);
    let job = deploy(&mut world);
    world.finish(job);
    let application = ApplicationId(1);
    keep_backups_in_a_bucket(&mut world);

    begin_move(&mut world, NodeId(2));
    record_outcome(&mut world, packed());
    record_outcome(&mut world, Ok(None));

    let version = world.state.applications()[&application].current.unwrap();
    let behaviour = world.behaviours.insert((application, version), Behaviour::FailsToStart);

    let arrival = |world: &World| results::arrival_progress(&world.state, application);
    world.eventually("it is known to fail", 120_000, |world| matches!(arrival(world), MoveProgress::Failed(_)));
    let MoveProgress::Failed(reason) = arrival(&world) else {
        unreachable!("it does not recover");
    };
    world.behaviours.insert((application, version), behaviour.unwrap());
    record_outcome(&mut world, Err(reason));

    runs_on(&mut world, NodeId(1));
    let backups = &world.state.applications()[&application].backups;
    let ended = backups.values().next().unwrap().ended.as_ref().unwrap();
    let reason = ended.failure.as_ref().unwrap();
    assert!(reason.contains("does not start on node 2"), "{reason}");
    assert!(reason.contains("runs on node 1"), "{reason}");
}

#[test]
fn no_backup_is_ordered_while_the_files_of_an_application_move() {
    let mut world = World::new(74, 2);
    let mut spec = with_files();
    let service = ServiceName::parse("pictures").unwrap();
    spec.services.push(ServiceSpec { name: service.clone(), ..spec.services[0].clone() });
    let job = deploy_spec(&mut world, &spec);
    world.finish(job);

    let application = ApplicationId(1);
    let plan = Command::PlanBackups(PlanBackups {
        application,
        service: service.clone(),
        plan: Some(BackupPlan { hours: 1, keep: 1 }),
    });
    world.apply(&plan).unwrap();
    assert_eq!(due_backups(&world.state, world.now).len(), 1);

    begin_move(&mut world, NodeId(2));

    assert_eq!(due_backups(&world.state, world.now), []);
    let order = Command::OrderBackup(OrderBackup { application, service, task: BackupTask::Make, belongs_to: None });
    let refusal = world.apply(&order).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::Busy);
    record_outcome(&mut world, Err("the disk is full".to_owned()));
    world.apply(&order).unwrap();
}

#[test]
fn files_do_not_move_from_a_machine_that_does_not_answer() {
    let mut world = World::new(75, 2);
    let job = deploy(&mut world);
    world.finish(job);
    world.hearts.get_mut(&NodeId(1)).unwrap().is_connected = false;
    world.run_for(20_000);

    let refusal = world.apply(&move_to(NodeId(2))).unwrap_err();

    assert_eq!(refusal.code, RejectionCode::NotOffered);
    assert!(refusal.message.contains("does not respond"), "{refusal}");
}

#[test]
fn recreated_service_inherits_neither_files_nor_password() {
    let mut world = World::new(76, 1);
    let job = deploy(&mut world);
    world.finish(job);

    let application = ApplicationId(1);
    let service = with_files().services[0].name.clone();
    let delete = Command::DeleteService(DeleteService { application, service: service.clone() });
    let refusal = world.apply(&delete).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::Busy, "it is in use");

    world.deploy_ok(&VersionSpec { services: Vec::new(), ..with_files() });
    world.run_for(10_000);
    world.apply(&delete).unwrap();

    let assignment = assignment::assignment(&world.state, NodeId(1), 1).unwrap();
    let removed = [(application, "uploads".to_owned())];
    assert_eq!(assignment.deleted_directories, removed);

    let job = deploy(&mut world);
    world.finish(job);
    let assignment = assignment::assignment(&world.state, NodeId(1), 1).unwrap();
    let mut directories = assignment.instances.iter().map(|instance| &instance.directories);
    assert!(directories.any(|names| *names == ["uploads@1"]));
    assert!(directories.all(|names| !names.contains(&removed[0].1)));
    let passwords = services::passwords(&world.state.applications()[&application]);
    assert_eq!(passwords.get(&service), Some(&1));
}

#[test]
fn service_name_cannot_point_to_the_parent_directory() {
    let mut world = World::new(77, 1);
    let job = deploy(&mut world);
    world.finish(job);
    let name = ServiceName::parse("..").unwrap();
    let attach = Command::AttachService(AttachService {
        application: ApplicationId(1),
        name: name.clone(),
        service: Some(ServiceSpec { name, ..with_files().services[0].clone() }),
        belongs_to: None,
    });

    let refusal = world.apply(&attach).unwrap_err();

    assert_eq!(refusal.code, RejectionCode::Invalid);
}

/// Deploys an application without services, and adds a directory to it as `pm service create` does.
fn deploy_and_add_directory(world: &mut World, instances: u32) -> ApplicationId {
    let application = world.deploy_ok(&version_spec("hello", vec![instance_type("web", instances)])).application;

    let services = with_files().services;
    let service = services[0].clone();
    let attach = AttachService { application, name: service.name.clone(), service: Some(service), belongs_to: None };
    let job = job_of(&world.apply(&Command::AttachService(attach)).unwrap());
    let record = RecordServices { job, credentials: service_credentials(&services) };
    world.apply(&Command::RecordServices(record)).unwrap();
    assert_eq!(world.finish(job).state, JobState::Succeeded);

    application
}

fn nodes_of_current_release(world: &World, application: ApplicationId) -> BTreeSet<NodeId> {
    let current = world.state.applications()[&application].current_version().unwrap();
    world.state.instances_of(current).map(|instance| instance.node).collect()
}

#[test]
fn directory_that_is_added_by_command_is_on_one_node_and_can_be_exported() {
    let mut world = World::new(171, 3);

    let application = deploy_and_add_directory(&mut world, 3);

    let (node, _) = one_off_client(&world.state, application, ClientPurpose::Files, InstanceId(99), &[]).unwrap();
    assert_eq!(nodes_of_current_release(&world, application), BTreeSet::from([node]));
}

#[test]
fn directory_that_was_added_before_an_upgrade_stays_where_it_was_written() {
    for is_deployment in [false, true] {
        let mut world = World::with_protocol(ProtocolVersion(6), 172, 3);
        let application = deploy_and_add_directory(&mut world, 1);
        let writers = nodes_of_current_release(&world, application);
        assert_eq!(world.state.applications()[&application].data_node, None);
        world.adopt_protocol();

        let job = if is_deployment {
            deploy(&mut world)
        } else {
            job_of(&world.apply(&Command::Restart(Restart { application })).unwrap())
        };

        assert_eq!(world.finish(job).state, JobState::Succeeded);
        assert_eq!(nodes_of_current_release(&world, application), writers);
        let (node, _) = one_off_client(&world.state, application, ClientPurpose::Files, InstanceId(99), &[]).unwrap();
        assert_eq!(BTreeSet::from([node]), writers);
    }
}

#[test]
fn client_finds_a_service_that_the_current_version_has_left_out() {
    let mut world = World::new(78, 3);
    let job = deploy(&mut world);
    world.finish(job);
    let application = ApplicationId(1);
    world.deploy_ok(&VersionSpec { services: Vec::new(), ..with_files() });
    let data_node = world.state.applications()[&application].data_node.unwrap();

    let (node, client) = one_off_client(&world.state, application, ClientPurpose::Files, InstanceId(99), &[]).unwrap();

    assert_eq!((node, client.directories), (data_node, vec!["uploads".to_owned()]));
    assert!(client.services.contains_key("uploads"));

    let elsewhere = one_off_client(&world.state, application, ClientPurpose::Files, InstanceId(99), &[data_node]);
    assert_eq!(elsewhere.unwrap_err().code, RejectionCode::NotOffered);
    let command = one_off(&world.state, (application, None), None, InstanceId(99), &[]);
    assert!(command.unwrap().1.directories.is_empty());
}
