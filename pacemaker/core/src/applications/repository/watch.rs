//! Polling a repository, and waiting for the checks of its newest commit.
//!
//! ```text
//! an interval, or a webhook ──► the leader's task looks ──► RecordLook ──► a pending fetch
//! ```
//! Only the newest commit is recorded, so a newer commit replaces a commit that is waiting.

use std::collections::BTreeMap;

use common::forge::Forge;
use common::forge::checks::Checks;
use common::forge::verdict::{Candidate, Verdict, decide};
use common::id::{ApplicationId, Generation};
use common::protocol::Feature;
use common::repository::{FetchError, Fetched, ForgeAction, ForgeResult};
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection};
use crate::records::repositories::{BRANCH, Head, LookFindings, PendingFetch, Repository, Watch};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// How long looks may fail before the channels are notified. Forges are down for minutes now and then.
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
    /// The facts about the repository after the look. Older leaders send none, and judge only the checks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub findings: Option<LookFindings>,
}

/// A look that has ended, and is yet to be judged.
#[derive(Clone, Debug)]
pub struct FinishedLook {
    /// The last log index before the look.
    pub began: Generation,
    /// The forge's response.
    pub result: ForgeResult,
    /// As in [`Candidate`].
    pub least_wait: Span,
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
    fn needs(&self) -> Option<Feature> {
        Some(if self.findings.is_some() { Feature::HeldCommits } else { Feature::RepositoryWatches })
    }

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
        let is_overruled = commit_to_deploy.as_ref().is_some_and(|commit| application.is_overruled(commit));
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
                };
                repository.wanted.insert(BRANCH, fetch);
            }
            repository.watch = watch;
        }

        Ok(Outcome::Done)
    }
}

impl State {
    /// Judges a look at an application's repository. None if it changes nothing, as most looks do.
    pub fn judge_look(&self, id: ApplicationId, look: &FinishedLook, now: Timestamp) -> Option<RecordLook> {
        let application = self.applications.get(&id)?;
        let result = &look.result;
        let watch = &application.repository.as_ref()?.watch;
        let supports_held_commits = self.supports(Feature::HeldCommits);

        let mut findings = watch.findings.clone();
        findings.has_checks = watch.expects_checks() || result.is_parent_held || result.checks != Checks::default();

        let outcome = if let (None, Some(commit)) = (&result.error, &result.commit) {
            findings.renamed_to = result.renamed_to.as_deref().map(truncate_message);
            let same_head = watch.head.as_ref().filter(|head| head.commit == *commit);
            let is_overruled = application.is_overruled(commit);
            let mut lineage = result.parent.iter().chain([commit]);
            let verdict = decide(&Candidate {
                checks: watch.waits_for_checks.then_some(&result.checks),
                previous: same_head.map(|head| &head.verdict),
                waited: same_head.map_or(Span(0), |head| now.since(head.seen)),
                least_wait: look.least_wait,
                is_asked: watch.is_asked,
                is_overruled,
                follows_live: !is_overruled && lineage.any(|commit| application.is_live(commit)),
                // These two fields produce verdicts that older pacemakers cannot read.
                was_deployed: supports_held_commits && has_seen(application, commit),
                expects_checks: supports_held_commits && findings.has_checks,
            });
            Ok((commit.clone(), verdict))
        } else {
            let error = result.error.clone().unwrap_or_default();
            findings.is_refused = error.code == FetchError::ACCESS_REFUSED;
            Err(error.why)
        };

        let record = RecordLook {
            application: id,
            began: look.began,
            forge: result.forge,
            outcome,
            findings: supports_held_commits.then_some(findings),
        };
        record.effect(application, now).is_some().then_some(record)
    }
}

/// The changes that result from one look at the repository.
struct LookEffect {
    /// The watch after the look.
    watch: Watch,
    commit_to_deploy: Option<String>,
}

