//! Asks the forge which pull requests are open, and writes the cluster's comment on each.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::digest::Digest;
use common::id::ApplicationId;
use common::previews::PreviewStatus;
use common::repository::ForgeAction;
use host::Backoff;
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::command::Command;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::previews::Comment;
use pacemaker_core::records::repositories::Repository;
use pacemaker_core::repositories::previews::PullRequestChange;
use pacemaker_views::previews::comment::{due_comments, text_of};
use pacemaker_views::previews::poll::{known_pull_requests, missed_requests};
use pacemaker_views::previews::upkeep::record_change;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::duties::repositories::watch::{PAUSE_MAX, POLL_INTERVAL};
use crate::duties::repositories::{Repositories, RetryReason, Secrets};
use crate::duties::runner::{AttemptOutcome, Duty};

/// The pauses after a comment could not be written. The token may lack the permission for good.
const COMMENT_BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_mins(30));
/// The comments that are written at once. Forges limit the rate of new content.
const COMMENTS_AT_ONCE: usize = 2;

/// The duty to make up for lost webhooks of pull requests; clones share their state.
#[derive(Clone)]
pub(super) struct PullRequestPolls {
    repositories: Repositories,
    /// The time of each application's next poll.
    next: Arc<Mutex<BTreeMap<ApplicationId, Instant>>>,
    /// The commit that a poll has last asked for, by application and pull request. A fetch that fails before it knows
    /// its commit would otherwise be repeated after each poll.
    requested: Arc<Mutex<BTreeMap<(ApplicationId, u64), String>>>,
}

impl PullRequestPolls {
    pub(super) fn new(repositories: Repositories) -> Self {
        Self { repositories, next: Arc::default(), requested: Arc::default() }
    }

    /// Returns the pause that the forge has asked for.
    async fn poll(&self, id: ApplicationId) -> Result<Duration, RetryReason> {
        let repositories = &self.repositories;
        let request = repositories.with_original(id, |state, original| {
            Ok(known_pull_requests(state, original).zip(repository_with_forge(original)))
        })?;
        let Some((known, repository)) = request else {
            return Ok(Duration::ZERO);
        };

        // What the forge has said before an error is still true.
        let result = repositories.ask_forge(id, &repository, ForgeAction::ListPullRequests { known }).await;
        if let Some(error) = &result.error {
            tracing::debug!(application = %id, reason = error.why, "could not list all pull requests");
        }
        if let Some(forge) = result.forge {
            let missed = |_: &State, original: &Application| {
                let is_same = original.repository.as_ref().is_some_and(|now| now.url == repository.url);
                Ok(if is_same {
                    missed_requests(original, &result.pull_requests, forge, wall_clock())
                } else {
                    Vec::new()
                })
            };
            for request in repositories.with_original(id, missed)? {
                let key = (id, request.pull_request);
                let listed = result.pull_requests.iter().find(|entry| entry.number == request.pull_request);
                let commit = listed.and_then(|entry| Some(entry.open.as_ref()?.commit.clone()));
                if commit.is_none() || self.requested.lock().get(&key) != commit.as_ref() {
                    repositories.propose(Command::WantFetch(request)).await?;
                    self.requested.lock().extend(commit.map(|commit| (key, commit)));
                }
            }
        }
        Ok(result.retry_after.map_or(Duration::ZERO, Duration::from_secs).min(PAUSE_MAX))
    }
}

fn is_open(original: &Application, number: u64) -> bool {
    match original.preview_records.pull_requests.get(&number) {
        Some(record) => record.status != PreviewStatus::Closed,
        None => original.repository.as_ref().is_some_and(|repository| repository.wanted.contains_key(&number)),
    }
}

/// The repository with the kind of forge that its webhooks have shown, which spares a task the search for it.
fn repository_with_forge(original: &Application) -> Option<Repository> {
    let mut repository = Repository::clone(original.repository.as_ref()?);
    let of_pull_requests = original.preview_records.pull_requests.values().find_map(|record| record.forge);
    repository.watch.hook_forge = repository.watch.hook_forge.or(of_pull_requests);
    Some(repository)
}

