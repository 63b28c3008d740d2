//! Announces commits that are not live, in words that viewers may read.

use common::api::ProblemCode;
use common::api::rehearsals::Verdict;
use common::forge::held::HeldCommit;
use common::forge::held::HoldCause::{
    FailedChecks, FailedDeployment, ForcePush, RefusedToken, Renamed, Rollback, Unreadable, Waiting,
};
use common::id::ApplicationId;
use pacemaker_core::State;
use pacemaker_core::notifications::alert::Alert;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::previews::DataRecipe;
use pacemaker_core::records::repositories::{BRANCH, FetchRecord};
use pacemaker_core::repositories::commits::is_live;

use crate::definition::rollbacks::rolled_back_release;
use crate::notifications::alert;
use crate::previews::templates::recipe_of;
use crate::repositories::held::held_commit;

/// `repositories::held::held_commit` without the repository's address and errors, which only developers may see.
pub fn redacted_held_commit(state: &State, id: ApplicationId) -> Option<HeldCommit> {
    let mut held = held_commit(state, id)?;
    // A commit that only waits for its turn needs no advice.
    if held.next.is_none() {
        return Some(held);
    }

    let show = ("show", "has the details");
    let (reason, (verb, effect)) = match held.cause {
        Waiting | FailedChecks | Rollback | ForcePush => (None, ("fetch", "deploys it anyway")),
        RefusedToken => (Some("the forge refuses the credentials"), show),
        Unreadable => (Some("the repository could not be read"), show),
        Renamed => (Some("the repository was renamed"), show),
        FailedDeployment => (Some("the last push was not deployed"), show),
    };

    if let Some(reason) = reason {
        held.reason = reason.to_owned();
    }
    let argument = state.application_argument(id);
    held.next = Some(format!("`pm repository {verb} {argument}` {effect}"));
    Some(held)
}

/// The alert about a held commit, unless it only waits, or another alert covers it.
pub(super) fn held_alert(state: &State, application: &Application) -> Option<Alert> {
    let held = redacted_held_commit(state, application.id)?;
    let head = application.repository.as_ref()?.watch.head.as_ref();
    let is_automatic = rolled_back_release(application).is_some();
    let is_reported = failed_fetch(state, application).is_some();

    let (cause, event) = match held.cause {
        // The time identifies the commit, so that the next commit is announced too.
        FailedChecks | ForcePush => ("held-commit", Some(head?.seen)),
        Rollback if !is_automatic => ("held-commit", None),
        // The alert that follows after an hour has the same cause, and so is not sent.
        RefusedToken | Renamed if !is_reported => ("repository-watch", None),
        Waiting | Rollback | RefusedToken | Renamed => return None,
        Unreadable | FailedDeployment => return None,
    };

    let alert = alert::alert(state, application.id, cause, &held.reason, &held.next?)?;
    Some(Alert { event, ..alert })
}

/// A push that did not become a version, or did not pass its rehearsal. Any other failure of a version is reported as a
/// failed deployment.
pub(super) fn failed_fetch(state: &State, application: &Application) -> Option<Alert> {
    let fetch = last_fetch(application).filter(|fetch| fetch.failure.is_some())?;
    if lacks_consent(application, fetch) {
        let argument = state.application_argument(application.id);
        let text = format!(
            "The last push was not deployed, because it has a warning.\n`pm repository show {argument}` shows it, \
             and `pm repository fetch {argument} --yes` agrees."
        );
        return Some(alert::alert(state, application.id, "repository", "a push needs consent", &text)?.at(fetch.ended));
    }

    let revision = &fetch.fetched.revision;
    let is_version = revision.is_some() && application.versions.values().any(|version| version.revision == *revision);
    let summary = match holding_verdict(application, fetch) {
        Some(Verdict::Inconclusive) => "the rehearsal of a push was inconclusive",
        Some(Verdict::Failed | Verdict::Passed) => "a push did not pass its rehearsal",
        None if is_version => return None,
        None => "could not deploy from its repository",
    };

    // Viewers may get this message, but only developers may see the repository and its errors.
    let argument = state.application_argument(application.id);
    let text = format!("The last push was not deployed.\n`pm repository show {argument}` says why.");
    Some(alert::alert(state, application.id, "repository", summary, &text)?.at(fetch.ended))
}

/// True if the cluster has refused the commit of a fetch for a warning, and no user has made it live since.
fn lacks_consent(application: &Application, fetch: &FetchRecord) -> bool {
    let is_refused = fetch.error.as_ref().is_some_and(|error| error.code == ProblemCode::ConsentRequired);
    is_refused && fetch.fetched.revision.as_ref().is_none_or(|revision| !is_live(application, &revision.commit))
}

/// The verdict that has held the commit of a fetch back, unless a user has promoted its release since.
fn holding_verdict(application: &Application, fetch: &FetchRecord) -> Option<Verdict> {
    let error = fetch.error.as_ref()?;
    if is_live(application, &fetch.fetched.revision.as_ref()?.commit) {
        return None;
    }

    [Verdict::Failed, Verdict::Inconclusive]
        .into_iter()
        .find(|verdict| verdict.failure_code() == Some(error.code.as_str()))
}

/// The last fetch of the branch that an application is deployed from.
pub(super) fn last_fetch(application: &Application) -> Option<&FetchRecord> {
    application.repository.as_ref()?.fetches.iter().rfind(|fetch| fetch.pull_request == BRANCH)
}

/// The alert about data for previews that could not be prepared.
pub(super) fn failed_template(state: &State, application: &Application) -> Option<Alert> {
    let attempt = application.preview_records.attempt.as_ref()?;
    if attempt.failure.is_none() || recipe_of(state, application) == DataRecipe::Empty {
        return None;
    }

    let text = format!("`pm repository show {}` has the reason.", state.application_argument(application.id));
    alert::alert(state, application.id, "preview-data", "the data for previews could not be prepared", &text)
}
