//! Makes room on a crowded disk by dropping the versions with the oldest packages, and then deleted
//! applications.

use common::api::VersionState;
use common::id::{ApplicationId, ApplicationName, VersionNumber, WorkspaceId};
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::releases;
use crate::records::applications::{Application, Version, VersionGoal};
use crate::records::outcome::{Outcome, Rejection};
use crate::records::users::Scope;
use crate::releases::add::is_last_user;
use crate::routes::claims::release_claims;
use crate::state::State;
use crate::transition::Transition;

/// Drops old versions of an application, except those that are needed by now. Versions that are still installed on
/// nodes are only deregistered, and can be dropped a moment later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DropVersions {
    /// The application.
    pub application: ApplicationId,
    /// The versions, which share a package.
    pub versions: Vec<VersionNumber>,
}

impl LogCommand for DropVersions {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let application = state.applications.get(&self.application)?;
        let is_dropped = self
            .versions
            .iter()
            .filter_map(|number| application.versions.get(number))
            .all(|version| releases::is_removable(application, version));
        let verb = if is_dropped { "dropped" } else { "deregistered" };
        let numbers: Vec<String> = self.versions.iter().map(ToString::to_string).collect();
        let text = format!("{verb} release {} to free disk space", numbers.join(", "));
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        let dispensable: Vec<(VersionNumber, bool)> = self
            .versions
            .iter()
            .filter_map(|number| application.versions.get(number))
            .filter(|version| is_dispensable(application, version))
            .map(|version| (version.number, releases::is_removable(application, version)))
            .collect();

        if let Some(application) = change.application(self.application) {
            for (number, is_removable) in dispensable {
                if is_removable {
                    application.versions.remove(&number);
                } else if let Some(version) = application.versions.get_mut(&number)
                    && version.goal == VersionGoal::Registered
                {
                    version.goal = VersionGoal::Absent;
                    version.state = VersionState::Prepared;
                }
            }
        }

        release_claims(change, self.application);
        Ok(Outcome::Done)
    }
}

/// Forgets a deleted application before its week is over, so that its package can go. Its final backups stay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetDeleted {
    /// The deleted application's workspace.
    pub workspace: WorkspaceId,
    /// The deleted application's name.
    pub name: ApplicationName,
    /// The end of the week for which the deleted application is kept. Distinguishes applications of the same name.
    pub expires: Timestamp,
}

impl LogCommand for ForgetDeleted {
    fn audit(&self, _: &State) -> Option<AuditMessage> {
        let text = format!("forgot the deleted application `{}` to free disk space", self.name);
        Some(AuditMessage::new(Scope::Workspace(self.workspace), text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let key = (self.workspace, &self.name, self.expires);
        change.state.deleted.retain(|deleted| (deleted.workspace, &deleted.name, deleted.expires) != key);
        Ok(Outcome::Done)
    }
}

/// True for a stopped version that neither a rollback, a job nor a backup needs.
pub fn is_dispensable(application: &Application, version: &Version) -> bool {
    let number = Some(version.number);
    application.busy_with().is_none()
        && application.runs.is_empty()
        && version.goal != VersionGoal::Running
        && version.number.0 != application.last_version
        && application.current != number
        && application.previous != number
        && !application.is_kept_for_point(version.number)
        && !is_last_user(application, version)
}
