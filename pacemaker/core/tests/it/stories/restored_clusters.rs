//! A cluster is restored on a new machine, with an application that has a database, a queue, a worker and a cron.

use common::api::definitions::Stopped;
use common::application::image::Capability;
use common::application::{CronSpec, InstanceTypeSpec, Overlap, VersionSpec};
use common::id::{NodeId, PluginName, ServiceName};
use common::instance::InstanceState;
use common::job::JobState;
use common::manifest::runtime::{IMAGE, LATEST};
use common::manifest::service::{POSTGRES, REDIS};
use common::node::{NodeDescription, Role};
use common::time::Span;
use pacemaker_core::command::{
    ApplyContext, BackUpSet, Command, DrainNode, OrderBackup, OrderClusterBackup, RecordClusterBackup,
    RecordRecentBackup, RegisterNode, RemoveNode, SetStopped, StartEmpty,
};
use pacemaker_core::data::backups::BackupTask;
use pacemaker_core::records::cluster::{ClusterBackup, LockedKey};
use pacemaker_core::records::settings::Sealed;
use pacemaker_core::recovery;
use pacemaker_views::data::backups::buckets::may_share_objects;
use pacemaker_views::data::backups::cluster::unsaved_change;
use pacemaker_views::data::backups::failing::problems_of_backups;
use pacemaker_views::data::backups::unsaved::due_first_backups;
use pacemaker_views::data::problems_of_data;
use pacemaker_views::routes::table;

use super::MAIN;
use super::buckets::{use_bucket, written};
use super::lost_data::{SHOP, lead_for, record_outcome, service_spec};
use super::nodes::silence;
use crate::crons::world::cron;
use crate::generators::{instance_type, node, standalone_type, version_spec};
use crate::world::{Behaviour, World};

const ROLES: [Role; 2] = [Role::Heart, Role::Router];

fn name(service: &str) -> ServiceName {
    ServiceName::parse(service).unwrap()
}

fn spec() -> VersionSpec {
    // The world loses runs at random. A lost run must not keep the next from firing, or no test would see a hold.
    let tick = CronSpec { overlap: Overlap::Allow, ..cron("tick", "* * * * *") };
    let web = InstanceTypeSpec { crons: vec![tick], ..instance_type("web", 1) };

    VersionSpec {
        services: vec![service_spec(name("db"), POSTGRES), service_spec(name("queue"), REDIS)],
        ..version_spec("hello", vec![web, standalone_type("worker", 1)])
    }
}

/// A machine that can run both servers, and types that start after others.
fn machine(number: u64) -> NodeDescription {
    let mut description = node(number, &ROLES);
    for runtime in ["paasmaker.server.postgres", "paasmaker.server.redis"] {
        description.runtimes.insert(PluginName::parse(runtime).unwrap(), vec![LATEST.to_owned()]);
    }
    description.runtimes.insert(PluginName::parse(IMAGE).unwrap(), vec![Capability::Images.version().to_owned()]);
    description
}

fn cluster_backup(world: &World) -> ClusterBackup {
    let object = format!("cluster-{}", world.now.0);
    ClusterBackup { bucket: 1, object, at: world.now, size: 1, missing: 0, fault: None }
}

/// A cluster with daily backups, and an application that was deployed after the last backup.
fn shop(seed: u64, nodes: u64) -> World {
    let mut world = World::new(seed, nodes);
    for number in 1..=nodes {
        world.apply(&Command::RegisterNode(RegisterNode { description: machine(number) })).unwrap();
    }

    let key = LockedKey { salt: "salt".to_owned(), key: Sealed("00".to_owned()), age_file: None };
    let schedule = OrderClusterBackup {
        encrypt: None,
        with_services: true,
        key: Some(key),
        every: Some(Span::seconds(24 * 3_600)),
    };
    world.apply(&use_bucket("s3://backups", &[])).unwrap();
    world.apply(&Command::OrderClusterBackup(schedule)).unwrap();
    let first = RecordClusterBackup { order: world.state.cluster_backups().order, result: Ok(cluster_backup(&world)) };
    world.apply(&Command::RecordClusterBackup(first)).unwrap();
    world.run_for(1_000);

    deploy(&mut world);
    world
}

fn deploy(world: &mut World) {
    let (job, _) = world.deploy(&spec(), Behaviour::Good, true).unwrap();
    lead_for(world, 15_000);
    assert_eq!(world.job(job).state, JobState::Succeeded);
}

fn order(world: &mut World, service: &str, task: BackupTask) {
    world.apply(&Command::OrderBackup(OrderBackup::new(SHOP, name(service), task))).unwrap();
}

