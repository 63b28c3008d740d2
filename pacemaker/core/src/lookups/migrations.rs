//! Keeps deployments of other code and restores apart, because a restore's swap would discard their migrations.
//!
//! The job that touches the data first has it. A deployment builds during a restore, and then waits. A restore is
//! refused from the deployment's release commands or first instances until its release is current. Settings, restarts
//! and rollbacks bring no new migrations, and must work in an emergency, so they never wait.
//!
//! The release commands of other code also wait for a backup, which `data::backups::releases` orders.

use common::id::{ApplicationId, ServiceName};
use common::job::{JobKind, JobState, StepName};
use common::protocol::Feature;

use crate::lookups::{copies, losses, previews};
use crate::records::applications::{Application, Version};
use crate::records::backups::orders::BackupOrder;
use crate::records::jobs::{JobRecord, ReleaseBackup};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::procedures::Work;
use crate::records::services::{BorrowedService, ServiceReference};
use crate::replay::ReplayRule;
use crate::state::State;

/// The steps in which a release first reaches the data. Some code migrates when its instances start.
const MIGRATING_STEPS: [StepName; 2] = [StepName::Release, StepName::Place];

/// The service whose restore an application's deployment is waiting for.
pub fn awaited_restore<'a>(state: &'a State, application: &'a Application) -> Option<&'a ServiceName> {
    let (record, version) = deployment_of_other_code(state, application)?;
    if has_reached_data(record) || !MIGRATING_STEPS.contains(&record.step()?) {
        return None;
    }

    let mut services = version.spec.services.iter().map(|service| &service.name);
    services.find(|name| is_being_restored(state, &origin_of(application, name)))
}

/// True while an application's job must not run its release commands, because the data may need a backup first.
pub fn awaits_backup(state: &State, application: &Application) -> bool {
    let progress = state.running_job(application).and_then(|record| record.backup.as_ref());
    !matches!(progress, Some(ReleaseBackup::Ended { .. })) && needs_backup(state, application)
}

/// True if an application's job is about to run release commands that may damage data.
pub(crate) fn needs_backup(state: &State, application: &Application) -> bool {
    let Some(record) = state.running_job(application) else { return false };
    let Some(current) = application.current_version() else { return false };
    let Some(next) = application.versions.get(&record.job.version_number) else { return false };

    let has_begun = record.job.steps.iter().any(|step| step.name == StepName::Release && step.started.is_some());
    let is_about_to_migrate = record.step() == Some(StepName::Release) && !has_begun && !next.is_released;
    if !is_about_to_migrate || !state.supports(Feature::ReleaseBackups) {
        return false;
    }

    // A safe update makes its own backup, and data that the job has just restored still has its source.
    let has_restored =
        record.job.steps.iter().any(|step| step.name == StepName::Restore && step.state == JobState::Succeeded);
    let has_backup = application.update.is_some() || has_restored;
    let is_copy = application.copy_of.is_some() || previews::original_of(state, application).is_some();
    let has_data = !next.spec.services.is_empty() && !is_copy;

    has_data && !has_backup && has_other_migrations(current, next) && awaited_restore(state, application).is_none()
}

/// False if only settings differ, so that the release commands of `next` have already run on this data.
fn has_other_migrations(current: &Version, next: &Version) -> bool {
    let has_same_build = current.package == next.package
        && current.spec.image_sources() == next.spec.image_sources()
        && current.spec.release == next.spec.release;
    current.original() != next.original() && !has_same_build
}

/// Refuses to restore a service while a deployment may be migrating it, also that of an application that borrows it.
///
/// # Errors
/// Names the job of that deployment.
pub fn check_not_migrating(state: &State, owner: &Application, service: &ServiceName) -> Result<(), Rejection> {
    // A deployment cannot continue without the lost data.
    if losses::check_not_lost(state, owner, service).is_err() {
        return Ok(());
    }

    let restored = ServiceReference { application: owner.id, service: service.clone() };
    let borrowers = state.borrowers.iter().filter_map(|id| state.applications.get(id));
    for application in borrowers.chain([owner]) {
        if let Some((record, version)) = deployment_of_other_code(state, application)
            && has_reached_data(record)
            && version.spec.services.iter().any(|used| origin_of(application, &used.name) == restored)
        {
            let job = record.job.id;
            return Err(RejectionCode::Busy.with(format!(
                "job {job} is deploying code that may migrate `{service}`: try again when it has finished, or end it \
                 with `pm job abort {job}`"
            )));
        }
    }

    Ok(())
}

/// The application's job and its release, if that has other code than the current release, and was never current.
fn deployment_of_other_code<'a>(
    state: &'a State,
    application: &'a Application,
) -> Option<(&'a JobRecord, &'a Version)> {
    if !state.follows(ReplayRule::ExclusiveRestores) || application.serves.is_some() {
        return None;
    }

    let record = state.running_job(application)?;
    let next = application.versions.get(&record.job.version_number)?;
    let is_deployment = matches!(record.job.kind, JobKind::Deploy | JobKind::Promote);
    let has_other_code = application.current_version().is_none_or(|current| current.original() != next.original());

    (is_deployment && has_other_code && next.is_untried).then_some((record, next))
}

fn has_reached_data(record: &JobRecord) -> bool {
    record.job.steps.iter().any(|step| MIGRATING_STEPS.contains(&step.name) && step.started.is_some())
}

/// The service that has the data which an application may change under this name.
pub(crate) fn origin_of(application: &Application, name: &ServiceName) -> ServiceReference {
    let own = || ServiceReference { application: application.id, service: name.clone() };
    application.borrowed.get(name).filter(|borrowed| !borrowed.is_read_only).map_or_else(own, BorrowedService::origin)
}

/// True while a restore is loading data for a service, or is still making the backup that it will load.
/// The swap of an import counts too.
fn is_being_restored(state: &State, target: &ServiceReference) -> bool {
    let is_preparing = state.procedures.values().any(
        |procedure| matches!(&procedure.work, Work::Restore(work) if work.target == *target && work.copy.is_none()),
    );
    is_preparing || has_replacing_order(state, target.application, &target.service)
}

fn has_replacing_order(state: &State, id: ApplicationId, service: &ServiceName) -> bool {
    let order = copies::backups_of(state, id, service).and_then(|backups| backups.wanted.as_ref());
    order.is_some_and(BackupOrder::replaces_data)
}
