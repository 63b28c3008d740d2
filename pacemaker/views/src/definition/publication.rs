//! Derives the command that publishes an application together with its data.

use common::id::WorkspaceStub;
use pacemaker_core::State;
use pacemaker_core::command::{Define, Rejection};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::definition::write::settings_of;
use pacemaker_core::lookups::definitions::definition_of;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::definitions::DataSource;
use pacemaker_core::workspaces::lifecycle::find_workspace;

use crate::definition::builds::{TargetRelease, rebuild_reason};
use crate::definition::{compile, operations};

/// The command that takes `original` to a workspace, and replaces the data there.
///
/// # Errors
/// If there is no such workspace, or the parts of the two definitions conflict.
pub fn define_publication(
    state: &State,
    original: &Application,
    workspace: &WorkspaceStub,
) -> Result<Define, Rejection> {
    let workspace_id = find_workspace(state, workspace)?.id;
    let existing = state.application_by_name(workspace_id, &original.name);
    let before = existing.map(|existing| definition_of(state, existing)).unwrap_or_default();
    let application =
        existing.cloned().unwrap_or_else(|| Application::new(state.counters(), workspace_id, original.name.clone()));

    let wanted = operations::published(before, definition_of(state, original));
    let operation = Operation::Transfer(DataSource::Published(original.id));
    let mut define = compile::define(state, workspace, &original.name, wanted, operation)?;

    let settings = settings_of(&define.wanted.variables)?;
    if let Some(code) = &mut define.wanted.code {
        let target = TargetRelease { application: &application, spec: &code.spec, settings: &settings };
        if rebuild_reason(state, original, target).is_some() {
            code.package = None;
        }
    }

    Ok(define)
}
