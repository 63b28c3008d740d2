//! Distinguishes a problem that is over from a problem whose evidence is only missing.

use std::collections::BTreeSet;

use common::id::{ApplicationId, NodeId};
use common::job::JobState;
use common::node::Role;
use pacemaker_core::State;
use pacemaker_core::records::repositories::BRANCH;

use crate::data::lost_writes::is_being_taken_over;
use crate::notifications::alerts::is_deployment;
use crate::notifications::held::last_fetch;
use crate::notifications::losses::TAKEOVER_CAUSE;
use crate::notifications::reminder::OUTDATED_CAUSE;
use crate::repositories::held::held_commit;

/// True if nothing shows that a problem has ended, although there is no alert with its cause. `served` are the
/// applications for which routers have recently counted requests.
pub fn is_undecided(state: &State, cause: &str, served: &BTreeSet<ApplicationId>) -> bool {
    let mut parts = cause.split('/');
    let (Some("application"), Some(id), Some(part)) = (parts.next(), parts.next(), parts.next()) else {
        return cause == OUTDATED_CAUSE;
    };
    let Some(application) = id.parse().ok().and_then(|id| state.applications().get(&id)) else {
        return false;
    };

    let is_silent = |node: &NodeId, role| state.silent_roles(*node).is_some_and(|roles| roles.contains(&role));
    let repository = application.repository.as_ref();
    match part {
        // Jobs are pruned oldest first, so a successful job that is left came after the problem.
        "deployment" | "rollback" => !state
            .job_records()
            .values()
            .map(|record| &record.job)
            .any(|job| job.application == application.id && is_deployment(job) && job.state == JobState::Succeeded),
        // Fetches of pull requests have displaced the last fetch of the branch.
        "repository" => application.repository.is_some() && last_fetch(application).is_none(),
        // In these two cases, a pending fetch or another reason may hide the problem that was announced.
        "repository-watch" => repository.is_some_and(|repository| repository.watch.failing.is_some()),
        "held-commit" => {
            held_commit(state, application.id).is_some()
                || repository.is_some_and(|repository| repository.wanted.contains_key(&BRANCH))
        }
        TAKEOVER_CAUSE => is_being_taken_over(state, application),
        // The next attempt is under way.
        "preview-data" => application.preview_records.attempt.as_ref().is_some_and(|attempt| attempt.failure.is_none()),
        // A dead router counts no errors.
        "requests" => {
            !served.contains(&application.id) && state.node_records().keys().any(|node| is_silent(node, Role::Router))
        }
        "log-drain" => {
            let id = parts.next().and_then(|id| id.parse().ok());
            let drain = state.log_drains(application.id).iter().find(|drain| Some(drain.id) == id);
            drain.is_some_and(|drain| drain.nodes.iter().any(|node| is_silent(node, Role::Heart)))
        }
        _ => false,
    }
}
