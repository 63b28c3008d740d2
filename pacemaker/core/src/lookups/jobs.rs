//! Lists jobs, and finds the job of a service and the release of a job.

use common::id::{ApplicationId, JobId, ServiceName};
use common::job::{Job, JobKind};

use crate::records::applications::{Application, Version};
use crate::state::State;

/// The running job that works on a service's data.
pub fn job_of_service(state: &State, application: ApplicationId, service: &ServiceName) -> Option<JobId> {
    state
        .data_jobs
        .iter()
        .filter(|(_, job)| job.service == *service)
        .map(|(id, _)| *id)
        .rfind(|id| state.job(*id).is_some_and(|job| job.application == application))
}

/// The application and the version that a job works on.
pub fn release_of(state: &State, job: JobId) -> Option<(&Application, &Version)> {
    let job = state.job(job)?;
    let application = state.applications.get(&job.application)?;
    Some((application, application.versions.get(&job.version_number)?))
}

/// Jobs of one application or of all, newest first, with IDs below `before`.
pub fn jobs(state: &State, application: Option<ApplicationId>, before: Option<JobId>, limit: usize) -> Vec<Job> {
    visible_jobs(state, application, before, |_| true, limit, |_| true)
}

/// Like [`jobs`], but only the listed kinds of jobs, and only those of visible applications. A listed job
/// stands for its parts, which are left out.
pub fn visible_jobs(
    state: &State,
    application: Option<ApplicationId>,
    before: Option<JobId>,
    is_listed: impl Fn(JobKind) -> bool,
    limit: usize,
    is_visible: impl Fn(ApplicationId) -> bool,
) -> Vec<Job> {
    state
        .jobs
        .values()
        .rev()
        .map(|record| &record.job)
        .filter(|job| is_listed(job.kind))
        .filter(|job| job.parent.and_then(|id| state.job(id)).is_none_or(|parent| !is_listed(parent.kind)))
        .filter(|job| before.is_none_or(|before| job.id < before))
        .filter(|job| application.is_none_or(|application| job.application == application))
        .filter(|job| is_visible(job.application))
        .take(limit)
        .cloned()
        .collect()
}
