//! Services are made for a version, change with the next, and go with their application.

use std::collections::{BTreeMap, BTreeSet};

use common::application::{CronSpec, ServiceSpec, VersionSpec};
use common::assignment::{ServiceCredentials, service_credentials};
use common::id::{Generation, JobId, PluginName, ServiceName};
use common::job::{JobState, StepName};
use common::manifest::service::POSTGRES;
use common::node::Role;
use common::secret::Hidden;
use pacemaker_core::command::{
    AbortCronRun, AbortJob, AddService, AttachService, ChangeOffer, Command, DeleteApplication, DeleteService, Outcome,
    PromoteVersion, RecordCleanup, RecordServices, RegisterNode, RejectionCode, RenewServices, Rollback,
};
use pacemaker_core::lookups::service_kinds::{self, Source};
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_core::records::services::Offer;
use pacemaker_core::records::settings::Sealed;
use pacemaker_core::services::cleanup::CleanupKind;
use pacemaker_views::definition;
use pacemaker_views::instances::assignment;
use pacemaker_views::jobs::explain::explain_job;
use pacemaker_views::releases::overrides;
use pacemaker_views::services::cleanup::cleanups;
use pacemaker_views::services::{ServiceGoal, ServiceWork, service_work, waits_for_services};
use pacemaker_views::toolchains::servers;

use crate::crons::world::cron;
use crate::generators::node;
use crate::world::{Behaviour, World};

use super::{hello, job_of};

fn with_database(size: &str) -> VersionSpec {
    VersionSpec {
        services: vec![ServiceSpec {
            name: ServiceName::parse("db").unwrap(),
            plugin: PluginName::parse("paasmaker.service.parameters").unwrap(),
            parameters: Hidden::new([("size".to_owned(), size.into())].into()),
            env: BTreeMap::new(),
            extensions: Vec::new(),
            standby: false,
            version: None,
            settings: BTreeMap::new(),
        }],
        ..hello(1)
    }
}

/// The work on services that a newly elected leader finds for this job.
fn work_for(world: &World, job: JobId) -> ServiceWork {
    let mut work = service_work(&world.state, Generation(0));
    work.retain(|work| work.job == job);
    assert_eq!(work.len(), 1, "{work:?}");
    work.remove(0)
}

fn record(world: &mut World, job: JobId, credentials: ServiceCredentials) {
    let record = RecordServices { job, credentials };
    world.apply(&Command::RecordServices(record)).unwrap();
}

fn deploy(world: &mut World, spec: &VersionSpec) -> (JobId, VersionTarget) {
    world.deploy(spec, Behaviour::Good, true).unwrap()
}

#[test]
fn release_starts_once_its_services_exist_and_gets_their_credentials() {
    let mut world = World::new(71, 1);
    let spec = with_database("small");
    let (job, target) = deploy(&mut world, &spec);
    world.run_for(2_000);
    assert_eq!(world.job(job).steps[0].name, StepName::Services);
    assert_eq!(world.job(job).steps[0].state, JobState::Running);
    let reason = explain_job(&world.state, job, &world.reports).unwrap();
    assert!(reason.lines.iter().any(|line| line.contains("services")));

    let work = work_for(&world, job);
    assert_eq!(work.services, spec.services);
    assert_eq!((work.goal, work.application), (ServiceGoal::Present, target.application));
    let created = service_credentials(&with_database("made").services);
    record(&mut world, job, created.clone());

    assert_eq!(world.finish(job).state, JobState::Succeeded);
    let node = *world.hearts.keys().next().unwrap();
    let assignment = assignment::assignment(&world.state, node, 1).unwrap();
    assert_eq!(assignment.instances[0].services, created);

    // The result of a deposed leader arrives late.
    let late = Command::RecordServices(RecordServices { job, credentials: ServiceCredentials::new() });
    assert_eq!(world.apply(&late).unwrap_err().code, RejectionCode::Stale);
}

#[test]
fn services_are_deleted_with_their_application_and_not_before() {
    let mut world = World::new(72, 1);
    for size in ["small", "large"] {
        let spec = with_database(size);
        let (job, _) = deploy(&mut world, &spec);
        record(&mut world, job, service_credentials(&spec.services));
        world.finish(job);
    }

    // This deployment is aborted, so it is unknown whether its service was created.
    let mut aborted = with_database("other");
    aborted.services[0].name = ServiceName::parse("other").unwrap();
    let (job, _) = deploy(&mut world, &aborted);
    world.apply(&Command::AbortJob(AbortJob { job })).unwrap();
    assert!(!waits_for_services(&world.state, job));
    let target = world.deploy_ok(&hello(1));
    assert_eq!(service_work(&world.state, Generation(0)), []);

    let application = target.application;
    let delete = Command::DeleteApplication(DeleteApplication { application });
    let job = job_of(&world.apply(&delete).unwrap());
    world.eventually("only the services are left", 20_000, |world| waits_for_services(&world.state, job));

    let work = work_for(&world, job);
    assert_eq!(work.goal, ServiceGoal::Absent);
    let expected = [with_database("large").services, aborted.services].concat();
    assert_eq!(work.services, expected);
    record(&mut world, job, ServiceCredentials::new());
    assert_eq!(world.finish(job).state, JobState::Succeeded);
}

