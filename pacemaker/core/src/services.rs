//! Services that the platform provides for applications, such as a database.
//!
//! ```text
//! a job's step `services` ──service_work──► the leader asks providers ──► RecordServices ──► the job goes on
//! ```
//! A deployment creates services, or changes them to match its manifest. Deleting the application removes them with
//! their data, but leaves S3 buckets for a week (`retained`). A service that a later manifest omits stays until then.
//! If the leader dies between the work and its record, the next leader repeats the work. Backups, standbys and moves of
//! their data are in `data`.

pub mod attached;
pub mod cleanup;
pub mod offers;
pub mod outdated;
pub mod read_only;
pub mod renewal;
pub mod retained;
mod shared_directories;

use common::application::{PARAMETERS, ServiceSpec};
use common::assignment::{ServiceCredentials, directory_name};
use common::id::{JobId, ServiceName};
use common::job::{JobFailure, JobKind, StepName};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::data::backups::final_backups::{inherit_final_backups, keep_final_backups};
use crate::data::standbys::postgres;
use crate::jobs::lifecycle::end_and_undo;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, Version, VersionTarget};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Records that providers have done the work that a job waited for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecordServices {
    /// The job.
    pub job: JobId,
    /// The credentials of each service by name, except for removed services.
    pub credentials: ServiceCredentials,
}

impl LogCommand for RecordServices {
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
            keep_final_backups(change, target.application, |_| true);
            retained::record_own_backups(change, target.application);
            retained::retain_buckets(change, target.application);
            if let Some(application) = change.application(target.application) {
                application.services.clear();
            }
        } else {
            let credentials = postgres::follow_standby_keys(change, target, self.credentials.clone());
            if let Some(version) = change.version(target.application, target.version) {
                version.credentials = Some(credentials);
            }
        }

        Ok(Outcome::Done)
    }
}

/// Fails a job that waits for a service which the cluster cannot provide.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailServices {
    /// The job.
    pub job: JobId,
    /// The cause, and what to do about it.
    pub reason: String,
}

impl LogCommand for FailServices {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::FailedServices)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let is_waiting = change
            .state
            .jobs
            .get(&self.job)
            .is_some_and(|record| record.step() == Some(StepName::Services) && record.job.kind != JobKind::Delete);
        if !is_waiting {
            return Err(stale(format!("job {} is not waiting for services", self.job)));
        }

        let failure = JobFailure::new(StepName::Services, "service_unavailable", truncate_message(&self.reason));
        end_and_undo(change, self.job, Some(failure));
        Ok(Outcome::Done)
    }
}

/// The name of a directory on its node. A directory has no password, so its rotation counts how often a directory
/// with this name was deleted.
pub fn directory_of(application: &Application, service: &ServiceName) -> String {
    let rotation = application.rotations.get(service);
    directory_name(service, rotation.map_or(0, |rotation| rotation.number))
}

/// Records the services that a version's job is about to create, so that they are deleted with the application,
/// whatever happens to the job.
pub(crate) fn remember_services(change: &mut Transition<'_>, target: VersionTarget) {
    let version = change.version(target.application, target.version);
    let services = version.map_or_else(Vec::new, |version| version.spec.services.clone());
    let Some(application) = change.application(target.application) else {
        return;
    };

    for service in services {
        let is_same = |recorded: &ServiceSpec| recorded.name == service.name && recorded.plugin == service.plugin;
        application.services.retain(|recorded| !is_same(recorded));
        application.services.push(service);
    }

    inherit_final_backups(change, target.application);
}

/// The content of `PM_SERVICES`. With the first protocol version, no services were created, so their parameters in
/// the manifest are used.
pub fn service_credentials(version: &Version) -> ServiceCredentials {
    version.credentials.clone().unwrap_or_else(|| common::assignment::service_credentials(&version.spec.services))
}

/// A release with credentials. If its services have not been provided yet, because it was only built for a rehearsal,
/// it gets the credentials of the services that it shares with the current release.
pub fn with_current_credentials(application: &Application, version: &Version) -> Version {
    let mut version = version.clone();
    if version.credentials.is_some() {
        return version;
    }
    let Some(current) = application.current_version() else {
        return version;
    };

    let mut credentials = service_credentials(&version);
    let mut issued = service_credentials(current);
    // The credentials of a service with parameters are already in the new manifest.
    for service in version.spec.services.iter().filter(|service| service.plugin.as_str() != PARAMETERS) {
        let is_same = |old: &ServiceSpec| old.name == service.name && old.plugin == service.plugin;
        if current.spec.services.iter().any(is_same) {
            credentials.extend(issued.remove_entry(service.name.as_str()));
        }
    }

    version.credentials = Some(credentials);
    version
}
