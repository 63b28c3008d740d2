//! Decides what to ask a forge about a repository, and judges the newest commit and its checks.

use common::forge::verdict::{Candidate, Verdict, decide};
use common::id::{ApplicationId, Generation};
use common::repository::{FetchError, ForgeAction, ForgeResult};
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::command::RecordLook;
use pacemaker_core::records::repositories::Watch;
use pacemaker_core::repositories::commits;
use pacemaker_core::repositories::watch::has_seen;
use pacemaker_core::text::truncate_message;

/// How long looks may fail before the channels are notified. Forges are down for minutes now and then.
const FAILURE_TOLERATED: Span = Span::seconds(3_600);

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

/// Judges a look at an application's repository. None if it changes nothing, as most looks do.
pub fn judge_look(state: &State, id: ApplicationId, look: &FinishedLook, now: Timestamp) -> Option<RecordLook> {
    let application = state.applications().get(&id)?;
    let result = &look.result;
    let watch = &application.repository.as_ref()?.watch;

    let mut findings = watch.findings.clone();

    let outcome = if let (None, Some(commit)) = (&result.error, &result.commit) {
        findings.renamed_to = result.renamed_to.as_deref().map(truncate_message);
        let same_head = watch.head.as_ref().filter(|head| head.commit == *commit);
        let is_overruled = commits::is_overruled(application, commit);
        let verdict = decide(&Candidate {
            checks: watch.waits_for_checks.then_some(&result.checks),
            previous: same_head.map(|head| &head.verdict),
            waited: same_head.map_or(Span(0), |head| now.since(head.seen)),
            least_wait: look.least_wait,
            is_asked: watch.is_asked,
            is_overruled,
            is_live: !is_overruled && commits::is_live(application, commit),
            was_deployed: has_seen(application, commit),
        });
        Ok((commit.clone(), verdict))
    } else {
        let error = result.error.clone().unwrap_or_default();
        findings.is_refused = error.code == FetchError::ACCESS_REFUSED;
        Err(error.why)
    };

    let record =
        RecordLook { application: id, began: look.began, forge: result.forge, outcome, findings: Some(findings) };
    record.effect(application, now).is_some().then_some(record)
}

/// The next request to the forge.
pub fn action_of(watch: &Watch) -> ForgeAction {
    if !watch.waits_for_checks {
        return ForgeAction::FindCommit;
    }

    let settled_head = watch
        .head
        .as_ref()
        .filter(|head| !watch.is_asked && matches!(head.verdict, Verdict::Deploy | Verdict::Earlier));
    ForgeAction::ReadChecks { except: settled_head.map(|head| head.commit.clone()) }
}

/// True once the looks have failed for too long.
pub(crate) fn has_failed(watch: &Watch, now: Timestamp) -> bool {
    watch.failing.as_ref().is_some_and(|(since, _)| now.since(*since) >= FAILURE_TOLERATED)
}