#[test]
fn aborted_release_gets_its_missing_services_when_it_is_started() {
    let mut world = World::new(73, 1);
    let spec = with_database("small");
    let (job, target) = deploy(&mut world, &spec);
    world.apply(&Command::AbortJob(AbortJob { job })).unwrap();

    let outcome = world.apply(&Command::PromoteVersion(PromoteVersion(target))).unwrap();

    let job = job_of(&outcome);
    assert!(waits_for_services(&world.state, job));
    record(&mut world, job, service_credentials(&spec.services));
    assert_eq!(world.finish(job).state, JobState::Succeeded);
}

/// Offers PostgreSQL to these workspaces; to all workspaces if the list is empty.
pub(super) fn offer_to(workspaces: &[&str]) -> Command {
    let plugin = PluginName::parse(POSTGRES).unwrap();
    let workspaces: BTreeSet<_> = workspaces.iter().map(|stub| stub.parse().unwrap()).collect();
    Command::ChangeOffer(ChangeOffer {
        name: plugin.clone(),
        offer: Some(Offer {
            plugin,
            hostname: "db1".to_owned(),
            port: 5432,
            username: "postgres".to_owned(),
            password: Sealed("00".to_owned()),
            storage: None,
            connections: None,
            requires_tls: false,
            workspaces,
        }),
        is_moved: false,
    })
}

#[test]
fn offer_is_limited_to_its_workspace_but_existing_services_keep_it() {
    let mut world = World::new(74, 1);
    let mut spec = with_database("small");
    spec.services[0].plugin = PluginName::parse(POSTGRES).unwrap();
    spec.services[0].parameters = Hidden::default();
    world.apply(&offer_to(&["other"])).unwrap();
    let refusal = world.deploy(&spec, Behaviour::Good, true).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::NotOffered);

    let mut description = node(2, &[Role::Heart]);
    let runtime = PluginName::parse("paasmaker.server.postgres").unwrap();
    description.runtimes.insert(runtime, vec!["17".to_owned()]);
    let register = Command::RegisterNode(RegisterNode { description });
    world.apply(&register).unwrap();
    let (_, target) = deploy(&mut world, &spec);
    let source = |world: &World| {
        let service = &spec.services[0];
        service_kinds::source_of(&world.state, target.application, service)
    };
    assert!(matches!(source(&world), Source::Own(_)));

    world.apply(&offer_to(&[])).unwrap();
    assert!(matches!(source(&world), Source::Offered(_)));
    world.apply(&offer_to(&["other"])).unwrap();
    assert!(matches!(source(&world), Source::Offered(_)));
}

#[test]
fn service_that_is_added_before_the_first_deployment_waits_for_it() {
    let mut world = World::new(75, 1);
    let workspace = "default".parse().unwrap();
    let name = hello(1).application;
    let mut service = with_database("small").services[0].clone();
    service.plugin = PluginName::parse(POSTGRES).unwrap();
    let add = Command::AddService(AddService {
        workspace: "default".parse().unwrap(),
        application: name.clone(),
        service: service.clone(),
    });

    let refusal = world.apply(&add).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::NotOffered);
    assert!(world.state.applications().is_empty());

    world.apply(&offer_to(&[])).unwrap();
    assert_eq!(world.apply(&add).unwrap(), Outcome::Done);

    let attached = definition::definition(&world.state, &workspace, &name).services;
    assert_eq!(attached, [service.clone()]);
    let application = *world.state.applications().keys().next().unwrap();
    let names = ["DATABASE_URL", "LEVEL"].map(|name| name.parse().unwrap());
    let waiting = &world.state.applications()[&application];
    let overrides = overrides::overrides(&world.state, waiting, None, &names);
    assert_eq!(overrides, [(names[0].clone(), service.name.clone())].into());

    let delete = Command::DeleteService(DeleteService { application, service: service.name });
    world.apply(&delete).unwrap();
    assert!(world.state.applications().is_empty(), "nothing is left");
}

