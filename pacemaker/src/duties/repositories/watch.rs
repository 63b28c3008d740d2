//! The leader's looks at repositories: for new commits, and for the checks of a commit that waits.
//!
//! Like a fetch, each look is a task on a heart, so no pacemaker connects to an address that a developer has chosen.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::forge::verdict::Verdict;
use common::id::{ApplicationId, Generation};
use common::repository::{FetchError, FetchTask, ForgeAction, ForgeResult, ForgeTask};
use common::secret::Secret;
use common::time::Span;
use futures_util::stream;
use host::Interval;
use pacemaker_core::State;
use pacemaker_core::command::Command;
use pacemaker_core::lookups::scopes::scope_names;
use pacemaker_core::records::repositories::{BRANCH, Repository, Watch};
use pacemaker_core::records::users::Scope;
use pacemaker_core::repositories::connection;
use pacemaker_views::repositories::watch::{FinishedLook, action_of, judge_look};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::{FETCH_VARIABLE, KEYS_LOST, Repositories, RetryReason, Secrets};
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::nodes::task::DelegatedTask;

/// The time between two polls. Unless a commit is held, a poll uses git and at most one request to the forge's API.
pub(super) const POLL_INTERVAL: Interval = Interval::new("repository_poll", Duration::from_mins(5));
/// The time between two looks at checks that are running.
const RUNNING_CHECKS_INTERVAL: Interval = Interval::new("repository_checks", Duration::from_secs(30));
/// The time limit of a task. Whoever connects a repository waits for one or two tasks.
const TASK_TIMEOUT: Duration = Duration::from_secs(40);
/// The longest pause that a forge can demand. The limits of forges count by the hour.
pub(super) const PAUSE_MAX: Duration = Duration::from_hours(1);

/// Looks at repositories; clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct RepositoryWatches {
    repositories: Repositories,
    looks: Arc<Mutex<BTreeMap<ApplicationId, LastLook>>>,
}

#[derive(Clone, Copy, Debug)]
struct LastLook {
    /// Before the first look, when this leader learned of the repository.
    at: Instant,
    /// The pause that the forge has asked for, or that follows a failure.
    pause: Duration,
    /// The last log index before the look.
    began: Generation,
}

impl RepositoryWatches {
    pub(crate) fn new(repositories: Repositories) -> Self {
        Self { repositories, looks: Arc::default() }
    }

    /// Looks at a repository and records the result. Returns the least time until the next look.
    async fn poll_repository(&self, id: ApplicationId, began: Generation) -> Duration {
        let context = &self.repositories.context;
        let Some(repository) = context.read(|state| connection::repository(state, id).ok().cloned()) else {
            return Duration::ZERO;
        };

        let action = action_of(&repository.watch);
        let look = FinishedLook {
            began,
            result: self.repositories.ask_forge(id, &repository, action).await,
            least_wait: Span::seconds(RUNNING_CHECKS_INTERVAL.get().as_secs()),
        };

        let mut default_pause =
            if look.result.error.is_none() { Duration::ZERO } else { RUNNING_CHECKS_INTERVAL.get() };
        let now = context.replica.now();
        if let Some(look) = context.read(|state| judge_look(state, id, &look, now))
            && let Err(error) = self.repositories.propose(Command::RecordLook(look)).await
        {
            tracing::debug!(
                application = %id,
                %error,
                "could not record a look at a repository: the next one follows"
            );
            default_pause = RUNNING_CHECKS_INTERVAL.get();
        }

        look.result.retry_after.map_or(default_pause, Duration::from_secs).min(PAUSE_MAX)
    }
}

/// The time between two looks; none if only a webhook causes the next.
fn interval(watch: &Watch, last: &LastLook) -> Option<Duration> {
    if watch.is_asked && watch.changed > last.began {
        return Some(Duration::ZERO);
    }
    if watch.failing.is_some() {
        return Some(POLL_INTERVAL.get());
    }
    if watch.is_asked {
        return Some(Duration::ZERO);
    }

    match watch.head.as_ref().map(|head| &head.verdict) {
        Some(Verdict::Wait(_)) => Some(RUNNING_CHECKS_INTERVAL.get()),
        // A check may be repeated.
        Some(Verdict::Failed(_) | Verdict::TimedOut(_) | Verdict::Unchecked) => Some(POLL_INTERVAL.get()),
        Some(Verdict::Deploy | Verdict::Earlier) | None => watch.polls.then(|| POLL_INTERVAL.get()),
    }
}

impl Duty for RepositoryWatches {
    type Key = ApplicationId;
    type Task = ApplicationId;
    /// After a change of the leader, all repositories are due together.
    const CONCURRENCY: usize = 4;

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, ApplicationId)> {
        let mut looks = self.looks.lock();
        looks.retain(|id, _| connection::repository(state, *id).is_ok());

        state
            .applications()
            .iter()
            .filter_map(|(id, application)| {
                let repository = application.repository.as_ref()?;
                let last = looks.entry(*id).or_insert_with(|| LastLook {
                    at: Instant::now(),
                    pause: Duration::ZERO,
                    began: Generation(0),
                });
                let is_due = last.at.elapsed() >= interval(&repository.watch, last)?.max(last.pause);
                (is_due && !repository.wanted.contains_key(&BRANCH)).then_some((*id, *id))
            })
            .collect()
    }

    async fn attempt(&self, id: &mut ApplicationId) -> AttemptOutcome {
        let began = self.repositories.context.read(State::applied);
        let pause = self.poll_repository(*id, began).await;
        let at = Instant::now();
        self.looks.lock().insert(*id, LastLook { at, pause, began });
        AttemptOutcome::Done
    }
}

impl Repositories {
    /// Lets a heart do something at the forge of an application's repository.
    pub(crate) async fn ask_forge(
        &self,
        id: ApplicationId,
        repository: &Repository,
        action: ForgeAction,
    ) -> ForgeResult {
        let reason = match timeout(TASK_TIMEOUT, self.run_forge_task(id, repository, action)).await {
            Ok(Ok(result)) => return result,
            Ok(Err(error)) => host::error_chain(&error),
            Err(_) => "the forge did not respond in time".to_owned(),
        };
        ForgeResult { error: Some(FetchError::new(reason)), ..ForgeResult::default() }
    }

    async fn run_forge_task(
        &self,
        id: ApplicationId,
        repository: &Repository,
        action: ForgeAction,
    ) -> Result<ForgeResult, RetryReason> {
        let failed = |reason: &str| RetryReason::Failed(reason.to_owned());
        let secrets = Secrets::open(&repository.secrets, &self.context).ok_or_else(|| failed(KEYS_LOST))?;
        let repository = FetchTask {
            url: repository.url.clone(),
            branch: repository.branch.clone(),
            folder: repository.folder.clone(),
            keys: secrets.keys,
            forge: repository.watch.hook_forge,
        };

        let request =
            serde_json::to_string(&ForgeTask { repository, action }).map_err(|error| failed(&error.to_string()))?;
        let (Some(workspace), Some(application)) =
            self.context.read(|state| scope_names(state, Scope::Application(id)))
        else {
            return Err(RetryReason::Removing);
        };

        let task = DelegatedTask {
            arguments: ["git", "forge"].map(str::to_owned).to_vec(),
            secrets: BTreeMap::from([(FETCH_VARIABLE, Secret::new(request))]),
            workspace,
            application,
            tools: Vec::new(),
        };

        let ended = self.one_offs.run_task(task, stream::empty()).await?.finish().await;
        serde_json::from_slice(&ended.output).map_err(|_| failed("its task failed: a heart may have stopped"))
    }
}
