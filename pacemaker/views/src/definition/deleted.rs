//! Derives the definition with which a deleted application comes back.

use common::api::comparison::Risk;
use common::api::definitions::Stopped;
use common::application::ServiceSpec;
use common::id::{ApplicationId, ApplicationName, WorkspaceStub};
use common::text::join_or;
use pacemaker_core::State;
use pacemaker_core::command::{Rejection, RejectionCode};
use pacemaker_core::definition::compare::Effect;
use pacemaker_core::definition::deleted::UNDELETE_DESCRIPTION;
use pacemaker_core::lookups::deletions::deleted_with_name;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::definitions::{Definition, DeletedApplication};
use pacemaker_core::routes::domains::check_domain;
use pacemaker_core::workspaces::lifecycle::find_workspace;

use crate::definition::operations;

/// The definition with which the last deleted application of this name comes back.
///
/// # Errors
/// If there is none, or another application has its name now.
pub fn undeleted(state: &State, workspace: &WorkspaceStub, name: &ApplicationName) -> Result<Definition, Rejection> {
    let id = find_workspace(state, workspace)?.id;
    check_name_is_free(state, workspace, name)?;

    let Some(deleted) = deleted_with_name(state, id, name).pop() else {
        let candidates = state.deleted_applications().iter().filter(|candidate| candidate.workspace == id);
        let names: Vec<&str> = candidates.map(|candidate| candidate.name.as_str()).collect();
        let names = join_or(&names, ", ", "none");
        return Err(RejectionCode::ApplicationNotFound.with(format!(
            "`{name}` was not deleted in the last week; deleted applications in `{workspace}`: {names}"
        )));
    };
    Ok(restored_definition(state, deleted))
}

/// The definition with which the deleted application that had this name and this ID comes back.
///
/// # Errors
/// As [`undeleted`].
pub fn undeleted_by_id(
    state: &State,
    workspace: &WorkspaceStub,
    name: &ApplicationName,
    id: ApplicationId,
) -> Result<Definition, Rejection> {
    let candidates = deleted_with_name(state, find_workspace(state, workspace)?.id, name);
    check_name_is_free(state, workspace, name)?;

    let Some(deleted) = candidates.iter().find(|deleted| deleted.id == Some(id)) else {
        let ids: Vec<String> = candidates.iter().filter_map(|deleted| deleted.id).map(|id| id.to_string()).collect();
        let ids = join_or(&ids, ", ", "none");
        return Err(RejectionCode::ApplicationNotFound
            .with(format!("no `{name}` with the ID {id} was deleted in the last week; deleted IDs: {ids}")));
    };
    Ok(restored_definition(state, deleted))
}

/// The commands that bring back the last of `candidates`, while the application `existing` has its name. None if it
/// was deleted before format 8.
pub(super) fn advice_for_reused_name(
    state: &State,
    existing: &Application,
    candidates: &[&DeletedApplication],
) -> Option<String> {
    let id = candidates.last()?.id?;
    let argument = state.application_argument(existing.id);
    Some(format!(
        "to bring back the earlier `{}` instead, run `pm app delete {argument}`, and then \
         `pm app undelete {argument} --id {id}`",
        existing.name
    ))
}

/// The warning if a new application takes the name of a deleted application that had data.
pub(super) fn reused_name(state: &State, created: &Application) -> Option<Effect> {
    let candidates = deleted_with_name(state, created.workspace, &created.name);
    let had_data = candidates.iter().any(|deleted| deleted.definition.used_services().any(ServiceSpec::has_data));
    if !had_data {
        return None;
    }

    let text = format!(
        "a deleted application had this name, and the new one starts without its data. To bring the deleted one \
         back instead, run `pm app undelete {}`",
        state.application_argument(created.id)
    );
    Some(Effect::note(text, Some(Risk::LosesData)))
}

fn check_name_is_free(state: &State, workspace: &WorkspaceStub, name: &ApplicationName) -> Result<(), Rejection> {
    let Some(existing) = state.deployed_to(workspace, name) else { return Ok(()) };

    // An application whose undeletion has failed is still stopped, and has only the releases of such attempts.
    let is_failed_attempt = existing.stopped == Some(Stopped::All)
        && existing.versions.values().all(|version| version.change.as_deref() == Some(UNDELETE_DESCRIPTION));
    if existing.current.is_none() || is_failed_attempt {
        return Ok(());
    }

    let candidates = deleted_with_name(state, existing.workspace, name);
    let reason = match advice_for_reused_name(state, existing, &candidates) {
        Some(advice) => format!("`{name}` exists: {advice}"),
        None => {
            format!("`{name}` exists. `pm service show` lists the final backups of an earlier application of this name")
        }
    };
    Err(RejectionCode::VersionState.with(reason))
}

fn restored_definition(state: &State, deleted: &DeletedApplication) -> Definition {
    let existing = state.application_by_name(deleted.workspace, &deleted.name);
    let application = existing
        .cloned()
        .unwrap_or_else(|| Application::new(state.counters(), deleted.workspace, deleted.name.clone()));
    operations::undeleted(deleted.definition.clone(), |domain| check_domain(state, &application, domain, None).is_ok())
}
