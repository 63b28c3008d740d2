//! Deletes applications that have had no release for longer than their workspace allows.
//!
//! The time of a deletion is recorded and announced first, so the whole notice passes even if the cluster was off, or
//! the policy is new. The deletion makes final backups; an application with data that cannot be backed up never
//! expires.

use common::application::ServiceSpec;
use common::id::ApplicationId;
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::applications::delete::DeleteApplication;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::backups;
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// The period of notice, unless a quarter of the application's life is shorter. A week includes a working day for
/// everyone.
const NOTICE_MAX: Span = Span::seconds(7 * 24 * 3600);

/// Announces the deletion of an application, or begins it, if that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expire {
    /// The application.
    pub application: ApplicationId,
}

impl LogCommand for Expire {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let is_announced = state.applications.get(&self.application)?.expires.is_some();
        let text = if is_announced { "deleted, because it has expired" } else { "announced its expiry" };
        Some(AuditMessage::application(self.application, text.to_owned()))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.application;
        let now = change.now();
        let application = change.state.find_application(id)?;
        let Some(notice) = due_notice(change.state, application, now) else {
            return Ok(Outcome::Done);
        };

        if application.expires.is_some() {
            return DeleteApplication { application: id }.apply(change);
        }

        if let Some(application) = change.application(id) {
            application.expires = Some(now.after(notice));
        }
        Ok(Outcome::Done)
    }
}

/// The length of an application's notice, if that notice must begin now or is over.
pub fn due_notice(state: &State, application: &Application, now: Timestamp) -> Option<Span> {
    if application.protection.is_some() {
        return None;
    }

    let lifetime = state.workspaces.get(&application.workspace)?.policy.expiry?;
    let notice = Span(lifetime.0 / 4).min(NOTICE_MAX);
    let released_at = application.versions.values().next_back()?.created;
    let due_at = application.expires.unwrap_or_else(|| released_at.after(lifetime).before(notice));

    let is_saved =
        |service: &ServiceSpec| !service.has_data() || backups::can_back_up(state, application.id, &service.name);
    let may_delete = || {
        application.serves.is_none() && application.busy_with().is_none() && application.services.iter().all(is_saved)
    };
    (now >= due_at && may_delete()).then_some(notice)
}
