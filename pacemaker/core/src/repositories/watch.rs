//! Polling a repository, and waiting for the checks of its newest commit.
//!
//! ```text
//! an interval, or a webhook ──► the leader's task looks ──► RecordLook ──► a pending fetch
//! ```
//! Only the newest commit is recorded, so a newer commit replaces a commit that is waiting.

use common::forge::Forge;
use common::forge::verdict::Verdict;
use common::id::{ApplicationId, Generation};
use common::repository::{FetchError, Fetched};
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection};
use crate::records::repositories::{BRANCH, Head, LookFindings, PendingFetch, Repository, Watch};
use crate::repositories::commits::{self, deployed_commit};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// How often polls repeat a fetch that got no commit. The cause may also be the commit itself, such as its size.
const FETCH_RETRIES: usize = 3;

/// Records what a look at a repository has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordLook {
    /// The application.
    pub application: ApplicationId,
    /// The last log index before the look.
    pub began: Generation,
    /// The forge, which gets the result of the deployment.
    pub forge: Option<Forge>,
    /// The newest commit and the verdict of its checks, or why they could not be read.
    pub outcome: Result<(String, Verdict), String>,
    /// The facts about the repository after the look. Older leaders send none, and judge only the checks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub findings: Option<LookFindings>,
}

/// Records that the cluster has created the webhook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordHook {
    /// The application.
    pub application: ApplicationId,
    /// The forge that has the webhook.
    pub forge: Forge,
    /// The webhook's URL.
    pub url: String,
}

impl LogCommand for RecordLook {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        let index = change.index();
        let application = change.state.find_application(self.application)?;
        let Some(LookEffect { watch, commit_to_deploy }) = self.effect(application, now) else {
            return Ok(Outcome::Done);
        };

        // The branch may return to a commit that was rolled back before the fetch begins.
        let is_overruled = commit_to_deploy.as_ref().is_some_and(|commit| commits::is_overruled(application, commit));
        let is_pinned = watch.waits_for_checks || (self.findings.is_some() && is_overruled);
        if let Some(repository) =
            change.application(self.application).and_then(|application| application.repository.as_mut())
        {
            if let Some(commit) = commit_to_deploy {
                let fetch = PendingFetch {
                    asked: index,
                    branch: None,
                    is_closed: false,
                    forge: self.forge.or(watch.hook_forge).or(watch.sender),
                    commit: is_pinned.then_some(commit),
                    has_consent: false,
                };
                repository.wanted.insert(BRANCH, fetch);
            }
            repository.watch = watch;
        }

        Ok(Outcome::Done)
    }
}

/// The changes that result from one look at the repository.
#[derive(Debug)]
pub struct LookEffect {
    /// The watch after the look.
    watch: Watch,
    commit_to_deploy: Option<String>,
}

impl RecordLook {
    /// Returns the changes that result from this look at the repository. None if nothing changes, which is usual.
    pub fn effect(&self, application: &Application, now: Timestamp) -> Option<LookEffect> {
        let repository = application.repository.as_ref()?;
        if repository.watch.changed > self.began || repository.wanted.contains_key(&BRANCH) {
            return None;
        }

        let mut watch = repository.watch.clone();
        watch.findings = self.findings.clone().unwrap_or(watch.findings);
        let mut commit_to_deploy = None;
        match &self.outcome {
            Err(reason) => {
                let since = watch.failing.map_or(now, |(since, _)| since);
                watch.failing = Some((since, truncate_message(reason)));
            }
            Ok((commit, verdict)) => {
                let same_head = watch.head.take().filter(|head| head.commit == *commit);
                let is_new = match &same_head {
                    Some(head) => head.verdict != Verdict::Deploy,
                    None if self.findings.is_some() => true,
                    None => watch.is_asked || !has_seen(application, commit),
                };
                if is_new && *verdict == Verdict::Deploy {
                    commit_to_deploy = Some(commit.clone());
                }

                watch.head = Some(Head {
                    commit: commit.clone(),
                    seen: same_head.map_or(now, |head| head.seen),
                    verdict: if is_new { verdict.clone() } else { Verdict::Deploy },
                });
                watch.is_asked = false;
                watch.failing = None;
            }
        }

        (watch != repository.watch).then_some(LookEffect { watch, commit_to_deploy })
    }
}

