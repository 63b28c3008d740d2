//! The jobs through which users list, follow and abort backups, restores and moves.
//!
//! The work itself is an order (`backups`) or a recovery. Its job runs next to the application's deployments, and ends
//! when the work has ended, in whichever way.

use common::api::services::OrderView;
use common::id::{ApplicationId, JobId, NodeId, ServiceName};
use common::job::{JobFailure, JobKind, JobState, StepName};
use common::protocol::Feature;

use super::backups::DueOrder;
use super::backups::results::RecordBackup;
use crate::log_command::LogCommand as _;
use crate::records::applications::VersionTarget;
use crate::records::backups::orders::BackupOrder;
use crate::records::jobs::{DataJob, JobRecord};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::services::ServiceReference;
use crate::state::State;
use crate::transition::Transition;

/// The only step of a job on data.
fn only_step(kind: JobKind) -> StepName {
    if kind == JobKind::Backup {
        StepName::BackUp
    } else if kind == JobKind::Move {
        StepName::Move
    } else {
        StepName::Restore
    }
}

impl State {
    /// The running job of an order. Without an order number, the running job of a recovery.
    pub fn job_of_order(&self, application: ApplicationId, service: &ServiceName, order: Option<u64>) -> Option<JobId> {
        self.data_jobs
            .iter()
            .find(|(_, job)| {
                job.orders.application == application && job.orders.service == *service && job.order == order
            })
            .map(|(id, _)| *id)
    }

    /// The running job that works on a service's data.
    pub(crate) fn job_of_service(&self, application: ApplicationId, service: &ServiceName) -> Option<JobId> {
        self.data_jobs
            .iter()
            .filter(|(_, job)| job.service == *service)
            .map(|(id, _)| *id)
            .rfind(|id| self.job(*id).is_some_and(|job| job.application == application))
    }

    /// An order, unless it has ended.
    pub fn pending_order(&self, application: ApplicationId, service: &ServiceName, order: u64) -> Option<&BackupOrder> {
        self.backups_of(application, service)?.wanted.as_ref().filter(|wanted| wanted.order == order)
    }

    pub(super) fn order_of_job(&self, job: &DataJob) -> Option<DueOrder> {
        let ServiceReference { application, service } = job.orders.clone();
        let order = self.pending_order(application, &service, job.order?)?.clone();
        Some(DueOrder { application, service, order })
    }

