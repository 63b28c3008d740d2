//! Safe updates: what runs at which time, and when the data goes back.

use common::application::{InstanceTypeSpec, ServiceSpec, VersionSpec};
use common::id::{InstanceTypeName, JobId, NodeId, PluginName};
use common::job::JobState;
use common::manifest::runtime::IMAGE;
use common::manifest::service::{ATTACHED, FILESYSTEM, POSTGRES};
use common::node::Role;
use pacemaker_core::command::{AbortJob, AttachService, Command, Deploy, RegisterNode, Restart, Rollback};
use pacemaker_core::data::backups;
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_core::records::settings::{Sealed, Value};
use pacemaker_core::releases::change::settings_of_application;
use pacemaker_views::definition::baseline;
use pacemaker_views::instances::assignment;
use pacemaker_views::routes::table;

use super::data_jobs::record_loaded;
use super::lost_data::{SHOP, lead_for, name, record_outcome, shop};
use super::{MAIN, current, hello, job_of};
use crate::generators::{instance_type, node, version_spec};
use crate::world::{Behaviour, World};

/// An application with a site, a worker and files, whose update has stopped it and waits for its backup.
fn stopped_for_update(behaviour: Behaviour) -> (World, JobId) {
    let (mut world, mut spec) = shop(69, FILESYSTEM);
    spec.instance_types.push(InstanceTypeSpec {
        name: InstanceTypeName::parse("worker").unwrap(),
        standalone: true,
        hostnames: Vec::new(),
        ..spec.instance_types[0].clone()
    });
    let spec = VersionSpec { backs_up: true, ..spec };
    world.deploy(&spec, Behaviour::Good, true).unwrap();
    lead_for(&mut world, 10_000);
    let (job, _) = world.deploy(&spec, behaviour, true).unwrap();
    lead_for(&mut world, 10_000);
    (world, job)
}

/// The release and the type of each instance that should have a process.
fn wanted_instances(world: &World) -> Vec<String> {
    let mut instances: Vec<String> = (1..=3)
        .filter_map(|node| assignment::assignment(&world.state, NodeId(node), 0))
        .flat_map(|assignment| assignment.instances)
        .filter(|instance| instance.goal == common::instance::InstanceGoal::Running)
        .map(|instance| format!("{} {}", instance.subject.version, instance.instance_type))
        .collect();
    instances.sort();
    instances
}

fn holds_requests(world: &World) -> bool {
    let table = table::routes(&world.state);
    let route = table.lookup(MAIN).unwrap();
    route.hold && route.backends.is_empty()
}

fn complete_backup(world: &mut World) {
    let package = world.upload("backup");
    record_outcome(world, Ok(Some((package, BackupLocation::Pacemakers))));
}

#[test]
fn update_backs_up_while_nothing_runs_and_nothing_reaches_the_release_until_it_is_current() {
    let (mut world, job) = stopped_for_update(Behaviour::Good);
    assert_eq!((wanted_instances(&world), holds_requests(&world)), (vec![], true));

    complete_backup(&mut world);

    for _ in 0..1000 {
        if current(&world, SHOP).is_some_and(|number| number.0 == 2) {
            break;
        }
        assert!(holds_requests(&world));
        assert!(wanted_instances(&world).iter().all(|instance| instance == "2 web"));
        world.step();
    }

    assert_eq!(world.finish(job).state, JobState::Succeeded);
    lead_for(&mut world, 5_000);
    assert_eq!(wanted_instances(&world), ["2 web", "2 worker"]);
    assert!(!holds_requests(&world));
}

#[test]
fn rollback_after_an_update_warns_about_the_data_and_names_its_set() {
    let (mut world, job) = stopped_for_update(Behaviour::Good);
    complete_backup(&mut world);
    world.finish(job);
    let rollback = Command::Rollback(Rollback { application: SHOP });

    let rehearsal = baseline::rehearse(world.state.clone(), &rollback, world.now, &world.reports);

    let comparison = rehearsal.unwrap().comparison;
    let warning = comparison.iter().find(|effect| effect.needs_consent()).unwrap();
    assert!(warning.text.contains("--all=1`"), "{warning:?}");
}

#[test]
fn failed_update_restores_the_set_before_the_old_release_runs() {
    let (mut world, job) = stopped_for_update(Behaviour::FailsToStart);

    complete_backup(&mut world);
    lead_for(&mut world, 10_000);

    let failure = world.job(job).failure.clone().unwrap();
    assert!(failure.message.contains("goes back to set 1"), "{failure:?}");
    assert!(backups::pending_orders(&world.state)[0].order.source().is_some());
    assert_eq!((wanted_instances(&world), holds_requests(&world)), (vec![], true));
    let versions = &world.state.applications()[&SHOP].versions;
    assert!(!versions.values().last().unwrap().is_released);

    record_loaded(&mut world, 0);
    record_outcome(&mut world, Ok(None));
    lead_for(&mut world, 5_000);
    assert_eq!(wanted_instances(&world), ["1 web", "1 worker"]);
    assert!(!holds_requests(&world));
}

#[test]
fn application_stays_stopped_if_its_data_cannot_go_back() {
    let (mut world, job) = stopped_for_update(Behaviour::FailsToStart);
    complete_backup(&mut world);
    lead_for(&mut world, 10_000);

    record_outcome(&mut world, Err("the disk is full".to_owned()));
    lead_for(&mut world, 5_000);

    let failure = world.job(job).failure.clone().unwrap();
    assert!(failure.message.contains("--all=1"), "{failure:?}");
    assert_eq!(wanted_instances(&world), [""; 0]);
}

