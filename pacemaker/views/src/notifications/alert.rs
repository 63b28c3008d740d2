//! Builds an alert about an application, with the cause that identifies it.

use common::id::ApplicationId;
use pacemaker_core::State;
use pacemaker_core::lookups::previews::roles::{PreviewRole, role_of};
use pacemaker_core::lookups::rehearsals::is_copy;
use pacemaker_core::notifications::alert::Alert;
use pacemaker_core::records::users::Scope;

/// An alert about an application, or about the application that uses a managed server.
pub(crate) fn alert(state: &State, id: ApplicationId, cause: &str, summary: &str, text: &str) -> Option<Alert> {
    let application = state.applications().get(&id)?;
    // The failures of a copy are the result of its rehearsal.
    if is_copy(state, application) {
        return None;
    }

    // The original gets one alert for a template that fails. The output of a scrubbing may quote real rows.
    if matches!(role_of(state, application.workspace), Some((_, PreviewRole::Template(_) | PreviewRole::Scrubbing(_))))
    {
        return None;
    }

    let served = application.serves.as_ref();
    let owner = served.map_or(id, |served| served.application);
    let (name, workspace) = state.application_name(owner)?;
    let part = served.map_or_else(String::new, |served| format!("database {} ", served.service));
    let cause = cause_of(id, cause);
    let title = format!("{workspace}/{name}: {part}{summary}");
    Some(Alert::new(Scope::Application(owner), cause, &title, text))
}

/// The key that identifies one problem of an application.
pub(crate) fn cause_of(application: ApplicationId, part: &str) -> String {
    format!("application/{application}/{part}")
}
