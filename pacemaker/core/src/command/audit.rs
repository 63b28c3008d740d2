//! Adding the commands that users request to the audit log.

use common::id::{ApplicationName, WorkspaceStub};

use crate::command::Command;
use crate::limits::CHANGES_MAX;
use crate::log_command::AuditMessage;
use crate::lookups::scopes::{deployment_scope, scope_names};
use crate::records::outcome::{ApplyContext, Outcome};
use crate::records::users::{Author, Change, Scope};
use crate::replay::ReplayRule;
use crate::state::State;

/// The entry of a command that has not been applied yet.
#[derive(Debug)]
pub(crate) struct DraftChange {
    change: Change,
    creates: Option<(WorkspaceStub, ApplicationName)>,
}

/// Prepares the entry of a command, if the command belongs in the audit log. This happens before the command is
/// applied, while the things that it deletes still have names.
pub(crate) fn draft_change(
    state: &State,
    command: &Command,
    author: &Author,
    ctx: &ApplyContext,
) -> Option<DraftChange> {
    let AuditMessage { scope, text, is_private, creates } = command.audit(state)?;
    let (workspace, application) = scope_names(state, scope);

    let change = Change {
        index: ctx.index,
        at: ctx.now,
        author: author.clone(),
        place: scope,
        within: None,
        is_private,
        workspace,
        application: application.map(|name| name.to_string()),
        text,
    };
    Some(DraftChange { change, creates })
}

/// Adds the entry of a command that has been applied.
pub(crate) fn record_change(state: &mut State, draft: DraftChange, command: &Command, outcome: &Outcome) {
    let DraftChange { mut change, creates } = draft;

    if let Some(deploy) = command.release()
        && let Outcome::Job { application, version, .. } = outcome
    {
        // A new application has no ID until the command has been applied.
        change.place = Scope::Application(*application);
        change.application = Some(deploy.spec.application.to_string());
        change.text = format!("deployed release {version}{}", change.text);
    }

    if state.follows(ReplayRule::ApplicationAudit)
        && change.application.is_none()
        && let Some((stub, name)) = creates
    {
        // The application did not exist when the entry was drafted.
        change.place = deployment_scope(state, &stub, &name).unwrap_or(change.place);
        change.application = Some(name.to_string());
    }
    change.within = change.workspace.as_ref().and_then(|stub| Some(state.workspace_by_stub(stub)?.id));

    while state.changes.len() >= CHANGES_MAX {
        state.changes.pop_front();
    }
    state.changes.push_back(change);
}