#[test]
fn old_password_is_revoked_only_after_the_command_of_a_cron_that_has_it() {
    let mut world = World::new(78, 1);
    world.apply(&offer_to(&[])).unwrap();
    let database = ServiceSpec::new("db".parse().unwrap(), POSTGRES.parse().unwrap());
    let mut spec = VersionSpec { services: vec![database.clone()], ..hello(1) };
    let report = CronSpec { uri: String::new(), command: Some("./report".to_owned()), ..cron("report", "@yearly") };
    spec.instance_types[0].crons = vec![report];
    let (job, VersionTarget { application, .. }) = deploy(&mut world, &spec);
    record(&mut world, job, service_credentials(&spec.services));
    world.finish(job);
    let run = world.start_cron_command(application, "web/report");

    let rotate = RenewServices { application, rotate: Some(database.name) };
    let job = job_of(&world.apply(&Command::RenewServices(rotate)).unwrap());
    record(&mut world, job, service_credentials(&spec.services));
    world.finish(job);
    world.run_for(20_000);

    assert_eq!(cleanups(&world.state, Generation(0)), []);
    let before = world.state.applied();
    world.apply(&Command::AbortCronRun(AbortCronRun { run })).unwrap();
    assert_eq!(cleanups(&world.state, before)[0].task, CleanupKind::Retire(1));
}

#[test]
fn extension_whose_release_does_not_go_live_is_forgotten() {
    let mut world = World::new(76, 1);
    let (job, _) = world.deploy(&hello(1), Behaviour::Good, true).unwrap();
    world.finish(job);
    world.apply(&offer_to(&[])).unwrap();

    let database = ServiceSpec::new("db".parse().unwrap(), POSTGRES.parse().unwrap());
    let mut add = AddService {
        workspace: "default".parse().unwrap(),
        application: hello(1).application,
        service: database.clone(),
    };
    let job = job_of(&world.apply(&Command::AddService(add.clone())).unwrap());
    let credentials = service_credentials(std::slice::from_ref(&database));
    let record = RecordServices { job, credentials };
    world.apply(&Command::RecordServices(record)).unwrap();
    assert_eq!(world.finish(job).state, JobState::Succeeded);

    add.service = add.extended(&world.state, &["vector".to_owned()]).unwrap();
    let job = job_of(&world.apply(&Command::AddService(add.clone())).unwrap());
    world.apply(&Command::AbortJob(AbortJob { job })).unwrap();
    world.finish(job);

    let definition = definition::definition(&world.state, &add.workspace, &add.application);
    assert_eq!(definition.services, [database]);
}

#[test]
fn rollback_creates_a_service_only_after_its_predecessor_is_deleted() {
    let mut world = World::new(77, 1);
    let spec = with_database("small");
    let (job, _) = deploy(&mut world, &spec);
    record(&mut world, job, service_credentials(&spec.services));
    world.finish(job);
    let application = world.deploy_ok(&hello(1)).application;
    world.run_for(10_000);
    let service = spec.services[0].name.clone();
    let delete = DeleteService { application, service: service.clone() };
    world.apply(&Command::DeleteService(delete)).unwrap();

    world.apply(&Command::Rollback(Rollback { application })).unwrap();
    world.run_for(1_000);

    assert_eq!(service_work(&world.state, Generation(0)), []);
    let before = world.state.applied();
    let cleanup = RecordCleanup { application, service: service.clone(), task: CleanupKind::Remove };
    world.apply(&Command::RecordCleanup(cleanup)).unwrap();
    assert_eq!(service_work(&world.state, before)[0].rotations[&service], 1);
}

#[test]
fn service_can_be_detached_again_when_the_release_without_it_has_failed() {
    let mut world = World::new(76, 1);
    let target = world.deploy_ok(&hello(1));
    let spec = with_database("small");
    let change = |service: Option<ServiceSpec>| {
        Command::AttachService(AttachService {
            application: target.application,
            name: spec.services[0].name.clone(),
            service,
            belongs_to: None,
        })
    };

    let attach = change(Some(spec.services[0].clone()));
    let job = job_of(&world.apply(&attach).unwrap());
    record(&mut world, job, service_credentials(&spec.services));
    assert_eq!(world.finish(job).state, JobState::Succeeded);

    let job = job_of(&world.apply(&change(None)).unwrap());
    world.apply(&Command::AbortJob(AbortJob { job })).unwrap();

    let job = job_of(&world.apply(&change(None)).unwrap());

    assert_eq!(world.finish(job).state, JobState::Succeeded);
    let refusal = world.apply(&change(None)).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::Invalid, "it has none by now");
}

#[test]
fn version_that_cannot_apply_is_refused() {
    let mut world = World::new(75, 1);
    let workspace = "default".parse().unwrap();
    let name = hello(1).application;
    let mut service = with_database("small").services[0].clone();
    service.plugin = PluginName::parse(POSTGRES).unwrap();
    world.apply(&offer_to(&[])).unwrap();

    let without_version = servers::version_obstacle(&world.state, &workspace, &name, &service);
    service.version = Some(16);
    let with_version = servers::version_obstacle(&world.state, &workspace, &name, &service);

    assert_eq!(without_version, None);
    assert!(with_version.unwrap().contains("shared server"));
}