impl Duty for PullRequestPolls {
    type Key = ApplicationId;
    type Task = ApplicationId;
    const CONCURRENCY: usize = 2;
    const POLL_DELAY: Duration = Duration::from_secs(1);

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, ApplicationId)> {
        // A pull request that is closed and reopened gets its preview again.
        self.requested
            .lock()
            .retain(|(id, number), _| state.applications().get(id).is_some_and(|original| is_open(original, *number)));

        let now = Instant::now();
        let mut next = self.next.lock();
        let polled = state.applications().values().filter(|original| known_pull_requests(state, original).is_some());
        *next = polled
            .map(|original| (original.id, next.get(&original.id).copied().unwrap_or_else(|| now + POLL_INTERVAL.get())))
            .collect();

        next.iter().filter(|(_, time)| **time <= now).map(|(id, _)| (*id, *id)).collect()
    }

    async fn attempt(&self, id: &mut ApplicationId) -> AttemptOutcome {
        let delay = self.poll(*id).await.unwrap_or_else(|error| {
            tracing::debug!(application = %id, %error, "could not record a poll of pull requests: the next one follows");
            Duration::ZERO
        });
        self.next.lock().insert(*id, Instant::now() + delay.max(POLL_INTERVAL.get()));
        AttemptOutcome::Done
    }
}

/// The duty to keep the comment on each pull request up to date; clones share their state.
#[derive(Clone)]
pub(super) struct Comments {
    repositories: Repositories,
    permits: Arc<Semaphore>,
}

impl Comments {
    pub(super) fn new(repositories: Repositories) -> Self {
        Self { repositories, permits: Arc::new(Semaphore::new(COMMENTS_AT_ONCE)) }
    }

    async fn write(&self, id: ApplicationId, pull_request: u64) -> Result<(), RetryReason> {
        let repositories = &self.repositories;
        let _permit = self.permits.acquire().await;
        let wanted = repositories.context.read(|state| {
            let original = state.applications().get(&id)?;
            let written = original.preview_records.pull_requests.get(&pull_request)?.comment.clone();
            Some((repository_with_forge(original)?, text_of(state, original, pull_request)?, written))
        });
        let Some((repository, text, written)) = wanted else {
            return Ok(());
        };
        let digest = Digest::of(text.as_bytes());
        if written.as_ref().is_some_and(|written| written.text == digest) {
            return Ok(());
        }
        if Secrets::open(&repository.secrets, &repositories.context)
            .is_none_or(|secrets| secrets.keys.password.is_none())
        {
            return Err(RetryReason::Lost("the connection has no token".to_owned()));
        }

        let action = ForgeAction::SetComment { pull_request, comment: written.map(|written| written.id), text };
        let result = repositories.ask_forge(id, &repository, action).await;
        let comment = result.comment.ok_or_else(|| RetryReason::Failed(result.error.unwrap_or_default().why))?;

        let change = PullRequestChange::Comment(Comment { id: comment, text: digest });
        repositories.propose(record_change(id, pull_request, change)).await.map(drop)
    }
}

impl Duty for Comments {
    /// The application and its pull request.
    type Key = (ApplicationId, u64);
    type Task = (Self::Key, Backoff);
    const POLL_DELAY: Duration = Duration::from_secs(1);

    fn due(&mut self, state: &State) -> Vec<(Self::Key, Self::Task)> {
        due_comments(state).into_iter().map(|key| (key, (key, COMMENT_BACKOFF))).collect()
    }

    async fn attempt(&self, ((application, pull_request), backoff): &mut Self::Task) -> AttemptOutcome {
        match self.write(*application, *pull_request).await {
            Ok(()) => return AttemptOutcome::Done,
            Err(RetryReason::Failed(reason)) => {
                tracing::warn!(%application, pull_request, reason, "could not comment on a pull request: trying again");
            }
            Err(error) => tracing::debug!(%application, pull_request, %error, "did not comment on a pull request"),
        }
        AttemptOutcome::RetryAfter(backoff.next_wait())
    }
}
