//! The jobs through which users list, follow and abort backups, restores and moves.
//!
//! The work itself is an order (`backups`) or a recovery. Its job runs next to the application's deployments, and ends
//! when the work has ended, in whichever way.

use common::id::{ApplicationId, JobId, ServiceName};
use common::job::{JobKind, StepName};

use crate::jobs::lifecycle::add_job;
use crate::jobs::run::start_steps;
use crate::lookups::{copies, data_owners};
use crate::records::applications::VersionTarget;
use crate::records::backups::orders::BackupOrder;
use crate::records::jobs::DataJob;
use crate::records::outcome::Outcome;
use crate::records::services::ServiceReference;
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// An order, with its application and service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueOrder {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The order.
    pub order: BackupOrder,
}

/// The only step of a job on data.
pub(crate) fn only_step(kind: JobKind) -> StepName {
    if kind == JobKind::Backup {
        StepName::BackUp
    } else if kind == JobKind::Move {
        StepName::Move
    } else {
        StepName::Restore
    }
}

/// The running job of an order. Without an order number, the running job of a recovery.
pub fn job_of_order(
    state: &State,
    application: ApplicationId,
    service: &ServiceName,
    order: Option<u64>,
) -> Option<JobId> {
    state
        .data_jobs
        .iter()
        .find(|(_, job)| job.orders.application == application && job.orders.service == *service && job.order == order)
        .map(|(id, _)| *id)
}

/// An order, unless it has ended.
pub fn pending_order<'a>(
    state: &'a State,
    application: ApplicationId,
    service: &ServiceName,
    order: u64,
) -> Option<&'a BackupOrder> {
    copies::backups_of(state, application, service)?.wanted.as_ref().filter(|wanted| wanted.order == order)
}

/// The result of a job's work. None while the work is in progress.
pub(crate) fn result_of(state: &State, job: &DataJob) -> Option<Result<(), String>> {
    let Some(backups) = copies::backups_of(state, job.orders.application, &job.orders.service) else {
        return Some(Err("the service was deleted".to_owned()));
    };

    let failure = match (job.order, &backups.ended) {
        (None, _) if backups.archive.pending_recovery().is_some() => return None,
        (None, _) => backups.archive.recovery.as_ref().and_then(|recovery| recovery.failure.clone()),
        (Some(order), Some(ended)) if ended.order == order => ended.failure.clone(),
        (Some(order), _) if order == backups.orders => return None,
        (Some(_), _) => Some("another operation took its place".to_owned()),
    };
    Some(failure.map_or(Ok(()), Err))
}

/// Begins the job for an order of a service, or for its recovery if there is no order number.
pub(super) fn begin_data_job(
    change: &mut Transition<'_>,
    kind: JobKind,
    id: ApplicationId,
    name: &ServiceName,
    order: Option<u64>,
) {
    if !change.state.follows(ReplayRule::DataJobs) {
        return;
    }

    let subject = || {
        let (application, service) =
            data_owners::owning_service(change.state, change.state.applications.get(&id)?, name)?;
        let version = application.current.or_else(|| application.versions.keys().next_back().copied())?;
        Some((VersionTarget::new(application.id, version), service.clone()))
    };
    let Some((target, service)) = subject() else {
        return;
    };

    // Forget earlier backup jobs, or hourly backups would push the restores out of the history.
    let backups = change.state.jobs.values().map(|record| &record.job).filter(|job| job.kind == JobKind::Backup);
    let finished = backups.filter(|job| job.application == target.application && job.state.is_final());
    for id in Vec::from_iter(finished.map(|job| job.id)) {
        change.forget_job(id);
    }

    if let Outcome::Job { job, .. } = add_job(change, kind, target, &[only_step(kind)]) {
        start_steps(change, job);
        let orders = ServiceReference { application: id, service: name.clone() };
        change.state.data_jobs.insert(job, DataJob { service, orders, order });
    }
}
