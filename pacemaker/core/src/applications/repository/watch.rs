//! Polling a repository, and waiting for the checks of its newest commit.
//!
//! ```text
//! an interval, or a webhook if checks count ──► the leader's task looks ──► RecordLook ──► a pending fetch
//! ```
//! Only the newest commit is recorded, so a newer one replaces one that waits.

use std::collections::BTreeMap;

use common::api::ProblemCode;
use common::forge::Forge;
use common::forge::checks::Verdict;
use common::id::{ApplicationId, Generation};
use common::protocol::Feature;
use common::repository::{FetchError, Fetched};
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection};
use crate::records::repositories::{BRANCH, Head, PendingFetch, Repository, Watch};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// How long looks may fail before the channels are told. Forges are down for minutes now and then.
const FAILURE_TOLERATED: Span = Span::seconds(3_600);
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
}

/// Records that the cluster has created the webhook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordHook {
    /// The application.
    pub application: ApplicationId,
    /// The forge that has it.
    pub forge: Forge,
    /// Its URL.
    pub url: String,
}

impl LogCommand for RecordLook {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::RepositoryWatches)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let (now, index) = (change.now(), change.index());
        let application = change.state.find_application(self.application)?;
        let Some((watch, commit)) = self.effect(application, now) else {
            return Ok(Outcome::Done);
        };
        if let Some(repository) = change
            .application(self.application)
            .and_then(|known| known.repository.as_mut())
        {
            let fetch = commit.map(|commit| PendingFetch {
                asked: index,
                branch: None,
                is_closed: false,
                forge: self.forge.or(watch.hook_forge),
                commit: watch.waits_for_checks.then_some(commit),
            });
            repository.wanted.extend(fetch.map(|fetch| (BRANCH, fetch)));
            repository.watch = watch;
        }
        Ok(Outcome::Done)
    }
}

impl RecordLook {
    /// The watch after this look, and the commit to deploy. None if nothing changes, as after most looks.
    #[must_use]
    pub fn effect(
        &self,
        application: &Application,
        now: Timestamp,
    ) -> Option<(Watch, Option<String>)> {
        let repository = application.repository.as_ref()?;
        if repository.watch.changed > self.began || repository.wanted.contains_key(&BRANCH) {
            return None;
        }
        let mut watch = repository.watch.clone();
        let mut wanted = None;
        match &self.outcome {
            Err(reason) => {
                let since = watch.failing.map_or(now, |(since, _)| since);
                watch.failing = Some((since, truncate_message(reason)));
            }
            Ok((commit, verdict)) => {
                let known = watch.head.take().filter(|head| head.commit == *commit);
                let is_new = match &known {
                    Some(head) => head.verdict != Verdict::Deploy,
                    None => watch.is_asked || !has_seen(application, commit),
                };
                wanted = (is_new && *verdict == Verdict::Deploy).then(|| commit.clone());
                watch.head = Some(Head {
                    commit: commit.clone(),
                    seen: known.map_or(now, |head| head.seen),
                    verdict: if is_new {
                        verdict.clone()
                    } else {
                        Verdict::Deploy
                    },
                });
                (watch.is_asked, watch.failing) = (false, None);
            }
        }
        (watch != repository.watch).then_some((watch, wanted))
    }
}

fn has_seen(application: &Application, commit: &str) -> bool {
    let fetches = application
        .repository
        .iter()
        .flat_map(|repository| &repository.fetches);
    let fetched = fetches
        .filter(|fetch| fetch.pull_request == BRANCH)
        .map(|fetch| &fetch.fetched.revision);
    let released = application
        .versions
        .values()
        .map(|version| &version.revision);
    fetched
        .chain(released)
        .flatten()
        .any(|revision| revision.commit == commit)
}

impl LogCommand for RecordHook {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::RepositoryWatches)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if let Some(repository) = change
            .application(self.application)
            .and_then(|known| known.repository.as_mut())
        {
            repository.watch.hook_forge = Some(self.forge);
            repository.watch.hook_url = Some(self.url.clone());
        }
        Ok(Outcome::Done)
    }
}

impl Watch {
    /// True if the cluster looks at the repository.
    #[must_use]
    pub const fn is_active(&self) -> bool {
        self.polls || self.waits_for_checks
    }

    /// True once the looks have failed for too long.
    pub(crate) fn has_failed(&self, now: Timestamp) -> bool {
        self.failing
            .as_ref()
            .is_some_and(|(since, _)| now.since(*since) >= FAILURE_TOLERATED)
    }
}

impl Repository {
    /// Remembers the commit of a fetch of the branch, whatever became of it. If the fetch got none, as when the forge
    /// was down, the next look finds the commit again.
    pub(super) fn note_fetch(&mut self, fetched: &Fetched, seen: Timestamp, index: Generation) {
        if !self.watch.is_active() {
            return;
        }
        let earlier = self
            .fetches
            .iter()
            .rev()
            .filter(|fetch| fetch.pull_request == BRANCH);
        let failures = earlier
            .take_while(|fetch| fetch.fetched.revision.is_none())
            .count();
        let watch = &mut self.watch;
        match &fetched.revision {
            Some(revision) => {
                let (commit, verdict) = (revision.commit.clone(), Verdict::Deploy);
                watch.head = Some(Head {
                    commit,
                    seen,
                    verdict,
                });
                (watch.failing, watch.changed) = (None, index);
            }
            None if failures < FETCH_RETRIES => watch.head = None,
            None => {}
        }
    }

    /// Only what the user has chosen.
    pub(crate) fn settings(&self) -> Self {
        let watch = Watch {
            polls: self.watch.polls,
            waits_for_checks: self.watch.waits_for_checks,
            ..Watch::default()
        };
        Self {
            wanted: BTreeMap::new(),
            fetches: Vec::new(),
            watch,
            ..self.clone()
        }
    }

    /// The error of the branch's last fetch, if that failed.
    #[must_use]
    pub fn last_error(&self) -> Option<&FetchError> {
        let mut fetches = self.fetches.iter();
        fetches
            .rfind(|fetch| fetch.pull_request == BRANCH)?
            .error
            .as_ref()
    }

    /// Why the newest commit is not live.
    pub(super) fn explain(&self) -> Option<String> {
        if self.wanted.contains_key(&BRANCH) {
            return None;
        }
        if let Some((since, reason)) = &self.watch.failing {
            return Some(format!(
                "the repository could not be read since {since}: {reason}"
            ));
        }
        let held = self.watch.head.as_ref().and_then(
            |Head {
                 commit, verdict, ..
             }| {
                let reason = match verdict {
                    Verdict::Deploy => return None,
                    Verdict::Wait(names) if names.is_empty() => {
                        "is waiting for its first check".to_owned()
                    }
                    Verdict::Wait(names) => format!("is waiting for its checks: {names}"),
                    Verdict::Failed(names) => format!("has failed its checks: {names}"),
                    Verdict::TimedOut(names) => {
                        format!("has checks that did not end within two hours: {names}")
                    }
                };
                Some(format!("commit {commit:.7} {reason}"))
            },
        );
        held.or_else(|| {
            let error = self.last_error()?;
            let reason = error.why.lines().next()?;
            Some(if error.code == ProblemCode::ApprovalRequired.as_str() {
                format!("the last deployment needs an approval, and then `pm repository fetch`: {reason}")
            } else {
                format!("the last deployment failed: {reason}")
            })
        })
    }
}
