//! The fetches that are due, and a connected repository as the API shows it.

use std::collections::BTreeMap;

use common::api::repositories::{FetchView, MAIN_BRANCH, RepositoryView};
use common::id::ApplicationId;
use pacemaker_core::State;
use pacemaker_core::command::WantFetch;
use pacemaker_core::records::repositories::{BRANCH, PendingFetch, Repository};

use crate::repositories::held::held_commit;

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

/// The fetches that the leader must carry out.
pub fn due_fetches(state: &State) -> Vec<DueFetch> {
    let mut due = Vec::new();
    for application in state.applications().values() {
        let Some(repository) = &application.repository else {
            continue;
        };
        due.extend(repository.wanted.iter().map(|(pull_request, wanted)| DueFetch {
            application: application.id,
            pull_request: *pull_request,
            wanted: wanted.clone(),
        }));
    }
    due
}

/// The requests of the pull requests whose last fetch was held back, unless another fetch is pending.
pub fn held_fetches(state: &State) -> Vec<WantFetch> {
    let mut requests = Vec::new();
    for application in state.applications().values() {
        let Some(repository) = application.repository.as_ref().filter(|repository| repository.has_previews) else {
            continue;
        };

        // A later result replaces an earlier one.
        let last_results: BTreeMap<_, _> = repository.fetches.iter().map(|fetch| (fetch.pull_request, fetch)).collect();
        for (pull_request, result) in last_results {
            if let Some(held) = &result.held
                && !repository.wanted.contains_key(&pull_request)
            {
                requests.push(WantFetch {
                    application: application.id,
                    pull_request,
                    branch: held.branch.clone(),
                    is_closed: false,
                    forge: held.forge,
                    has_consent: false,
                });
            }
        }
    }
    requests
}

/// The repository as the API shows it. `hook` is the URL for webhooks.
pub fn describe_repository(
    repository: &Repository,
    state: &State,
    application: ApplicationId,
    hook: String,
) -> RepositoryView {
    let source = |pull_request: u64| match (pull_request, &repository.branch) {
        (BRANCH, Some(branch)) => branch.clone(),
        (BRANCH, None) => MAIN_BRANCH.to_owned(),
        (number, _) => format!("#{number}"),
    };
    let fetches = repository.fetches.iter().map(|record| FetchView {
        source: source(record.pull_request),
        ended: record.ended,
        fetched: record.fetched.clone(),
        failure: record.failure.clone(),
        error: record.error.clone(),
    });

    RepositoryView {
        url: repository.url.clone(),
        branch: repository.branch.clone(),
        has_previews: repository.has_previews,
        folder: repository.folder.clone(),
        application,
        hook,
        waiting: repository.wanted.keys().map(|pull_request| source(*pull_request)).collect(),
        fetches: fetches.collect(),
        polls: repository.watch.polls,
        waits_for_checks: repository.watch.waits_for_checks,
        rehearses: repository.rehearses,
        requires_pass: repository.requires_pass,
        hook_forge: repository.watch.hook_forge,
        hook_failure: None,
        not_live: held_commit(state, application).map(|held| held.to_string()),
    }
}
