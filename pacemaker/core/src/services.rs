//! Services that the platform provides for applications, such as a database.
//!
//! ```text
//! a job's step `services` ──service_work──► the leader asks providers ──► RecordServices ──► the job goes on
//! ```
//! A deployment creates services, or changes them to match its manifest. A deletion removes them with their data. A
//! service that a later manifest omits stays until then. If the leader dies between the work and its record, the next
//! one repeats the work. Backups, standbys and moves of their data are in `data`.

pub(crate) mod attached;
pub(crate) mod cleanup;
mod image_servers;
pub(crate) mod offers;
mod programs;
pub(crate) mod renewal;
pub(crate) mod servers;
mod shared_directories;

use std::collections::{BTreeMap, BTreeSet};

use common::application::ServiceSpec;
use common::assignment::{ServiceCredentials, directory_name, service_credentials};
use common::credentials::add_variables;
use common::id::{ApplicationId, ApplicationName, Generation, InstanceTypeName, JobId, ServiceName};
use common::job::{JobKind, StepName};
use common::manifest::service::serverless;
use common::protocol::Feature;
use common::text::join_or;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, Version, VersionTarget};
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::releases::add_to;
use crate::state::State;
use crate::transition::Transition;

pub use self::cleanup::{CleanupKind, ServiceCleanup};
pub use self::servers::{ServerState, Source};

/// The work of providers for a job that waits for it.
#[derive(Clone, Debug, PartialEq)]
pub struct ServiceWork {
    /// The job.
    pub job: JobId,
    /// The application that owns the services.
    pub application: ApplicationId,
    /// The name of the application.
    pub name: ApplicationName,
    /// Its services.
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
    /// It is removed with its data.
    Absent,
}

/// Records that providers have done the work that a job waited for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecordServices {
    /// The job.
    pub job: JobId,
    /// The credentials of each service by its name, without those of removed services.
    pub credentials: ServiceCredentials,
}

impl LogCommand for RecordServices {
    const NEEDS: Option<Feature> = Some(Feature::Services);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let record = change.state.jobs.get(&self.job);
        let record = record.filter(|record| record.step() == Some(StepName::Services));
        let Some((kind, target)) = record.map(|record| (record.job.kind, record.target())) else {
            return Err(stale(format!("job {} is not waiting for services", self.job)));
        };
        if kind == JobKind::Delete {
            change.keep_final_backups(target.application, |_| true);
            if let Some(application) = change.application(target.application) {
                application.services.clear();
            }
        } else {
            let credentials = change.follow_standby_keys(target, self.credentials.clone());
            if let Some(version) = change.version(target.application, target.version) {
                version.credentials = Some(credentials);
            }
        }
        Ok(Outcome::Done)
    }
}

impl State {
    /// True while a job waits for services.
    pub fn waits_for_services(&self, job: JobId) -> bool {
        let record = self.jobs.get(&job);
        record.is_some_and(|record| record.step() == Some(StepName::Services))
    }

    /// The work of providers for the applications that have changed since `since`.
    pub fn service_work(&self, since: Generation) -> Vec<ServiceWork> {
        let next = Generation(since.0.saturating_add(1));
        let changed = self.changed_applications.range((next, ApplicationId(0))..);
        let changed = changed.filter_map(|(_, id)| self.applications.get(id));
        changed.filter_map(|one| self.work_for(one)).collect()
    }

    fn work_for(&self, application: &Application) -> Option<ServiceWork> {
        let record = self.running_job(application)?;
        if record.step() != Some(StepName::Services) {
            return None;
        }
        let (goal, services) = if record.job.kind == JobKind::Delete {
            (ServiceGoal::Absent, application.services.clone())
        } else {
            let version = application.versions.get(&record.job.version_number)?;
            // A rollback may need a service that is still being deleted. That cleanup would delete the new one too.
            let is_being_deleted = |service: &ServiceSpec| application.going.iter().any(|old| old.name == service.name);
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
            rotations: application.passwords(),
            goal,
        })
    }
}

impl Application {
    /// The number of the valid password of each service.
    pub fn passwords(&self) -> BTreeMap<ServiceName, u32> {
        let rotations = self.rotations.iter();
        rotations.map(|(name, rotation)| (name.clone(), rotation.number)).collect()
    }