fn back_up(world: &mut World, service: &str) {
    order(world, service, BackupTask::Make);
    let object = written(1, &format!("{service}-{}", world.now.0));
    record_outcome(world, Ok(Some(object)));
    lead_for(world, 1_000);
}

fn restore(world: &mut World, service: &str) {
    order(world, service, BackupTask::Restore(None));
    lead_for(world, 10_000);
    record_outcome(world, Ok(None));
    lead_for(world, 15_000);
}

/// Records the backup that follows a change. Fails if none is due.
fn save_changes(world: &mut World) {
    let change = unsaved_change(&world.state, world.now).expect("a backup of the cluster is due");
    let backup = RecordRecentBackup { change, result: Ok(cluster_backup(world)) };
    world.apply(&Command::RecordRecentBackup(backup)).unwrap();
}

/// Loses all machines, and restores the present state on a new machine. Returns the lost nodes.
fn lose_all(world: &mut World, new_machine: u64) -> Vec<NodeId> {
    let lost: Vec<NodeId> = world.state.node_records().keys().copied().collect();
    for node in &lost {
        silence(world, *node);
    }

    let copy = world.state.clone();
    world.recover_from(copy);
    let context = ApplyContext { now: world.now, index: world.state.applied() };
    recovery::add_restored_node(&mut world.state, &machine(new_machine), context).unwrap();
    world.add_node(new_machine, &ROLES);
    world.apply(&Command::RegisterNode(RegisterNode { description: machine(new_machine) })).unwrap();

    world.crons.fired.clear();
    lost
}

fn remove(world: &mut World, nodes: Vec<NodeId>) {
    lead_for(world, 10_000);
    for node in nodes {
        world.apply(&Command::DrainNode(DrainNode { node })).unwrap();
        world.apply(&Command::RemoveNode(RemoveNode { node, loses_data: true })).unwrap();
    }
}

/// The types of the application that have a running instance.
fn running_types(world: &World) -> Vec<&str> {
    let mut types: Vec<&str> = world
        .state
        .instances()
        .values()
        .filter(|instance| instance.application == SHOP && instance.seen.state == InstanceState::Running)
        .map(|instance| instance.instance_type.as_str())
        .collect();
    types.sort_unstable();
    types.dedup();
    types
}

fn is_in_maintenance(world: &World) -> bool {
    !table::routes(&world.state).lookup(MAIN).unwrap().rules.restrictions.maintenance.is_empty()
}

fn assert_held(world: &World) {
    assert_eq!(running_types(world), [""; 0]);
    assert!(world.crons.fired.is_empty(), "{:?}", world.crons.fired);
    assert!(is_in_maintenance(world));
}

fn count_problems(world: &World, words: &str) -> usize {
    problems_of_backups(&world.state, world.now).iter().filter(|problem| problem.contains(words)).count()
}

/// K4
#[test]
fn new_services_are_reported_and_backed_up_until_a_restore_would_find_them() {
    let mut world = shop(1, 3);
    assert_eq!(count_problems(&world, "backs it up within minutes"), 2);
    assert_eq!(due_first_backups(&world.state, world.now), [SHOP]);

    world.apply(&Command::BackUpSet(BackUpSet { application: SHOP, is_for_cluster: true })).unwrap();
    record_outcome(&mut world, Ok(Some(written(1, "db"))));
    record_outcome(&mut world, Err("the bucket is full".to_owned()));
    save_changes(&mut world);

    assert_eq!(count_problems(&world, "would not bring back"), 1);
    assert_eq!(count_problems(&world, "tries again within an hour, or `pm service backup hello queue`"), 1);
    assert_eq!(due_first_backups(&world.state, world.now), []);
    assert_eq!(due_first_backups(&world.state, world.now.after(Span::seconds(3_600))), [SHOP]);

    back_up(&mut world, "queue");
    assert_eq!(count_problems(&world, "would not bring back"), 0);
}

/// K6
#[test]
fn restored_cluster_deletes_no_backup_until_its_original_has_been_silent_for_two_days() {
    let mut world = shop(1, 1);
    assert!(!may_share_objects(&world.state, Some(world.now), world.now));

    lose_all(&mut world, 11);

    let day = |number: u64| world.now.after(Span::seconds(number * 24 * 3_600));
    assert!(may_share_objects(&world.state, None, day(1)));
    assert!(!may_share_objects(&world.state, None, day(3)));
    assert!(may_share_objects(&world.state, Some(day(29)), day(30)));
    assert!(!may_share_objects(&world.state, Some(day(27)), day(30)));
}

