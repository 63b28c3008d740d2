//! Work on services that no job waits for: revoking old passwords and deleting data.

use common::application::ServiceSpec;
use common::id::{ApplicationId, ServiceName, VersionNumber};
use serde::{Deserialize, Serialize};

use crate::applications::checks::check_idle;
use crate::applications::files::delete_directory;
use crate::data::backups::final_backups::keep_final_backups;
use crate::data::standbys::files::want_file_standby;
use crate::instances::desired::has_no_process;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::service_kinds::check_service;
use crate::lookups::services;
use crate::records::applications::{Application, Version, VersionGoal};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::services::Rotation;
use crate::releases::change::settings_of_application;
use crate::services::directory_of;
use crate::state::State;
use crate::transition::Transition;

/// The kinds of cleanups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CleanupKind {
    /// Revoke all passwords with a lower number than this.
    Retire(u32),
    /// Remove the service with its data.
    Remove,
    /// Delete the replaced data that this order put next to the live data.
    Discard(u64),
}

/// Deletes the data of a service that is not in use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteService {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
}

/// Records that a cleanup is done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordCleanup {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The completed work.
    pub task: CleanupKind,
}

impl DeleteService {
    /// Checks that the service may be deleted, and returns its application.
    ///
    /// # Errors
    /// If there is no such service, or it is in use.
    pub fn check<'a>(&self, state: &'a State) -> Result<&'a Application, Rejection> {
        let application = state.find_application(self.application)?;
        check_idle(application)?;

        let is_target = |service: &ServiceSpec| service.name == self.service;
        if !application.attached.iter().any(is_target) {
            check_service(application, &self.service)?;
        }
        services::check_unborrowed(state, application, Some(&self.service))?;

        let warm = application.warm.map(|warm| warm.version);
        let is_in_use = |version: &&Version| {
            let has_service = version.spec.services.iter().any(|service| service.name == self.service);
            let is_current_or_warm = [application.current, warm].contains(&Some(version.number));
            let has_process = || state.instances_of(version).any(|instance| !has_no_process(instance.seen.state));
            has_service && (is_current_or_warm || has_process())
        };
        let is_current = |version: &&Version| application.current == Some(version.number);

        if let Some(version) = application.versions.values().filter(is_in_use).max_by_key(is_current) {
            let number = version.number;
            let argument = state.application_argument(application.id);
            let advice = if is_current(&version) {
                "deploy a release without it first, or use `pm service detach`".to_owned()
            } else if version.goal == VersionGoal::Running {
                format!("it runs for a while longer, or until `pm release stop {argument} {number}`")
            } else {
                "try again when it has finished its last requests and tasks".to_owned()
            };

            let name = &application.name;
            let service = &self.service;
            let reason = format!("release {number} of `{name}` uses `{service}`: {advice}");
            return Err(RejectionCode::Busy.with(reason));
        }

        Ok(application)
    }
}

impl LogCommand for DeleteService {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("deleted the service `{}` and its data", self.service);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = self.check(change.state)?;
        let has_directory =
            application.services.iter().any(|service| service.name == self.service && service.is_directory());
        keep_final_backups(change, self.application, |name| *name == self.service);

        if let Some(application) = change.application(self.application) {
            let (removed, remaining): (Vec<ServiceSpec>, Vec<ServiceSpec>) =
                std::mem::take(&mut application.services).into_iter().partition(|service| service.name == self.service);
            application.services = remaining;
            application.attached.retain(|service| service.name != self.service);
            application.services_being_removed.extend(removed);
            application.backups.remove(&self.service);
            application.remove_from_points(&self.service, |_| true);

            for version in application.versions.values_mut() {
                if version.spec.services.iter().any(|service| service.name == self.service) {
                    // A rollback to this version creates a new service.
                    version.credentials = None;
                }
            }

            // The application only existed for its first deployment.
            let has_settings = !settings_of_application(application).is_empty();
            if application.is_blank() && !has_settings && application.repository.is_none() {
                change.remove_application_record(self.application);
            }
        }

        if has_directory {
            // No server has to do anything, and a new service with this name gets another directory.
            forget_service(change, self.application, &self.service);
        }
        Ok(Outcome::Done)
    }
}

impl LogCommand for RecordCleanup {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.find_application(self.application)?;

        match self.task {
            CleanupKind::Remove => forget_service(change, self.application, &self.service),
            CleanupKind::Discard(order) => {
                if let Some(application) = change.application(self.application)
                    && let Some(backups) = application.backups.get_mut(&self.service)
                {
                    backups.discarded.remove(&order);
                }
            }
            CleanupKind::Retire(number) => {
                if let Some(application) = change.application(self.application)
                    && let Some(rotation) = application.rotations.get_mut(&self.service)
                {
                    rotation.retired = number;
                }
            }
        }

        Ok(Outcome::Done)
    }
}

/// Drops a removed service. Its node deletes the directory when it learns of this.
fn forget_service(change: &mut Transition<'_>, id: ApplicationId, service: &ServiceName) {
    let Some(application) = change.application(id) else {
        return;
    };

    let has_directory =
        application.services_being_removed.iter().any(|removed| removed.name == *service && removed.is_directory());
    let directory = has_directory.then(|| directory_of(application, service));
    application.services_being_removed.retain(|removed| removed.name != *service);
    application.exempt_services.remove(service);
    application.lost.remove(service);
    application.read_only_passwords.remove(service);

    // Old passwords must not work for the next service with this name.
    let rotation = application.rotations.entry(service.clone()).or_default();
    let number = rotation.number.saturating_add(1);
    *rotation = Rotation { number, since: VersionNumber(0), retired: number };

    let has_directories = application.directory_names().next().is_some();
    if let Some((node, directory)) = application.data_node.zip(directory) {
        delete_directory(change, node, id, directory);
    }
    if !has_directories {
        want_file_standby(change, id, false);
    }
}
