//! Derives the definition with which a deleted application comes back.

use common::api::definitions::Stopped;
use common::id::{ApplicationName, WorkspaceStub};
use common::text::join_or;
use pacemaker_core::State;
use pacemaker_core::command::{Rejection, RejectionCode};
use pacemaker_core::definition::deleted::UNDELETE_DESCRIPTION;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::definitions::Definition;
use pacemaker_core::routes::domains::check_domain;
use pacemaker_core::workspaces::lifecycle::find_workspace;

use crate::definition::operations;

/// The definition with which a deleted application comes back.
///
/// # Errors
/// If there is none, or another application has taken its name.
pub fn undeleted(state: &State, workspace: &WorkspaceStub, name: &ApplicationName) -> Result<Definition, Rejection> {
    let id = find_workspace(state, workspace)?.id;
    let existing = state.application_by_name(id, name);

    // An application whose undeletion has failed is still stopped, and has only the releases of such attempts.
    let is_failed_attempt = |application: &Application| {
        application.stopped == Some(Stopped::All)
            && application.versions.values().all(|version| version.change.as_deref() == Some(UNDELETE_DESCRIPTION))
    };
    if existing.is_some_and(|application| application.current.is_some() && !is_failed_attempt(application)) {
        return Err(RejectionCode::VersionState.with(format!(
            "`{name}` exists. `pm service show` lists the final backups of an earlier application of this name"
        )));
    }

    let candidates = state.deleted_applications().iter().filter(|candidate| candidate.workspace == id);
    let Some(deleted) = candidates.clone().rfind(|candidate| candidate.name.is_same(name.as_str())) else {
        let names: Vec<&str> = candidates.map(|candidate| candidate.name.as_str()).collect();
        let names = join_or(&names, ", ", "none");
        return Err(RejectionCode::ApplicationNotFound.with(format!(
            "`{name}` was not deleted in the last week; deleted applications in `{workspace}`: {names}"
        )));
    };

    let application = existing.cloned().unwrap_or_else(|| Application::new(state.counters(), id, name.clone()));
    Ok(operations::undeleted(deleted.definition.clone(), |domain| {
        check_domain(state, &application, domain, None).is_ok()
    }))
}
