//! The fetches that may begin, and what the others wait for. Branches and pull requests have separate places.

use common::id::ApplicationId;
use common::protocol::Feature;
use pacemaker_core::State;
use pacemaker_core::lookups::previews::roles::PreviewRole;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::repositories::{BRANCH, PendingFetch};

use super::templates;

/// The branches that are deployed at once. Each fetch ends in a build, and a heart runs two builds by default.
pub const BRANCHES_AT_ONCE: usize = 4;
/// The pull requests that are deployed at once: one builds, while the next one gets its data.
pub const PREVIEWS_AT_ONCE: usize = 2;

/// A fetch that the leader must carry out.
#[derive(Clone, Debug)]
pub struct DueFetch {
    /// The application.
    pub application: ApplicationId,
    /// [`BRANCH`], or the number of a pull request.
    pub pull_request: u64,
    /// The request.
    pub wanted: PendingFetch,
}

/// All pending fetches, oldest first.
fn pending_fetches(state: &State) -> Vec<DueFetch> {
    let mut pending = Vec::new();
    for application in state.applications().values() {
        let wanted = application.repository.iter().flat_map(|repository| &repository.wanted);
        pending.extend(wanted.map(|(pull_request, wanted)| DueFetch {
            application: application.id,
            pull_request: *pull_request,
            wanted: wanted.clone(),
        }));
    }
    pending.sort_by_key(|due| due.wanted.asked);
    pending
}

/// The fetches of deployed branches.
pub fn due_branches(state: &State) -> Vec<DueFetch> {
    pending_fetches(state).into_iter().filter(|due| due.pull_request == BRANCH).collect()
}

/// The closed pull requests, whose previews must be removed.
pub fn due_closings(state: &State) -> Vec<DueFetch> {
    pending_fetches(state).into_iter().filter(|due| due.pull_request != BRANCH && due.wanted.is_closed).collect()
}

/// The open pull requests that only need a place.
pub fn due_previews(state: &State) -> Vec<DueFetch> {
    let is_ready = |due: &DueFetch| {
        let original = state.applications().get(&due.application);
        original.is_some_and(|original| obstacle(state, original, due.pull_request).is_none())
    };
    let open = pending_fetches(state).into_iter().filter(|due| due.pull_request != BRANCH && !due.wanted.is_closed);
    open.filter(is_ready).collect()
}

/// The thing that must end before a pull request can have a place.
fn obstacle(state: &State, original: &Application, number: u64) -> Option<&'static str> {
    if !state.supports(Feature::SafePreviews) {
        return Some("the end of the cluster's upgrade");
    }

    let workspace = PreviewRole::PullRequest(number).workspace(state, original);
    let has_workspace = workspace.is_some_and(|stub| state.workspace_by_stub(&stub).is_some());
    let record = original.preview_records.pull_requests.get(&number);
    if has_workspace && record.is_some_and(|record| !record.status.has_preview()) {
        return Some("the removal of its earlier preview");
    }

    (!has_workspace && templates::is_awaited(state, original)).then_some("the template from which previews are cloned")
}

/// The reason why a pending fetch has not begun; none if it is under way.
pub fn describe_wait(state: &State, original: &Application, number: u64) -> Option<String> {
    let wanted = original.repository.as_ref()?.wanted.get(&number)?;
    let (queue, places, kind) = if number == BRANCH {
        (due_branches(state), BRANCHES_AT_ONCE, "pushes to other applications")
    } else if wanted.is_closed {
        return None;
    } else if let Some(obstacle) = obstacle(state, original, number) {
        return Some(obstacle.to_owned());
    } else {
        (due_previews(state), PREVIEWS_AT_ONCE, "other pull requests")
    };

    let ahead = queue.iter().position(|due| due.application == original.id && due.pull_request == number)?;
    (ahead >= places).then(|| format!("{ahead} {kind}, of which {places} are deployed at once"))
}
