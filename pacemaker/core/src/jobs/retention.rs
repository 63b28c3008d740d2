//! The limits on the number of finished jobs.

use std::collections::BTreeMap;

use common::id::{ApplicationId, JobId};
use common::job::{Job, JobKind};
use common::protocol::Feature;

use crate::limits::{JOBS_MAX, JOBS_PER_APPLICATION_MAX};
use crate::state::State;
use crate::transition::Transition;

/// Jobs that share a limit, so that frequent jobs do not push out rare ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum JobGroup {
    Commands,
    Data,
    Releases,
    Rehearsals,
}

impl JobGroup {
    pub(crate) fn of(state: &State, job: &Job) -> Self {
        match job.kind {
            _ if !state.supports(Feature::History) => Self::Releases,
            JobKind::Run => Self::Commands,
            JobKind::Rehearse => Self::Rehearsals,
            JobKind::Backup | JobKind::Restore | JobKind::Move => Self::Data,
            JobKind::Deploy
            | JobKind::Promote
            | JobKind::Rollback
            | JobKind::Start
            | JobKind::Stop
            | JobKind::Deregister
            | JobKind::Delete => Self::Releases,
        }
    }
}

/// Drops the oldest finished jobs beyond the limits.
pub(super) fn prune_jobs(change: &mut Transition<'_>, application: ApplicationId) {
    let mut groups: BTreeMap<JobGroup, Vec<JobId>> = BTreeMap::new();
    for job in finished(change.state).filter(|job| job.application == application) {
        groups.entry(JobGroup::of(change.state, job)).or_default().push(job.id);
    }
    for id in groups.into_values().flat_map(|jobs| jobs.into_iter().rev().skip(JOBS_PER_APPLICATION_MAX)) {
        change.forget_job(id);
    }

    let excess = change.state.jobs.len().saturating_sub(JOBS_MAX);
    if excess == 0 {
        return;
    }

    // Commands go first, because a single page of the console can run many.
    let is_command = |job: &&Job| JobGroup::of(change.state, job) == JobGroup::Commands;
    let commands = finished(change.state).filter(is_command);
    let others = finished(change.state).filter(|job| !is_command(job));
    let dropped: Vec<JobId> = commands.chain(others).map(|job| job.id).take(excess).collect();
    for id in dropped {
        change.forget_job(id);
    }
}

/// The finished jobs, oldest first.
fn finished(state: &State) -> impl Iterator<Item = &Job> {
    state.jobs.values().map(|record| &record.job).filter(|job| job.state.is_final())
}
