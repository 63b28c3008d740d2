//! The rules of a command, next to its struct: what older programs do not know in it, its sentence in the audit log,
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
    /// The protocol feature that the command always uses. None if every program supports the command.
    ///
    /// If the feature depends on its fields, implement [`needs`](Self::needs) instead. With neither, the build fails.
    const NEEDS: Option<Feature> = panic!("a command must define `NEEDS` or `needs`");

    /// The newest protocol feature that the command uses. None if every program supports the whole command.
    ///
    /// A field that came with a protocol version is `None`, empty or false if it was not given.
    fn needs(&self) -> Option<Feature> {
        Self::NEEDS
    }

    /// Describes the command for the audit log, without secrets. None only if the cluster proposes it by itself.
    ///
    /// This method has no default, so that no new command is left out of the audit log by mistake.
    fn audit(&self, state: &State) -> Option<AuditMessage>;

    /// Checks everything before it changes anything, so that a refused command leaves no trace.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection>;
}

/// A `LogCommand` as a trait object, which cannot have constants.
pub(crate) trait DynLogCommand {
    fn needs(&self) -> Option<Feature>;
    fn audit(&self, state: &State) -> Option<AuditMessage>;
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection>;
}

impl<T: LogCommand> DynLogCommand for T {
    fn needs(&self) -> Option<Feature> {
        LogCommand::needs(self)
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        LogCommand::audit(self, state)
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        LogCommand::apply(self, change)
    }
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