#[test]
fn data_that_another_application_uses_does_not_go_back() {
    let (mut world, mut spec) = shop(69, POSTGRES);
    spec.backs_up = true;
    world.deploy(&spec, Behaviour::Good, true).unwrap();
    lead_for(&mut world, 10_000);

    let other = world.deploy_ok(&version_spec("other", vec![instance_type("web", 1)]));
    let attach = Command::AttachService(AttachService {
        application: other.application,
        name: name(),
        service: Some(ServiceSpec { plugin: PluginName::parse(ATTACHED).unwrap(), ..spec.services[0].clone() }),
        belongs_to: Some(ServiceReference { application: SHOP, service: name() }),
    });
    world.apply(&attach).unwrap();
    lead_for(&mut world, 10_000);

    let (job, _) = world.deploy(&spec, Behaviour::FailsToStart, true).unwrap();
    lead_for(&mut world, 10_000);

    complete_backup(&mut world);
    lead_for(&mut world, 10_000);

    let failure = world.job(job).failure.clone().unwrap();
    assert!(failure.message.contains("stays stopped"), "{failure:?}");
    assert!(world.state.applications()[&SHOP].stopped.is_some());
    let orders = backups::pending_orders(&world.state);
    assert!(orders.iter().all(|due| due.order.source().is_none()));
}

#[test]
fn release_commands_of_an_update_reach_the_image_of_a_database() {
    let mut world = World::new(69, 1);
    let mut description = node(1, &[Role::Heart, Role::Router]);
    let abilities = ["1", "network"].map(str::to_owned).into();
    let plugin = PluginName::parse(IMAGE).unwrap();
    description.runtimes.insert(plugin, abilities);
    let register = Command::RegisterNode(RegisterNode { description });
    world.apply(&register).unwrap();

    let runtime = format!("plugin: {IMAGE}, version: 1");
    let text = format!(
        "manifest: {{format: 1}}
application: {{name: hello, backup_first: true, release: {{instance: web, commands: [migrate]}}}}
instances:
  - {{name: web, port: 80, runtime: {{{runtime}, parameters: {{image: 'wiki:1'}}}}}}
  - {{name: db, port: 5432, public: false, runtime: {{{runtime}, parameters: {{image: 'db:1', volumes: ['db:/srv']}}}}}}
"
    );
    let mut spec = common::manifest::parse(&text).unwrap().spec;
    assert!(spec.store_volumes());

    for _ in 0..2 {
        world.deploy(&spec, Behaviour::Good, true).unwrap();
        lead_for(&mut world, 10_000);
    }
    assert_eq!(wanted_instances(&world), [""; 0]);

    complete_backup(&mut world);

    let mut during_release = Vec::new();
    for _ in 0..1000 {
        let assignment = assignment::assignment(&world.state, NodeId(1), 0).unwrap();
        if assignment.builds.iter().any(|build| build.is_release_command) {
            during_release.push(wanted_instances(&world));
        }
        world.step();
    }
    during_release.dedup();
    assert_eq!(during_release, [["1 db"]]);
    assert_eq!(wanted_instances(&world), ["2 db", "2 web"]);
}

#[test]
fn update_without_a_backup_changes_nothing() {
    for is_aborted in [false, true] {
        let (mut world, job) = stopped_for_update(Behaviour::Good);

        if is_aborted {
            world.apply(&Command::AbortJob(AbortJob { job })).unwrap();
        } else {
            record_outcome(&mut world, Err("the disk is full".to_owned()));
        }
        lead_for(&mut world, 5_000);

        assert_ne!(world.job(job).state, JobState::Succeeded);
        assert_eq!(wanted_instances(&world), ["1 web", "1 worker"]);
        let orders = backups::pending_orders(&world.state);
        assert!(orders.iter().all(|due| due.order.source().is_none()));
    }
}

#[test]
fn generated_secret_outlives_a_failed_deployment_and_a_restart() {
    let mut world = World::new(69, 1);
    let spec = hello(1);
    let application = world.deploy_ok(&spec).application;
    let deploy = |world: &mut World, secret: &str| {
        let source = world.upload(secret).digest;
        let command = Command::Deploy(Deploy {
            secrets: [("KEY".parse().unwrap(), Sealed(secret.to_owned()))].into(),
            workspace: crate::world::default_workspace(),
            spec: Box::new(spec.clone()),
            manifest: String::new(),
            source,
            promote: true,
            cron_key: None,
            revision: None,
            origin: None,
            package: None,
            settings_of: None,
            backs_up: false,
        });
        job_of(&world.apply(&command).unwrap())
    };

    let job = deploy(&mut world, "01");
    world.apply(&Command::AbortJob(AbortJob { job })).unwrap();
    let restart = world.apply(&Command::Restart(Restart { application }));
    world.finish(job_of(&restart.unwrap()));

    let job = deploy(&mut world, "02");
    world.finish(job);

    let settings = settings_of_application(&world.state.applications()[&application]);
    let expected = Value::Secret(Sealed("01".to_owned()));
    assert_eq!(Vec::from_iter(settings.all.values()), [&expected]);
}
