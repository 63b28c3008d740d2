//! The registries of workspaces: logins and mirrors for pulling images.

use common::id::WorkspaceStub;
use serde::{Deserialize, Serialize};

use crate::limits::REGISTRIES_PER_WORKSPACE_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::scopes::workspace_scope;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::settings::Registry;
use crate::state::State;
use crate::transition::Transition;

/// Adds, replaces or removes a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetRegistry {
    /// The workspace.
    pub workspace: WorkspaceStub,
    /// The host in the names of images.
    pub host: String,
    /// None removes it.
    pub registry: Option<Registry>,
}

impl LogCommand for SetRegistry {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let verb = if self.registry.is_some() { "added" } else { "removed" };
        let scope = workspace_scope(state, &self.workspace)?;
        let text = format!("{verb} the registry {}", self.host);
        Some(AuditMessage::new(scope, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Some(workspace) = change.state.workspace_by_stub(&self.workspace).map(|workspace| workspace.id) else {
            let reason = format!("there is no workspace `{}`", self.workspace);
            return Err(RejectionCode::WorkspaceNotFound.with(reason));
        };

        let mut entries = change.state.registries.get(&workspace).cloned().unwrap_or_default();
        if let Some(registry) = &self.registry {
            entries.insert(self.host.clone(), registry.clone());
        } else if entries.remove(&self.host).is_none() {
            let reason =
                format!("the workspace has no registry {}: `pm workspace registry list` shows them", self.host);
            return Err(RejectionCode::Invalid.with(reason));
        }

        if entries.len() > REGISTRIES_PER_WORKSPACE_MAX {
            let reason = format!("a workspace can have at most {REGISTRIES_PER_WORKSPACE_MAX} registries");
            return Err(RejectionCode::LimitExceeded.with(reason));
        }

        change.state.registries.insert(workspace, entries);
        change.state.registries.retain(|_, entries| !entries.is_empty());
        Ok(Outcome::Done)
    }
}