    /// The names of a version's directories on their node.
    pub(crate) fn directories_of(&self, version: &Version) -> Vec<String> {
        let directories = version.directories();
        directories.map(|service| self.directory(&service.name)).collect()
    }

    /// The name of a directory on its node. A directory has no password, so its rotation counts how often one with
    /// this name was deleted.
    pub(crate) fn directory(&self, service: &ServiceName) -> String {
        let rotation = self.rotations.get(service);
        directory_name(service, rotation.map_or(0, |rotation| rotation.number))
    }
}

impl Transition<'_> {
    /// Copies the addresses and credentials of servers from the current version to all others, so that a rollback
    /// finds the servers where they are now.
    pub(crate) fn share_credentials(&mut self, id: ApplicationId) {
        let application = self.state.applications.get(&id);
        let current = application.and_then(Application::current_version);
        let provisioned = current.filter(|version| !version.spec.services.is_empty());
        let Some(credentials) = provisioned.and_then(|version| version.credentials.clone()) else {
            return;
        };
        if let Some(application) = self.application(id) {
            for version in application.versions.values_mut() {
                version.adopt_credentials(&credentials);
            }
        }
    }

    /// Records the services that a version's job is about to create, so that they are deleted with the application,
    /// whatever happens to the job.
    pub(crate) fn remember_services(&mut self, target: VersionTarget) {
        let version = self.version(target.application, target.version);
        let services = version.map_or_else(Vec::new, |version| version.spec.services.clone());
        let Some(application) = self.application(target.application) else {
            return;
        };
        for service in services {
            let is_same = |known: &ServiceSpec| known.name == service.name && known.plugin == service.plugin;
            application.services.retain(|known| !is_same(known));
            application.services.push(service);
        }
        self.inherit_final_backups(target.application);
    }
}

impl Version {
    /// Copies the credentials of servers that another version also uses.
    fn adopt_credentials(&mut self, newer: &ServiceCredentials) {
        let provisioned = self.spec.services.iter();
        let provisioned = provisioned.filter(|service| serverless().all(|free| free != service.plugin.as_str()));
        for service in provisioned {
            let name = service.name.as_str();
            let known = self.credentials.as_mut().and_then(|known| known.get_mut(name));
            let provider = Some(service.plugin.as_str());
            let newer =
                newer.get(name).filter(|newer| newer.reveal().get("provider").and_then(Value::as_str) == provider);
            if let Some((known, newer)) = known.zip(newer) {
                known.clone_from(newer);
            }
        }
    }

    /// Adds the variables of its services to those of its manifest, and then the settings, which override both.
    /// Returns the names of the sealed ones.
    pub(crate) fn add_variables(
        &self,
        env: &mut BTreeMap<String, String>,
        instance_type: Option<&InstanceTypeName>,
    ) -> BTreeSet<String> {
        add_variables(env, &self.spec.services, &self.service_credentials());
        let mut settings = self.settings.clone();
        for (name, sealed) in &self.workspace_secrets {
            settings.all.entry(name.clone()).or_insert_with(|| crate::records::settings::Value::Secret(sealed.clone()));
        }
        add_to(env, &settings, instance_type)
    }

    /// The content of `PM_SERVICES`. With the first protocol version, no services were created, so their parameters in
    /// the manifest are used.
    pub(crate) fn service_credentials(&self) -> ServiceCredentials {
        let provisioned = self.credentials.clone();
        provisioned.unwrap_or_else(|| service_credentials(&self.spec.services))
    }
}

/// Refuses a service that an application does not have.
pub(crate) fn check_service(application: &Application, service: &ServiceName) -> Result<(), Rejection> {
    if application.services.iter().any(|spec| spec.name == *service) {
        return Ok(());
    }
    let known: Vec<&str> = application.services.iter().map(|spec| spec.name.as_str()).collect();
    let available = join_or(&known, ", ", "none");
    let reason = format!("`{}` has no service `{service}`; it has {available}", application.name);
    Err(RejectionCode::Invalid.with(reason))
}