/// True if the commit was fetched from the branch before, or a kept version was built from it.
pub fn has_seen(application: &Application, commit: &str) -> bool {
    let fetched = application
        .repository
        .iter()
        .flat_map(|repository| &repository.fetches)
        .filter(|fetch| fetch.pull_request == BRANCH)
        .map(|fetch| &fetch.fetched.revision);
    let released = application.versions.values().map(|version| &version.revision);

    fetched.chain(released).flatten().any(|revision| revision.commit == commit)
        || deployed_commit(application).is_some_and(|last| last.commit == commit)
}

impl LogCommand for RecordHook {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if let Some(repository) =
            change.application(self.application).and_then(|application| application.repository.as_mut())
        {
            repository.watch.hook_forge = Some(self.forge);
            repository.watch.hook_url = Some(self.url.clone());
        }
        Ok(Outcome::Done)
    }
}

/// True if the cluster looks at the repository even without a webhook.
pub(crate) const fn is_active(watch: &Watch) -> bool {
    watch.polls || watch.waits_for_checks
}

/// True if the branch is known to have checks. Older programs recorded only the last verdict.
fn expects_checks(watch: &Watch) -> bool {
    let verdict = watch.head.as_ref().map(|head| &head.verdict);
    watch.findings.has_checks || matches!(verdict, Some(Verdict::Failed(_) | Verdict::TimedOut(_)))
}

/// Remembers the commit of a fetch of the branch, whether or not it was deployed. If the fetch got no commit, as
/// when the forge was down, the next look finds the commit again.
pub(super) fn note_fetch(repository: &mut Repository, fetched: &Fetched, seen: Timestamp, index: Generation) {
    let failures = repository
        .fetches
        .iter()
        .rev()
        .filter(|fetch| fetch.pull_request == BRANCH)
        .take_while(|fetch| fetch.fetched.revision.is_none())
        .count();

    let watch = &mut repository.watch;
    match &fetched.revision {
        Some(revision) => {
            watch.head = Some(Head { commit: revision.commit.clone(), seen, verdict: Verdict::Deploy });
            watch.failing = None;
            watch.changed = index;
        }
        None if failures < FETCH_RETRIES => watch.head = None,
        None => {}
    }
}

/// Takes over what the application's present connection has learned, before replacing it.
pub(crate) fn inherit_from(repository: &mut Repository, application: &Application) {
    let Some(before) = &application.repository else {
        return;
    };

    repository.wanted.clone_from(&before.wanted);
    let watch = &mut repository.watch;
    watch.deployed = deployed_commit(application);
    if repository.url == before.url {
        watch.hook_forge = before.watch.hook_forge;
        watch.sender = before.watch.sender;
        watch.hook_url.clone_from(&before.watch.hook_url);
    }
    watch.is_asked |= before.watch.is_asked;
    watch.findings.has_checks = watch.waits_for_checks && expects_checks(&before.watch);
    watch.head = None;

    if repository.url == before.url && repository.branch == before.branch && repository.folder == before.folder {
        repository.fetches.clone_from(&before.fetches);
        // The next look tries a failed deployment again.
        let is_retried = watch.is_asked && last_error(before).is_some();
        watch.head = before.watch.head.clone().filter(|head| !is_retried || head.verdict != Verdict::Deploy);
        // A commit that its checks have held back need not wait for the next poll.
        watch.is_asked |= before.watch.waits_for_checks;
    }
}

/// The error of the branch's last fetch, if that failed.
pub fn last_error(repository: &Repository) -> Option<&FetchError> {
    repository.fetches.iter().rfind(|fetch| fetch.pull_request == BRANCH)?.error.as_ref()
}