#[test]
fn nothing_of_an_application_runs_before_all_its_data_is_back() {
    let mut world = shop(2, 1);
    back_up(&mut world, "db");
    back_up(&mut world, "queue");

    let lost = lose_all(&mut world, 11);
    lead_for(&mut world, 70_000);
    assert_held(&world);

    remove(&mut world, lost);
    restore(&mut world, "queue");
    assert_held(&world);

    restore(&mut world, "db");
    assert_eq!(running_types(&world), ["web", "worker"]);
    assert!(!is_in_maintenance(&world));
    world.eventually("the cron fires", 61_000, |world| !world.crons.fired.is_empty());
}

/// K3
#[test]
fn workers_and_crons_wait_for_a_user_if_the_queue_is_older_than_the_database() {
    let mut world = shop(3, 1);
    back_up(&mut world, "queue");
    back_up(&mut world, "db");

    let lost = lose_all(&mut world, 11);
    remove(&mut world, lost);
    restore(&mut world, "db");
    restore(&mut world, "queue");
    lead_for(&mut world, 61_000);

    assert_eq!(running_types(&world), ["web"]);
    assert!(world.crons.fired.is_empty());
    assert_eq!(world.state.applications()[&SHOP].stopped, Some(Stopped::Background));
    assert!(problems_of_data(&world.state)[0].contains("`pm start hello`"));

    world.apply(&Command::SetStopped(SetStopped { application: SHOP, is_stopped: false })).unwrap();
    lead_for(&mut world, 10_000);

    assert_eq!(running_types(&world), ["web", "worker"]);
    assert_eq!(problems_of_data(&world.state), [""; 0]);
}

/// K3
#[test]
fn older_queue_does_not_stop_a_type_that_the_web_type_needs() {
    let mut world = shop(5, 1);
    let mut with_search = spec();
    with_search.instance_types[0].sandbox.after = vec!["search".parse().unwrap()];
    with_search.instance_types.push(standalone_type("search", 1));
    world.deploy(&with_search, Behaviour::Good, true).unwrap();
    lead_for(&mut world, 15_000);
    back_up(&mut world, "queue");

    // An empty database is newer than any queue.
    let lost = lose_all(&mut world, 11);
    remove(&mut world, lost);
    restore(&mut world, "queue");
    world.apply(&Command::StartEmpty(StartEmpty { application: SHOP, service: name("db") })).unwrap();
    lead_for(&mut world, 20_000);

    assert_eq!(running_types(&world), ["search", "web"]);
}

/// K4
#[test]
fn service_that_starts_empty_is_backed_up_although_it_has_an_older_backup() {
    let mut world = shop(4, 1);
    back_up(&mut world, "db");
    back_up(&mut world, "queue");
    let lost = lose_all(&mut world, 11);
    remove(&mut world, lost);
    restore(&mut world, "db");

    world.apply(&Command::StartEmpty(StartEmpty { application: SHOP, service: name("queue") })).unwrap();
    lead_for(&mut world, 35_000);

    assert_eq!(due_first_backups(&world.state, world.now), [SHOP]);
    back_up(&mut world, "queue");
    assert!(due_first_backups(&world.state, world.now).is_empty());
}

/// K1
#[test]
fn second_restore_has_the_changes_after_a_restore_that_missed_a_service() {
    let mut world = shop(4, 1);
    back_up(&mut world, "db");

    let lost = lose_all(&mut world, 11);
    lead_for(&mut world, 35_000);
    assert_eq!(count_problems(&world, "are paused"), 1);
    assert!(problems_of_data(&world.state)[0].contains("If `pm up --restore` was interrupted"));
    assert_eq!(unsaved_change(&world.state, world.now), None);

    // No client tells the cluster that the restore is over, and the queue stays missing.
    remove(&mut world, lost);
    restore(&mut world, "db");
    assert_held(&world);
    assert_eq!(count_problems(&world, "are paused"), 0);
    save_changes(&mut world);

    world.apply(&Command::StartEmpty(StartEmpty { application: SHOP, service: name("queue") })).unwrap();
    lead_for(&mut world, 20_000);
    deploy(&mut world);
    assert_eq!(due_first_backups(&world.state, world.now), [SHOP]);
    back_up(&mut world, "queue");
    save_changes(&mut world);
    let newest_code = world.state.applications()[&SHOP].current_version().unwrap().source.clone();

    let lost = lose_all(&mut world, 12);
    remove(&mut world, lost);
    restore(&mut world, "db");
    assert_held(&world);
    restore(&mut world, "queue");

    assert_eq!(running_types(&world), ["web", "worker"]);
    assert_eq!(world.state.applications()[&SHOP].current_version().unwrap().source, newest_code);
    assert_eq!(problems_of_data(&world.state), [""; 0]);
}
