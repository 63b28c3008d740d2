//! Compares the forge's list of pull requests with the previews, to make up for lost webhooks.

use std::cmp::Reverse;

use common::forge::Forge;
use common::forge::pull_requests::{ListedPullRequest, OpenPullRequest};
use common::previews::PreviewStatus;
use common::protocol::Feature;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::command::WantFetch;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::previews::PullRequestRecord;

/// The pull requests that a poll must ask for. None if the repository's pull requests are not polled.
pub fn known_pull_requests(state: &State, original: &Application) -> Option<Vec<u64>> {
    let repository = original.repository.as_ref()?;
    let records = original.preview_records.pull_requests.iter();
    let known: Vec<u64> =
        records.filter(|(_, record)| record.status != PreviewStatus::Closed).map(|(number, _)| *number).collect();

    let has_api = Forge::GitHub.api_of(&repository.url).is_some();
    let is_needed = repository.has_previews || !known.is_empty();
    (state.supports(Feature::SafePreviews) && repository.watch.polls && has_api && is_needed).then_some(known)
}

/// The fetches and removals that a list asks for. A pull request that the list lacks is left to expire.
pub fn missed_requests(
    original: &Application,
    listed: &[ListedPullRequest],
    forge: Forge,
    now: Timestamp,
) -> Vec<WantFetch> {
    let Some(repository) = &original.repository else { return Vec::new() };
    let options = &original.previews.options;

    // A repository may have hundreds of forgotten pull requests, which must not displace the recent ones.
    let mut recent: Vec<_> =
        listed.iter().filter_map(|entry| Some((entry.open.as_ref()?.updated, entry.number))).collect();
    recent.retain(|(updated, _)| now.since(*updated) < options.expiry_or_default());
    recent.sort_by_key(|entry| Reverse(*entry));
    recent.truncate(usize::try_from(options.limit_or_default()).unwrap_or(usize::MAX));

    let is_missed =
        |entry: &&ListedPullRequest| match (&entry.open, original.preview_records.pull_requests.get(&entry.number)) {
            _ if repository.wanted.contains_key(&entry.number) => false,
            (None, record) => record.is_some_and(|record| record.status != PreviewStatus::Closed),
            (Some(_), _) if !repository.has_previews => false,
            (Some(open), Some(record)) => has_missed_push(record, open),
            (Some(_), None) => recent.iter().any(|(_, number)| *number == entry.number),
        };

    let requests = listed.iter().filter(is_missed).map(|entry| WantFetch {
        application: original.id,
        pull_request: entry.number,
        branch: entry.open.as_ref().map(|open| open.branch.clone()),
        is_closed: entry.open.is_none(),
        forge: Some(forge),
        has_consent: false,
    });
    requests.collect()
}

fn has_missed_push(record: &PullRequestRecord, open: &OpenPullRequest) -> bool {
    match &record.commit {
        _ if record.status == PreviewStatus::Closed => true,
        Some(commit) => *commit != open.commit,
        // Its fetch has failed before it had a commit.
        None => record.status.has_preview(),
    }
}
