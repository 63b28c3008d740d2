//! Holds a deployment back while its data is being restored or backed up. `lookups::migrations` has the rules.

use common::id::{ApplicationId, JobId};

use crate::jobs::story;
use crate::lookups::migrations::{self, awaited_restore};
use crate::state::State;
use crate::transition::Transition;

/// True if an application's job must wait for a restore. The job gets a notice when its wait begins.
pub(super) fn hold_for_restore(change: &mut Transition<'_>, id: ApplicationId, job: JobId) -> bool {
    let state = &*change.state;
    let awaited = state.applications.get(&id).and_then(|application| awaited_restore(state, application));
    let Some(service) = awaited.cloned() else {
        return false;
    };

    if change.state.waiting_deployments.insert(job) {
        let text = format!("`{service}` is being restored, so the new release starts when that has ended");
        story::add_notice(change, job, &text);
    }
    true
}

/// True if an application's job must wait for the backup before its release commands.
pub(super) fn awaits_backup(state: &State, id: ApplicationId) -> bool {
    state.applications.get(&id).is_some_and(|application| migrations::awaits_backup(state, application))
}

/// Forgets the jobs that no longer wait, and returns their applications.
///
/// The end of a restore does not touch the applications that only borrow its service, so the state lists these jobs.
pub(super) fn take_resumable(change: &mut Transition<'_>) -> Vec<ApplicationId> {
    let mut resumable = Vec::new();
    for job in change.state.waiting_deployments.clone() {
        let state = &*change.state;
        let owner = state.job(job).and_then(|job| state.applications.get(&job.application));
        let application = owner.filter(|application| application.job == Some(job));
        if application.is_some_and(|application| awaited_restore(state, application).is_some()) {
            continue;
        }

        resumable.extend(application.map(|application| application.id));
        change.state.waiting_deployments.remove(&job);
    }
    resumable
}
