//! Ends the jobs of backups, restores and moves whose work has ended. This runs at the end of every command.

use common::id::JobId;
use common::job::{JobFailure, JobKind, JobState};

use crate::data::jobs::{self, only_step};
use crate::jobs::run::end_single_step_job;
use crate::lookups::service_kinds;
use crate::records::jobs::DataJob;
use crate::state::State;
use crate::transition::Transition;

/// Ends the jobs whose work has ended.
pub(crate) fn settle_data_jobs(change: &mut Transition<'_>) {
    let ended = change.state.data_jobs.iter().filter_map(|(id, job)| {
        let result = jobs::result_of(change.state, job)?;
        (result.is_err() || !awaits_start(change.state, *id, job)).then_some((*id, result))
    });

    for (id, result) in ended.collect::<Vec<_>>() {
        let state = if result.is_ok() { JobState::Succeeded } else { JobState::Failed };
        let step = change.state.job(id).map(|job| only_step(job.kind));
        let failure = step.zip(result.err()).map(|(step, message)| JobFailure::new(step, "service_failed", message));

        change.state.data_jobs.remove(&id);
        end_single_step_job(change, id, state, failure);
    }
}

/// True while the application starts on the files of a job, which no other order has followed yet.
fn awaits_start(state: &State, id: JobId, job: &DataJob) -> bool {
    let is_backup = state.job(id).is_some_and(|job| job.kind == JobKind::Backup);
    !is_backup
        && state.applications.get(&job.orders.application).is_some_and(|application| {
            service_kinds::is_resuming(state, application)
                && application.backups.get(&job.orders.service).map(|backups| backups.orders) == job.order
        })
}
