//! The work that providers must do for services, and the variables and directories that services give to processes.
//!
//! A job waits for [`service_work`], but not for the work in `cleanup` and `renewal`. `pacemaker_core::services`
//! records the results.

pub mod cleanup;
pub mod offers;
pub mod renewal;

use std::collections::{BTreeMap, BTreeSet};

use common::application::ServiceSpec;
use common::id::{
    ApplicationId, ApplicationName, Generation, InstanceTypeName, JobId, PluginName, ServiceName, WorkspaceStub,
};
use common::job::{JobKind, StepName};
use common::shared_directory::SharedDirectory;
use pacemaker_core::State;
use pacemaker_core::lookups::service_kinds;
use pacemaker_core::records::applications::queries::apply_settings;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::settings::Value;
use pacemaker_core::services::{directory_of, service_credentials};

/// The work of providers for a job that waits for it.
#[derive(Clone, Debug, PartialEq)]
pub struct ServiceWork {
    /// The job.
    pub job: JobId,
    /// The application that owns the services.
    pub application: ApplicationId,
    /// The name of the application.
    pub name: ApplicationName,
    /// The application's services.
    pub services: Vec<ServiceSpec>,
    /// The number of the valid password of each service.
    pub rotations: BTreeMap<ServiceName, u32>,
    /// The goal of the services.
    pub goal: ServiceGoal,
}

/// The goal of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceGoal {
    /// It exists, and matches the manifest.
    Present,
    /// The service is removed with its data.
    Absent,
}

/// The identity that the name and the password of a service's account are derived from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccountIdentity {
    /// The name of an application.
    pub name: ApplicationName,
    /// The ID of that application, or the ID that it had before an undelete.
    pub owner: ApplicationId,
    /// The number of the valid password.
    pub password: u32,
}

/// The account of an application's service.
pub fn account_identity(state: &State, application: &Application, service: &ServiceName) -> AccountIdentity {
    original_account(state, application.id, service).unwrap_or_else(|| own_account(application, service))
}

/// The account of the original, if this is the copy of a rehearsal with a server of its own. Its kept files may have
/// the password, and it has no way to production's server.
pub fn original_account(state: &State, id: ApplicationId, service: &ServiceName) -> Option<AccountIdentity> {
    let original = state.applications().get(&state.applications().get(&id)?.copy_of?)?;
    state.server_of(id, service).map(|_| own_account(original, service))
}

fn own_account(application: &Application, service: &ServiceName) -> AccountIdentity {
    AccountIdentity {
        name: application.name.clone(),
        owner: application.account_owner(service),
        password: passwords(application).get(service).copied().unwrap_or_default(),
    }
}

/// True while a job waits for services.
pub fn waits_for_services(state: &State, job: JobId) -> bool {
    state.job_records().get(&job).is_some_and(|record| record.step() == Some(StepName::Services))
}

/// True if the time that a job waits for its services counts towards a limit.
pub fn has_limited_wait(state: &State, job: JobId) -> bool {
    let Some(record) = state.job_records().get(&job) else { return false };
    let Some(owner) = state.applications().get(&record.job.application) else { return false };

    // Nobody would repeat the cluster's own jobs, such as the release with a server's new address.
    let is_requested = record.job.kind == JobKind::Promote && record.job.by.is_some();
    let is_deployment = record.job.kind == JobKind::Deploy || is_requested;

    is_deployment && !is_working_on_services(state, owner)
}

/// True during a download, an upgrade, a backup or a restore. These may take hours, and have their own limits.
fn is_working_on_services(state: &State, owner: &Application) -> bool {
    let has_order = |application: &Application| application.backups.values().any(|backups| backups.wanted.is_some());
    let is_downloading =
        |server: &Application| state.running_job(server).is_some_and(|record| record.step() == Some(StepName::Prepare));
    let is_busy = |server: &Application| has_order(server) || is_downloading(server) || server.upgrade.is_some();

    has_order(owner) || owner.servers.values().filter_map(|id| state.applications().get(id)).any(is_busy)
}

/// The work of providers for the applications that have changed since `since`.
pub fn service_work(state: &State, since: Generation) -> Vec<ServiceWork> {
    let next = Generation(since.0.saturating_add(1));
    state
        .changed_applications()
        .range((next, ApplicationId(0))..)
        .filter_map(|(_, id)| state.applications().get(id))
        .filter_map(|application| work_for(state, application))
        .collect()
}

fn work_for(state: &State, application: &Application) -> Option<ServiceWork> {
    let record = state.running_job(application)?;
    if record.step() != Some(StepName::Services) {
        return None;
    }

    let (goal, services) = if record.job.kind == JobKind::Delete {
        (ServiceGoal::Absent, application.services.clone())
    } else {
        let version = application.versions.get(&record.job.version_number)?;
        // A rollback may need a service that is still being deleted. That cleanup would delete the new service too.
        let is_being_deleted =
            |service: &ServiceSpec| application.services_being_removed.iter().any(|old| old.name == service.name);
        if version.spec.services.iter().any(is_being_deleted) {
            return None;
        }
        (ServiceGoal::Present, version.spec.services.clone())
    };

    Some(ServiceWork {
        job: record.job.id,
        application: application.id,
        name: application.name.clone(),
        services,
        rotations: passwords(application),
        goal,
    })
}

/// The number of the valid password of each service.
pub fn passwords(application: &Application) -> BTreeMap<ServiceName, u32> {
    application.rotations.iter().map(|(name, rotation)| (name.clone(), rotation.number)).collect()
}

/// The names of a version's directories on their node.
pub(crate) fn directories_of(application: &Application, version: &Version) -> Vec<String> {
    version.directories().map(|service| directory_of(application, &service.name)).collect()
}

/// Adds the variables of the version's services to the variables of its manifest, and then the settings, which
/// override both. Returns the names of the sealed values.
pub(crate) fn add_variables(
    version: &Version,
    env: &mut BTreeMap<String, String>,
    instance_type: Option<&InstanceTypeName>,
) -> BTreeSet<String> {
    common::credentials::add_variables(env, &version.spec.services, &service_credentials(version));
    let mut settings = version.settings.clone();
    for (name, sealed) in &version.workspace_secrets {
        settings.all.entry(name.clone()).or_insert_with(|| Value::Secret(sealed.clone()));
    }
    apply_settings(env, &settings, instance_type)
}

/// An offer of shared storage that a workspace may use.
pub(crate) fn shared_storage_for(state: &State, workspace: &WorkspaceStub) -> Option<PluginName> {
    state
        .offers()
        .iter()
        .find(|(_, offer)| offer.storage.is_some() && offer.is_for(workspace))
        .map(|(name, _)| name.clone())
}

/// The shared directories that the processes of a version see.
pub(crate) fn shared_directories(state: &State, application: &Application, version: &Version) -> Vec<SharedDirectory> {
    // Other applications and machines see the files on shared storage.
    if application.is_air_gapped {
        return Vec::new();
    }

    version
        .spec
        .services
        .iter()
        .filter_map(|service| service_kinds::shared_directory(state, application, service))
        .collect()
}
