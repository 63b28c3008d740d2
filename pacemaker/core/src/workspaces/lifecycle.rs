//! Creating and deleting workspaces.

use std::collections::{BTreeMap, BTreeSet};

use common::id::{WorkspaceId, WorkspaceStub};
use common::workspace::{Workspace, WorkspaceLimits, WorkspacePolicy};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::limits::WORKSPACES_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::text::{check_tags, check_text};
use crate::transition::Transition;

/// Creates a workspace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateWorkspace {
    /// The display name.
    pub name: String,
    /// The unique short name.
    pub stub: WorkspaceStub,
    /// Metadata that applications can see.
    pub tags: BTreeMap<String, Value>,
}

impl LogCommand for CreateWorkspace {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("created the workspace `{}`", self.stub);
        Some(AuditMessage::cluster(text))
    }

    /// Returns the existing workspace if an identical one exists.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Self { name, stub, tags } = self;
        check_text("a workspace's name", name)?;
        check_tags("a workspace", tags)?;

        if let Some(existing) = change.state.workspace_by_stub(stub) {
            if existing.name == *name && existing.tags == *tags {
                return Ok(Outcome::Workspace(existing.id));
            }
            return Err(RejectionCode::WorkspaceExists
                .with(format!("the stub `{stub}` belongs to the workspace `{}`: choose another", existing.name)));
        }

        if change.state.workspaces.len() >= WORKSPACES_MAX {
            return Err(RejectionCode::LimitExceeded
                .with(format!("the cluster has {WORKSPACES_MAX} workspaces, which is the limit")));
        }

        Ok(Outcome::Workspace(insert_workspace(change, name, stub, tags)))
    }
}

/// Deletes a workspace that has no applications.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeleteWorkspace {
    /// The workspace.
    pub workspace: WorkspaceStub,
}

impl LogCommand for DeleteWorkspace {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("deleted the workspace `{}`", self.workspace);
        Some(AuditMessage::cluster(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let stub = &self.workspace;
        let Some(workspace) = change.state.workspace_by_stub(stub) else {
            return Err(RejectionCode::WorkspaceNotFound.with(format!("there is no workspace `{stub}`")));
        };

        let id = workspace.id;
        let count = change.state.applications.values().filter(|application| application.workspace == id).count();
        if count > 0 {
            return Err(RejectionCode::Busy.with(format!(
                "workspace `{stub}` has {count} application{}: delete them first",
                if count == 1 { "" } else { "s" }
            )));
        }

        change.state.workspaces.remove(&id);
        change.state.registries.remove(&id);
        change.state.workspace_secrets.remove(&id);
        change.state.deleted.retain(|deleted| deleted.workspace != id);
        Ok(Outcome::Done)
    }
}

/// The workspace with this stub, or a refusal that says how to create it.
pub fn find_workspace<'a>(state: &'a State, stub: &WorkspaceStub) -> Result<&'a Workspace, Rejection> {
    state.workspace_by_stub(stub).ok_or_else(|| {
        RejectionCode::WorkspaceNotFound
            .with(format!("there is no workspace `{stub}`: `pm workspace create {stub}` creates it"))
    })
}

pub(crate) fn insert_workspace(
    change: &mut Transition<'_>,
    name: &str,
    stub: &WorkspaceStub,
    tags: &BTreeMap<String, Value>,
) -> WorkspaceId {
    let counter = &mut change.state.counters.workspace;
    *counter = counter.saturating_add(1);
    let id = WorkspaceId(*counter);

    change.state.workspaces.insert(
        id,
        Workspace {
            id,
            name: name.to_owned(),
            stub: stub.clone(),
            tags: tags.clone(),
            limits: WorkspaceLimits::default(),
            variables: BTreeMap::new(),
            secrets: BTreeSet::new(),
            policy: WorkspacePolicy::default(),
        },
    );
    id
}
