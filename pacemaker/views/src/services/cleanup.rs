//! Finds the work on services that no job waits for: revoking old passwords and deleting data.

use std::collections::BTreeSet;

use common::application::ServiceSpec;
use common::id::{ApplicationId, ApplicationName, Generation};
use pacemaker_core::State;
use pacemaker_core::crons::assigned::commands_of;
use pacemaker_core::instances::desired::has_no_process;
use pacemaker_core::lookups::services;
use pacemaker_core::records::applications::{Application, VersionGoal};
use pacemaker_core::records::services::Rotation;
use pacemaker_core::services::cleanup::CleanupKind;

use crate::services::renewal;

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

/// The cleanups for applications that have changed since `since`, and for the applications that they borrow from.
pub fn cleanups(state: &State, since: Generation) -> Vec<ServiceCleanup> {
    let next = Generation(since.0.saturating_add(1));
    let changed: Vec<&Application> = state
        .changed_applications()
        .range((next, ApplicationId(0))..)
        .filter_map(|(_, id)| state.applications().get(id))
        .collect();
    let lenders = changed.iter().flat_map(|application| application.borrowed.values()).map(|origin| origin.application);
    let affected: BTreeSet<ApplicationId> = changed.iter().map(|application| application.id).chain(lenders).collect();

    affected
        .iter()
        .filter_map(|id| state.applications().get(id))
        .flat_map(|application| cleanups_of(state, application))
        .collect()
}

/// True while a cleanup is still needed.
pub fn wants_cleanup(state: &State, cleanup: &ServiceCleanup) -> bool {
    let application = state.applications().get(&cleanup.application);
    let is_target =
        |wanted: &ServiceCleanup| wanted.service.name == cleanup.service.name && wanted.task == cleanup.task;
    application.is_some_and(|application| cleanups_of(state, application).iter().any(is_target))
}

fn cleanups_of(state: &State, application: &Application) -> Vec<ServiceCleanup> {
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
            && can_revoke(state, application, *rotation)
        {
            cleanups.push(cleanup(service, CleanupKind::Retire(rotation.number)));
        }
    }

    cleanups
}

/// True if no process can still have an earlier password.
fn can_revoke(state: &State, application: &Application, rotation: Rotation) -> bool {
    let is_rolled_out =
        application.job.is_none() && rotation.retired < rotation.number && application.current >= Some(rotation.since);
    let mut earlier_instances =
        application.versions.range(..rotation.since).flat_map(|(_, version)| state.instances_of(version));

    is_rolled_out
        && earlier_instances.all(|instance| has_no_process(instance.seen.state))
        && commands_of(state, application).all(|run| run.version >= rotation.since)
        && services::borrowers(state, application.id).all(|(borrower, _)| {
            borrower.job.is_none()
                && borrower.warm.is_none()
                && !renewal::is_outdated(state, borrower.id)
                && !has_stopping_release(state, borrower)
                && commands_of(state, borrower).all(|run| borrower.current == Some(run.version))
        })
}

/// True while a stopped release still has a process, such as a worker that finishes its task.
fn has_stopping_release(state: &State, application: &Application) -> bool {
    application
        .versions
        .values()
        .filter(|version| version.goal != VersionGoal::Running)
        .flat_map(|version| state.instances_of(version))
        .any(|instance| !has_no_process(instance.seen.state))
}
