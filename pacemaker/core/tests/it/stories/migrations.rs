//! Deployments and restores of the same data exclude each other, and old data is known to lack migrations.

use common::application::{ReleaseSpec, ServiceSpec, ShellScript, VersionSpec};
use common::assignment::service_credentials;
use common::id::{JobId, PluginName};
use common::job::JobState;
use common::manifest::service::{ATTACHED, FILESYSTEM, POSTGRES};
use common::public_url::RouterPorts;
use common::time::Span;
use pacemaker_core::command::{
    AbortJob, AttachService, Command, OrderBackup, RecordServices, RejectionCode, Restart, RestoreData,
};
use pacemaker_core::data::backups::BackupTask;
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_views::applications::view::application_view;

use super::files::deploy_spec;
use super::lost_data::{SHOP, lead_for, name, order_task, record_outcome, shop};
use super::{hello, job_of};
use crate::world::{Behaviour, World};

/// An application with a database and a backup, and its spec.
fn backed_up() -> (World, VersionSpec) {
    backed_up_with(POSTGRES)
}

fn backed_up_with(plugin: &str) -> (World, VersionSpec) {
    let (mut world, spec) = shop(311, plugin);
    deploy(&mut world, &spec);
    order_task(&mut world, BackupTask::Make);
    record_backup(&mut world);
    lead_for(&mut world, 1_000);
    (world, spec)
}

fn record_backup(world: &mut World) {
    let package = world.upload("backup");
    record_outcome(world, Ok(Some((package, BackupLocation::Pacemakers))));
}

pub(super) fn with_migration(spec: &VersionSpec) -> VersionSpec {
    let script = ShellScript::single("migrate");
    let release = ReleaseSpec { script, instance_type: None, timeout: Span::seconds(60), env: [].into() };
    VersionSpec { release: Some(release), ..spec.clone() }
}

/// Begins a deployment, and gives it enough time to end.
fn deploy(world: &mut World, spec: &VersionSpec) -> JobId {
    let (job, _) = world.deploy(spec, Behaviour::Good, true).unwrap();
    lead_for(world, 10_000);
    job
}

/// Checks that a deployment has neither run its release commands nor placed an instance, and says why.
fn assert_waiting(world: &World, job: JobId) {
    let record = &world.state.job_records()[&job];
    let version = &world.state.applications()[&record.job.application].versions[&record.job.version_number];
    let findings = &record.story.as_ref().unwrap().findings;

    assert_eq!(record.job.state, JobState::Running);
    assert!(!version.is_released && version.instances.is_empty() && record.builder.is_none());
    assert!(matches!(&findings[..], [notice] if notice.text.contains("`db` is being restored")), "{findings:?}");
}

fn shops_database() -> ServiceReference {
    ServiceReference { application: SHOP, service: name() }
}

/// F13
#[test]
fn deployment_waits_for_a_restore_however_that_ends() {
    let (mut world, spec) = backed_up();

    for (spec, outcome) in [(with_migration(&spec), Ok(None)), (spec, Err("the disk is full".to_owned()))] {
        order_task(&mut world, BackupTask::Restore(None));
        let job = deploy(&mut world, &spec);
        assert_waiting(&world, job);

        record_outcome(&mut world, outcome);

        assert_eq!(world.finish(job).state, JobState::Succeeded);
    }
}

#[test]
fn deployment_waits_for_the_swap_of_an_import() {
    let (mut world, spec) = backed_up();
    order_task(&mut world, BackupTask::Import(1));

    let job = deploy(&mut world, &with_migration(&spec));
    assert_waiting(&world, job);
    record_outcome(&mut world, Ok(None));

    assert_eq!(world.finish(job).state, JobState::Succeeded);
}

#[test]
fn restart_does_not_wait_for_a_restore() {
    let (mut world, _) = backed_up();
    order_task(&mut world, BackupTask::Restore(None));

    let job = job_of(&world.apply(&Command::Restart(Restart { application: SHOP })).unwrap());

    assert_eq!(world.finish(job).state, JobState::Succeeded);
}

/// F13
#[test]
fn restore_is_refused_from_the_migration_until_the_deployment_ends() {
    let (mut world, spec) = backed_up();
    let (job, target) = world.deploy(&with_migration(&spec), Behaviour::Good, true).unwrap();
    while !world.state.applications()[&SHOP].versions[&target.version].is_released {
        lead_for(&mut world, 20);
    }
    let restore = Command::OrderBackup(OrderBackup::new(SHOP, name(), BackupTask::Restore(None)));

    let refusal = world.apply(&restore).unwrap_err();

    assert_eq!(refusal.code, RejectionCode::Busy);
    assert!(refusal.message.contains(&format!("`pm job abort {job}`")), "{refusal}");
    world.apply(&Command::AbortJob(AbortJob { job })).unwrap();
    world.apply(&restore).unwrap();
}

#[test]
fn deployment_waits_for_a_clone_from_its_beginning() {
    for plugin in [POSTGRES, FILESYSTEM] {
        let (mut world, spec) = backed_up_with(plugin);
        let original = deploy(&mut world, &VersionSpec { application: "original".parse().unwrap(), ..spec.clone() });
        let source = ServiceReference { application: world.job(original).application, service: name() };
        let clone = RestoreData { target: shops_database(), source, to: None, copy: None };
        world.apply(&Command::RestoreData(clone)).unwrap();

        let job = deploy(&mut world, &with_migration(&spec));
        assert_waiting(&world, job);
        // The clone of a managed PostgreSQL needs no backup.
        if plugin != POSTGRES {
            record_backup(&mut world);
            lead_for(&mut world, 2_000);
            assert_waiting(&world, job);
        }
        record_outcome(&mut world, Ok(None));

        assert_eq!(world.finish(job).state, JobState::Succeeded);
    }
}

#[test]
fn deployment_waits_for_the_restore_of_a_borrowed_service() {
    let (mut world, spec) = backed_up();
    let borrowed = ServiceSpec { plugin: PluginName::parse(ATTACHED).unwrap(), ..spec.services[0].clone() };
    let borrower = VersionSpec { application: "admin".parse().unwrap(), ..hello(1) };
    let application = world.deploy_ok(&borrower).application;
    let service = Some(borrowed.clone());
    let attach = AttachService { application, name: name(), service, belongs_to: Some(shops_database()) };
    let job = job_of(&world.apply(&Command::AttachService(attach)).unwrap());
    let credentials = service_credentials(std::slice::from_ref(&borrowed));
    world.apply(&Command::RecordServices(RecordServices { job, credentials })).unwrap();
    world.finish(job);
    order_task(&mut world, BackupTask::Restore(None));

    let job = deploy_spec(&mut world, &with_migration(&VersionSpec { services: vec![borrowed], ..borrower }));
    world.run_for(5_000);
    assert_waiting(&world, job);
    record_outcome(&mut world, Ok(None));

    assert_eq!(world.finish(job).state, JobState::Succeeded);
}

/// F13
#[test]
fn only_data_from_before_the_migration_gets_a_warning() {
    let (mut world, spec) = backed_up();
    deploy(&mut world, &with_migration(&spec));
    order_task(&mut world, BackupTask::Make);
    record_backup(&mut world);

    world.apply(&Command::Restart(Restart { application: SHOP })).unwrap();
    lead_for(&mut world, 10_000);

    let view = application_view(&world.state, SHOP, RouterPorts::plain(80)).unwrap().services.remove(0);
    let has_warning = |position: usize| view.migration_warning(view.backups[position].data_time()).is_some();
    assert_eq!([has_warning(0), has_warning(1)], [false, true]);
}
