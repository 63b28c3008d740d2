//! Announces commits that are not live, in words that viewers may read.

use common::forge::held::HeldCommit;
use common::forge::held::HoldCause::{
    FailedChecks, FailedDeployment, ForcePush, RefusedToken, Renamed, Rollback, Unreadable, Waiting,
};
use common::id::ApplicationId;

use super::Alert;
use crate::records::applications::Application;
use crate::state::State;

impl State {
    /// [`Self::held_commit`] without the repository's address and errors, which only developers may see.
    pub fn redacted_held_commit(&self, id: ApplicationId) -> Option<HeldCommit> {
        let mut held = self.held_commit(id)?;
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
        let argument = self.application_argument(id);
        held.next = Some(format!("`pm repository {verb} {argument}` {effect}"));
        Some(held)
    }

    /// The alert about a held commit, unless it only waits, or another alert covers it.
    pub(super) fn held_alert(&self, application: &Application) -> Option<Alert> {
        let held = self.redacted_held_commit(application.id)?;
        let head = application.repository.as_ref()?.watch.head.as_ref();
        let is_automatic =
            application.versions.values().next_back().is_some_and(|newest| newest.auto_rollback_reason.is_some());
        let is_reported = self.failed_fetch(application).is_some();

        let (cause, event) = match held.cause {
            // The time identifies the commit, so that the next commit is announced too.
            FailedChecks | ForcePush => ("held-commit", Some(head?.seen)),
            Rollback if !is_automatic => ("held-commit", None),
            // The alert that follows after an hour has the same cause, and so is not sent.
            RefusedToken | Renamed if !is_reported => ("repository-watch", None),
            Waiting | Rollback | RefusedToken | Renamed => return None,
            Unreadable | FailedDeployment => return None,
        };

        let alert = self.alert(application.id, cause, &held.reason, &held.next?)?;
        Some(Alert { event, ..alert })
    }
}
