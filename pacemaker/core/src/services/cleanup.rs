//! Work on services that no job waits for: revoking old passwords and deleting data.

use std::collections::BTreeSet;

use common::application::ServiceSpec;
use common::id::{ApplicationId, ApplicationName, Generation, NodeId, ServiceName, VersionNumber};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use super::check_service;
use crate::applications::check_idle;
use crate::instances::has_no_process;
use crate::limits::DELETED_APPLICATIONS_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::services::Rotation;
use crate::state::State;
use crate::transition::Transition;

/// A cleanup that providers must do.
#[derive(Clone, Debug, PartialEq)]
pub struct ServiceCleanup {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The name of the application.
    pub name: ApplicationName,
    /// The service.
    pub service: ServiceSpec,
    /// The work to do.
    pub task: CleanupKind,
}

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
        state.check_unborrowed(application, Some(&self.service))?;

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
            } else {
                format!("it runs for a while longer, or until `pm release stop {argument} {number}`")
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
    const NEEDS: Option<Feature> = Some(Feature::Services);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("deleted the service `{}` and its data", self.service);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = self.check(change.state)?;
        let has_directory =
            application.services.iter().any(|service| service.name == self.service && service.is_directory());
        change.keep_final_backups(self.application, |name| *name == self.service);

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
            let has_settings = !application.settings().is_empty();
            if application.is_blank() && !has_settings && application.repository.is_none() {
                change.remove_application_record(self.application);
            }
        }

        if has_directory {
            // No server has to do anything, and a new service with this name gets another directory.
            change.forget_service(self.application, &self.service);
        }
        Ok(Outcome::Done)
    }
}

impl LogCommand for RecordCleanup {
    fn needs(&self) -> Option<Feature> {
        Some(match self.task {
            CleanupKind::Discard(_) => Feature::ReplacedData,
            CleanupKind::Retire(_) | CleanupKind::Remove => Feature::Services,
        })
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.find_application(self.application)?;

        match self.task {
            CleanupKind::Remove => change.forget_service(self.application, &self.service),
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

impl Transition<'_> {
    /// Drops a removed service. Its node deletes the directory when it learns of this.
    fn forget_service(&mut self, id: ApplicationId, service: &ServiceName) {
        let Some(application) = self.application(id) else {
            return;
        };

        let has_directory =
            application.services_being_removed.iter().any(|removed| removed.name == *service && removed.is_directory());
        let directory = has_directory.then(|| application.directory(service));
        application.services_being_removed.retain(|removed| removed.name != *service);
        application.exempt_services.remove(service);
        application.lost.remove(service);

        // Old passwords must not work for the next service with this name.
        let rotation = application.rotations.entry(service.clone()).or_default();
        let number = rotation.number.saturating_add(1);
        *rotation = Rotation { number, since: VersionNumber(0), retired: number };

        let has_directories = application.directory_names().next().is_some();
        if let Some((node, directory)) = application.data_node.zip(directory) {
            self.delete_directory(node, id, directory);
        }
        if !has_directories {
            self.want_file_standby(id, false);
        }
    }

    /// Tells a node to delete a directory of an application.
    pub(crate) fn delete_directory(&mut self, node: NodeId, id: ApplicationId, directory: String) {
        let index = self.index();
        if let Some(node) = self.node(node) {
            node.deleted_directories.push((id, directory));
            let surplus = node.deleted_directories.len().saturating_sub(DELETED_APPLICATIONS_MAX);
            node.deleted_directories.drain(..surplus);
            node.assignment_generation = index;
        }
    }
}

impl State {
    /// The cleanups for applications that have changed since `since`, and for the applications that they borrow from.
    pub fn cleanups(&self, since: Generation) -> Vec<ServiceCleanup> {
        let next = Generation(since.0.saturating_add(1));
        let changed: Vec<&Application> = self
            .changed_applications
            .range((next, ApplicationId(0))..)
            .filter_map(|(_, id)| self.applications.get(id))
            .collect();
        let lenders =
            changed.iter().flat_map(|application| application.borrowed.values()).map(|origin| origin.application);
        let affected: BTreeSet<ApplicationId> =
            changed.iter().map(|application| application.id).chain(lenders).collect();

        affected
            .iter()
            .filter_map(|id| self.applications.get(id))
            .flat_map(|application| self.cleanups_of(application))
            .collect()
    }

    /// True while a cleanup is still needed.
    pub fn wants_cleanup(&self, cleanup: &ServiceCleanup) -> bool {
        let application = self.applications.get(&cleanup.application);
        let is_target =
            |wanted: &ServiceCleanup| wanted.service.name == cleanup.service.name && wanted.task == cleanup.task;
        application.is_some_and(|application| self.cleanups_of(application).iter().any(is_target))
    }

    fn cleanups_of(&self, application: &Application) -> Vec<ServiceCleanup> {
        let cleanup = |service: &ServiceSpec, task: CleanupKind| ServiceCleanup {
            application: application.id,
            name: application.name.clone(),
            service: service.clone(),
            task,
        };

        let mut cleanups: Vec<ServiceCleanup> =
            application.services_being_removed.iter().map(|service| cleanup(service, CleanupKind::Remove)).collect();
        for (name, rotation) in &application.rotations {
            if let Some(service) = application.services.iter().find(|service| service.name == *name)
                && self.can_revoke(application, *rotation)
            {
                cleanups.push(cleanup(service, CleanupKind::Retire(rotation.number)));
            }
        }

        cleanups
    }

    /// True if no process can still have an earlier password.
    fn can_revoke(&self, application: &Application, rotation: Rotation) -> bool {
        let is_rolled_out = application.job.is_none()
            && rotation.retired < rotation.number
            && application.current >= Some(rotation.since);
        let mut earlier_instances =
            application.versions.range(..rotation.since).flat_map(|(_, version)| self.instances_of(version));

        is_rolled_out
            && earlier_instances.all(|instance| has_no_process(instance.seen.state))
            && self.borrowers(application.id).all(|(borrower, _)| {
                borrower.job.is_none() && borrower.warm.is_none() && !self.is_outdated(borrower.id)
            })
    }
}
