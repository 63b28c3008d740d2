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
    /// Revoke all passwords before this one.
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
        let is_target = |one: &ServiceSpec| one.name == self.service;
        if !application.attached.iter().any(is_target) {
            check_service(application, &self.service)?;
        }
        state.check_unborrowed(application, Some(&self.service))?;
        let warm = application.warm.map(|warm| warm.version);
        let is_in_use = |version: &&Version| {
            let mut services = version.spec.services.iter();
            let mut instances = state.instances_of(version);
            let is_known = [application.current, warm].contains(&Some(version.number));
            services.any(|one| one.name == self.service)
                && (is_known || instances.any(|one| !has_no_process(one.seen.state)))
        };
        let is_current = |version: &&Version| application.current == Some(version.number);
        if let Some(version) = application.versions.values().filter(is_in_use).max_by_key(is_current) {
            let (number, typed) = (version.number, state.typed(application.id));
            let advice = if is_current(&version) {
                "deploy a release without it first, or use `pm service detach`".to_owned()
            } else {
                format!("it runs for a while longer, or until `pm release stop {typed} {number}`")
            };
            let (name, service) = (&application.name, &self.service);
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
        let mut services = application.services.iter();
        let has_directory = services.any(|one| one.name == self.service && one.is_directory());
        change.keep_final_backups(self.application, |name| *name == self.service);
        if let Some(application) = change.application(self.application) {
            let (removed, remaining) =
                std::mem::take(&mut application.services).into_iter().partition(|one| one.name == self.service);
            application.services = remaining;
            application.attached.retain(|one| one.name != self.service);
            application.going.extend::<Vec<ServiceSpec>>(removed);
            application.backups.remove(&self.service);
            application.remove_from_points(&self.service, |_| true);
            for version in application.versions.values_mut() {
                let mut services = version.spec.services.iter();
                if services.any(|one| one.name == self.service) {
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
                let application = change.application(self.application);
                let backups = application.and_then(|one| one.backups.get_mut(&self.service));
                if let Some(backups) = backups {
                    backups.discarded.remove(&order);
                }
            }
            CleanupKind::Retire(number) => {
                let application = change.application(self.application);
                let rotation = application.and_then(|one| one.rotations.get_mut(&self.service));
                if let Some(rotation) = rotation {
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
        let mut removing = application.going.iter();
        let has_directory = removing.any(|one| one.name == *service && one.is_directory());
        let directory = has_directory.then(|| application.directory(service));
        application.going.retain(|one| one.name != *service);
        application.staying.remove(service);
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
            let count = node.deleted_directories.len();
            let surplus = count.saturating_sub(DELETED_APPLICATIONS_MAX);
            node.deleted_directories.drain(..surplus);
            node.assignment_generation = index;
        }
    }
}

impl State {
    /// The cleanups for applications that have changed since `since`, and for those whose services they use.
    pub fn cleanups(&self, since: Generation) -> Vec<ServiceCleanup> {
        let next = Generation(since.0.saturating_add(1));
        let changed = self.changed_applications.range((next, ApplicationId(0))..);
        let changed: Vec<&Application> = changed.filter_map(|(_, id)| self.applications.get(id)).collect();
        let borrowed = changed.iter().flat_map(|one| one.borrowed.values());
        let origins = borrowed.map(|origin| origin.application);
        let all: BTreeSet<ApplicationId> = changed.iter().map(|one| one.id).chain(origins).collect();
        let all = all.iter().filter_map(|id| self.applications.get(id));
        all.flat_map(|one| self.cleanups_of(one)).collect()
    }

    /// True while a cleanup is still needed.
    pub fn wants_cleanup(&self, cleanup: &ServiceCleanup) -> bool {
        let application = self.applications.get(&cleanup.application);
        let is_target = |one: &ServiceCleanup| one.service.name == cleanup.service.name && one.task == cleanup.task;
        application.is_some_and(|application| self.cleanups_of(application).iter().any(is_target))
    }

    fn cleanups_of(&self, application: &Application) -> Vec<ServiceCleanup> {
        let cleanup = |service: &ServiceSpec, task: CleanupKind| ServiceCleanup {
            application: application.id,
            name: application.name.clone(),
            service: service.clone(),
            task,
        };
        let removing = application.going.iter();
        let mut cleanups: Vec<ServiceCleanup> = removing.map(|service| cleanup(service, CleanupKind::Remove)).collect();
        for (name, rotation) in &application.rotations {
            let service = application.services.iter().find(|one| one.name == *name);
            if let Some(service) = service.filter(|_| self.can_revoke(application, *rotation)) {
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
        let earlier = application.versions.range(..rotation.since);
        let mut earlier = earlier.flat_map(|(_, version)| self.instances_of(version));
        is_rolled_out
            && earlier.all(|instance| has_no_process(instance.seen.state))
            && self
                .borrowers(application.id)
                .all(|(other, _)| other.job.is_none() && other.warm.is_none() && !self.is_outdated(other.id))
    }
}