impl RecordLook {
    /// Returns the changes that result from this look at the repository. None if nothing changes, which is usual.
    fn effect(&self, application: &Application, now: Timestamp) -> Option<LookEffect> {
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
fn has_seen(application: &Application, commit: &str) -> bool {
    let fetched = application
        .repository
        .iter()
        .flat_map(|repository| &repository.fetches)
        .filter(|fetch| fetch.pull_request == BRANCH)
        .map(|fetch| &fetch.fetched.revision);
    let released = application.versions.values().map(|version| &version.revision);

    fetched.chain(released).flatten().any(|revision| revision.commit == commit)
        || application.deployed_commit().is_some_and(|last| last.commit == commit)
}

impl LogCommand for RecordHook {
    const NEEDS: Option<Feature> = Some(Feature::RepositoryWatches);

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

impl Watch {
    /// True if the cluster looks at the repository even without a webhook.
    pub const fn is_active(&self) -> bool {
        self.polls || self.waits_for_checks
    }

    /// The next request to the forge.
    pub fn action(&self) -> ForgeAction {
        if !self.waits_for_checks {
            return ForgeAction::FindCommit;
        }

        let settled_head = self
            .head
            .as_ref()
            .filter(|head| !self.is_asked && matches!(head.verdict, Verdict::Deploy | Verdict::Earlier));
        ForgeAction::ReadChecks { except: settled_head.map(|head| head.commit.clone()) }
    }

    /// True if the branch is known to have checks. Older programs recorded only the last verdict.
    fn expects_checks(&self) -> bool {
        let verdict = self.head.as_ref().map(|head| &head.verdict);
        self.findings.has_checks || matches!(verdict, Some(Verdict::Failed(_) | Verdict::TimedOut(_)))
    }

    /// True once the looks have failed for too long.
    pub(crate) fn has_failed(&self, now: Timestamp) -> bool {
        self.failing.as_ref().is_some_and(|(since, _)| now.since(*since) >= FAILURE_TOLERATED)
    }
}

impl Repository {
    /// Remembers the commit of a fetch of the branch, whether or not it was deployed. If the fetch got no commit, as
    /// when the forge was down, the next look finds the commit again.
    pub(super) fn note_fetch(&mut self, fetched: &Fetched, seen: Timestamp, index: Generation) {
        let failures = self
            .fetches
            .iter()
            .rev()
            .filter(|fetch| fetch.pull_request == BRANCH)
            .take_while(|fetch| fetch.fetched.revision.is_none())
            .count();

        let watch = &mut self.watch;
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
    pub(crate) fn inherit_from(&mut self, application: &Application) {
        let Some(before) = &application.repository else {
            return;
        };

        self.wanted.clone_from(&before.wanted);
        let watch = &mut self.watch;
        watch.deployed = application.deployed_commit();
        if self.url == before.url {
            watch.hook_forge = before.watch.hook_forge;
            watch.sender = before.watch.sender;
            watch.hook_url.clone_from(&before.watch.hook_url);
        }
        watch.is_asked |= before.watch.is_asked;
        watch.findings.has_checks = watch.waits_for_checks && before.watch.expects_checks();
        watch.head = None;

        if self.url == before.url && self.branch == before.branch && self.folder == before.folder {
            self.fetches.clone_from(&before.fetches);
            // The next look tries a failed deployment again.
            let is_retried = watch.is_asked && before.last_error().is_some();
            watch.head = before.watch.head.clone().filter(|head| !is_retried || head.verdict != Verdict::Deploy);
            // A commit that its checks have held back need not wait for the next poll.
            watch.is_asked |= before.watch.waits_for_checks;
        }
    }

    /// A copy with only the settings that the user has chosen.
    pub(crate) fn settings(&self) -> Self {
        let watch =
            Watch { polls: self.watch.polls, waits_for_checks: self.watch.waits_for_checks, ..Watch::default() };
        Self { wanted: BTreeMap::new(), fetches: Vec::new(), watch, ..self.clone() }
    }

    /// The error of the branch's last fetch, if that failed.
    pub fn last_error(&self) -> Option<&FetchError> {
        self.fetches.iter().rfind(|fetch| fetch.pull_request == BRANCH)?.error.as_ref()
    }
}
