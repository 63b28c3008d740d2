//! The rules of a command, next to its struct: what the last release does not know in it, its sentence in the audit log,
//! and what it does.

use common::id::{ApplicationId, ApplicationName, WorkspaceStub};
use common::protocol::Feature;

use crate::lookups::scopes::deployment_scope;
use crate::records::outcome::{Outcome, Rejection};
use crate::records::users::Scope;
use crate::state::State;
use crate::transition::Transition;

/// A command that can be in the log. [`Command`](crate::command::Command) lists them all.
pub(crate) trait LogCommand {
    /// The feature that the command uses. None if the last release understands the whole command.
    ///
    /// A new command always needs its feature. A new field needs it only if the field is given, and is left out of the
    /// encoding otherwise.
    fn needs(&self) -> Option<Feature> {
        None
    }

    /// Describes the command for the audit log, without secrets. None only if the cluster proposes it by itself.
    ///
    /// This method has no default, so that no new command is left out of the audit log by mistake.
    fn audit(&self, state: &State) -> Option<AuditMessage>;

    /// Checks everything before it changes anything, so that a refused command leaves no trace.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection>;
}

/// The sentence about a command in the audit log.
#[derive(Debug)]
pub struct AuditMessage {
    /// The part of the cluster that it concerns.
    pub scope: Scope,
    /// The description of the change.
    pub(crate) text: String,
    /// True if only administrators may see the message, because it is about access.
    pub(crate) is_private: bool,
    /// The application that the command creates if it does not exist.
    pub creates: Option<(WorkspaceStub, ApplicationName)>,
}

impl AuditMessage {
    pub(crate) fn new(scope: Scope, text: impl Into<String>) -> Self {
        Self { scope, text: text.into(), is_private: false, creates: None }
    }

    pub(crate) fn cluster(text: impl Into<String>) -> Self {
        Self::new(Scope::Cluster, text)
    }

    /// About the rights of users and programs.
    pub(crate) fn access(text: impl Into<String>) -> Self {
        Self { is_private: true, ..Self::cluster(text) }
    }

    pub(crate) fn application(application: ApplicationId, text: impl Into<String>) -> Self {
        Self::new(Scope::Application(application), text)
    }

    /// About an application that need not exist yet. None without its workspace.
    pub(crate) fn named(
        state: &State,
        workspace: &WorkspaceStub,
        name: &ApplicationName,
        text: String,
    ) -> Option<Self> {
        let scope = deployment_scope(state, workspace, name)?;
        Some(Self { creates: Some((workspace.clone(), name.clone())), ..Self::new(scope, text) })
    }
}
