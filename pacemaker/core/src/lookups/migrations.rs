//! Keeps deployments of other code and restores apart, because a restore's swap would discard their migrations.
//!
//! The job that touches the data first has it. A deployment builds during a restore, and then waits. A restore is
//! refused from the deployment's release commands or first instances until its release is current. Settings, restarts
//! and rollbacks bring no new migrations, and must work in an emergency, so they never wait.

use common::id::{ApplicationId, ServiceName};
use common::job::{JobKind, StepName};

use crate::lookups::{copies, losses};
use crate::records::applications::{Application, Version};
use crate::records::backups::orders::BackupOrder;
use crate::records::jobs::JobRecord;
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
fn origin_of(application: &Application, name: &ServiceName) -> ServiceReference {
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
