//! Services that the platform provides for applications, such as a database.
//!
//! ```text
//! a job's step `services` ──service_work──► the leader asks providers ──► RecordServices ──► the job goes on
//! ```
//! A deployment creates services, or changes them to match its manifest. Deleting the application removes them with
//! their data. A service that a later manifest omits stays until then. If the leader dies between the work and its
//! record, the next leader repeats the work. Backups, standbys and moves of their data are in `data`.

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
use crate::releases::apply_settings;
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

/// Records that providers have done the work that a job waited for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecordServices {
    /// The job.
    pub job: JobId,
    /// The credentials of each service by name, except for removed services.
    pub credentials: ServiceCredentials,
}

impl LogCommand for RecordServices {
    const NEEDS: Option<Feature> = Some(Feature::Services);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Some(record) = change.state.jobs.get(&self.job).filter(|record| record.step() == Some(StepName::Services))
        else {
            return Err(stale(format!("job {} is not waiting for services", self.job)));
        };
        let kind = record.job.kind;
        let target = record.target();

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
        self.jobs.get(&job).is_some_and(|record| record.step() == Some(StepName::Services))
    }

    /// The work of providers for the applications that have changed since `since`.
    pub fn service_work(&self, since: Generation) -> Vec<ServiceWork> {
        let next = Generation(since.0.saturating_add(1));
        self.changed_applications
            .range((next, ApplicationId(0))..)
            .filter_map(|(_, id)| self.applications.get(id))
            .filter_map(|application| self.work_for(application))
            .collect()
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
            rotations: application.passwords(),
            goal,
        })
    }
}

impl Application {
    /// The number of the valid password of each service.
    pub fn passwords(&self) -> BTreeMap<ServiceName, u32> {
        self.rotations.iter().map(|(name, rotation)| (name.clone(), rotation.number)).collect()
    }

    /// The names of a version's directories on their node.
    pub(crate) fn directories_of(&self, version: &Version) -> Vec<String> {
        version.directories().map(|service| self.directory(&service.name)).collect()
    }

    /// The name of a directory on its node. A directory has no password, so its rotation counts how often a directory
    /// with this name was deleted.
    pub(crate) fn directory(&self, service: &ServiceName) -> String {
        let rotation = self.rotations.get(service);
        directory_name(service, rotation.map_or(0, |rotation| rotation.number))
    }
}

impl Transition<'_> {
    /// Copies the addresses and credentials of servers from the current version to all others, so that a rollback
    /// finds the servers where they are now.
    pub(crate) fn share_credentials(&mut self, id: ApplicationId) {
        let credentials = self
            .state
            .applications
            .get(&id)
            .and_then(Application::current_version)
            .filter(|version| !version.spec.services.is_empty())
            .and_then(|version| version.credentials.clone());
        let Some(credentials) = credentials else {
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
            let is_same = |recorded: &ServiceSpec| recorded.name == service.name && recorded.plugin == service.plugin;
            application.services.retain(|recorded| !is_same(recorded));
            application.services.push(service);
        }

        self.inherit_final_backups(target.application);
    }
}

impl Version {
    /// Copies the credentials of servers that another version also uses.
    fn adopt_credentials(&mut self, newer: &ServiceCredentials) {
        let services_with_servers =
            self.spec.services.iter().filter(|service| serverless().all(|plugin| plugin != service.plugin.as_str()));

        for service in services_with_servers {
            let name = service.name.as_str();
            if let Some(old) = self.credentials.as_mut().and_then(|credentials| credentials.get_mut(name))
                && let Some(new) = newer.get(name)
                && new.reveal().get("provider").and_then(Value::as_str) == Some(service.plugin.as_str())
            {
                old.clone_from(new);
            }
        }
    }

    /// Adds the variables of the version's services to the variables of its manifest, and then the settings, which
    /// override both. Returns the names of the sealed values.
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
        apply_settings(env, &settings, instance_type)
    }

    /// The content of `PM_SERVICES`. With the first protocol version, no services were created, so their parameters in
    /// the manifest are used.
    pub(crate) fn service_credentials(&self) -> ServiceCredentials {
        self.credentials.clone().unwrap_or_else(|| service_credentials(&self.spec.services))
    }
}

/// Refuses a service that an application does not have.
pub(crate) fn check_service(application: &Application, service: &ServiceName) -> Result<(), Rejection> {
    if application.services.iter().any(|spec| spec.name == *service) {
        return Ok(());
    }

    let names: Vec<&str> = application.services.iter().map(|spec| spec.name.as_str()).collect();
    let available = join_or(&names, ", ", "none");
    let reason = format!("`{}` has no service `{service}`; it has {available}", application.name);
    Err(RejectionCode::Invalid.with(reason))
}
