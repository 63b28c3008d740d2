//! A connected repository as the API shows it.

use common::api::repositories::{FetchView, MAIN_BRANCH, RepositoryView};
use common::id::ApplicationId;
use pacemaker_core::State;
use pacemaker_core::records::repositories::{BRANCH, Repository};

use crate::previews::queue::describe_wait;
use crate::previews::view::previews_view;
use crate::repositories::held::held_commit;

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

    let original = state.applications().get(&application);
    let waits = repository
        .wanted
        .keys()
        .filter_map(|number| Some((source(*number), describe_wait(state, original?, *number)?)));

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
        waits_for: waits.collect(),
        previews: if repository.has_previews { original.map(|original| previews_view(state, original)) } else { None },
    }
}