    /// The result of a job's work. None while the work is in progress.
    fn result_of(&self, job: &DataJob) -> Option<Result<(), String>> {
        let Some(backups) = self.backups_of(job.orders.application, &job.orders.service) else {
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

    /// True while the application starts on the files of a job, which no other order has followed yet.
    fn awaits_start(&self, id: JobId, job: &DataJob) -> bool {
        let is_backup = self.job(id).is_some_and(|job| job.kind == JobKind::Backup);
        !is_backup
            && self.applications.get(&job.orders.application).is_some_and(|application| {
                self.is_resuming(application)
                    && application.backups.get(&job.orders.service).map(|backups| backups.orders) == job.order
            })
    }
}

impl Transition<'_> {
    /// Begins the job for an order of a service, or for its recovery if there is no order number.
    pub(super) fn begin_data_job(&mut self, kind: JobKind, id: ApplicationId, name: &ServiceName, order: Option<u64>) {
        if !self.state.supports(Feature::DataJobs) {
            return;
        }

        let subject = || {
            let (application, service) = self.state.owning_service(self.state.applications.get(&id)?, name)?;
            let version = application.current.or_else(|| application.versions.keys().next_back().copied())?;
            Some((VersionTarget::new(application.id, version), service.clone()))
        };
        let Some((target, service)) = subject() else {
            return;
        };

        // Forget earlier backup jobs, or hourly backups would push the deployments out of the history.
        self.state.jobs.retain(|_, JobRecord { job, .. }| {
            job.application != target.application || job.kind != JobKind::Backup || !job.state.is_final()
        });

        if let Outcome::Job { job, .. } = self.add_job(kind, target, &[only_step(kind)]) {
            self.start_steps(job);
            let orders = ServiceReference { application: id, service: name.clone() };
            self.state.data_jobs.insert(job, DataJob { service, orders, order });
        }
    }

    /// Ends the jobs whose work has ended.
    pub(crate) fn settle_data_jobs(&mut self) {
        let ended = self.state.data_jobs.iter().filter_map(|(id, job)| {
            let result = self.state.result_of(job)?;
            (result.is_err() || !self.state.awaits_start(*id, job)).then_some((*id, result))
        });

        for (id, result) in ended.collect::<Vec<_>>() {
            let state = if result.is_ok() { JobState::Succeeded } else { JobState::Failed };
            let step = self.state.job(id).map(|job| only_step(job.kind));
            let failure =
                step.zip(result.err()).map(|(step, message)| JobFailure::new(step, "service_failed", message));

            self.state.data_jobs.remove(&id);
            self.end_single_step_job(id, state, failure);
        }
    }

    /// Aborts a job, unless the new data may be in use already.
    pub(crate) fn abort_data_job(&mut self, id: JobId, job: &DataJob) -> Result<Outcome, Rejection> {
        // The data is in place, and only the wait for the application ends.
        if self.state.result_of(job).is_some()
            && let Some(application) = self.application(job.orders.application)
        {
            application.is_resuming = false;
            if let Some(server) = self.image_server(job.orders.application, &job.orders.service) {
                server.is_resuming = false;
            }
            return Ok(Outcome::Done);
        }

        let due = self.state.order_of_job(job);
        let is_too_late = due.as_ref().is_some_and(|due| match due.order.moves() {
            Some(moves) => moves.has_arrived && self.state.has_running_instance(due.application),
            None => due.order.is_switching(),
        });
        if is_too_late {
            let reason = format!(
                "job {id} is already putting the new data in place: `pm why job:{id}` says what it is waiting for"
            );
            return Err(RejectionCode::VersionState.with(reason));
        }

        let reason = format!("job {id} was aborted");
        let ServiceReference { application, service } = &job.orders;
        if let Some(due) = due {
            self.cancel_order(&due, &reason);
        } else if job.order.is_some() {
            self.cancel_switchover(*application, &reason);
        } else if let Some(backups) = self.backups(*application, service)
            && let Some(recovery) = backups.archive.recovery.as_mut()
        {
            recovery.failure = Some(reason);
        }

        self.state.data_jobs.remove(&id);
        self.end_single_step_job(id, JobState::Aborted, None);
        Ok(Outcome::Done)
    }

    /// Ends the work on the data of a node that is being removed, so that a restore elsewhere can begin.
    pub(crate) fn cancel_orders_on(&mut self, node: NodeId) {
        let orders = self.state.data_jobs.values().filter_map(|job| self.state.order_of_job(job)).filter(|due| {
            // If a final backup fails after the loss, the deletion continues.
            !due.order.is_final_backup()
                && self
                    .state
                    .node_of_data(due.application, &due.service)
                    .is_some_and(|(data_node, _)| data_node == node)
        });

        for due in orders.collect::<Vec<_>>() {
            self.cancel_order(&due, &format!("node {node} was removed"));
        }
    }

    /// Ends an order as failed, unless it has ended. What it has loaded is deleted.
    pub(crate) fn cancel_order(&mut self, due: &DueOrder, reason: &str) {
        let result = RecordBackup::of(due, Err(reason.to_owned()));
        let order = &due.order;
        if result.apply(self).is_ok()
            && order.task() == OrderView::Restore
            && !order.is_switching()
            && let Some(backups) = self.backups(due.application, &due.service)
        {
            backups.discarded.insert(order.import().unwrap_or(order.order));
        }
    }
}
