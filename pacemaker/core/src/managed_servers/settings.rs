//! Changing the settings of a managed server.
//!
//! ```text
//! the owner's release ─► ConfigureServer ─► the assignment, which every start uses ─► RecordServerSettings
//! ```
//! The settings belong to the release of the application that owns the service, so everything that copies or restores
//! a definition has them. The leader makes the server follow that release, and
//! `pacemaker_views::managed_servers::settings` finds the next step. A refusal fails the release's job. The server then
//! differs from the current release, so going back is an ordinary change.

use common::id::{ApplicationId, JobId, NodeId};
use common::job::{JobFailure, StepName};
use common::manifest::service::settings::{AssignedSettings, SettingValues, SettingsProgress};
use serde::{Deserialize, Serialize};

use crate::jobs::lifecycle::end_and_undo;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::server_settings::SettingsChange;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Gives a managed server other settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigureServer {
    /// The application that represents the server.
    pub server: ApplicationId,
    /// All values that replace defaults.
    pub values: SettingValues,
}

/// Records whether a managed server runs with its settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordServerSettings {
    /// The application that represents the server.
    pub server: ApplicationId,
    /// Fence: the revision of the settings.
    pub revision: u64,
    /// The reason why the server has refused them.
    pub failure: Option<String>,
    /// The job that waits for the settings, and fails if they are refused.
    pub job: Option<JobId>,
}

impl LogCommand for ConfigureServer {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let nodes: Vec<NodeId> = state
            .find_application(self.server)?
            .versions
            .values()
            .flat_map(|version| state.instances_of(version))
            .map(|instance| instance.node)
            .collect();

        let index = change.index();
        for node in nodes {
            if let Some(node) = change.node(node) {
                node.assignment_generation = index;
            }
        }

        if let Some(server) = change.application(self.server) {
            let assigned = AssignedSettings { revision: index.0, values: self.values.clone() };
            server.server_settings = Some(Box::new(SettingsChange { assigned, progress: SettingsProgress::Pending }));
        }
        Ok(Outcome::Done)
    }
}

impl LogCommand for RecordServerSettings {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let server = change.state.find_application(self.server)?;
        if server.server_settings.as_ref().is_none_or(|record| record.assigned.revision != self.revision) {
            return Err(stale("the settings of the server have changed again"));
        }
        let name = change.state.application_argument(self.server);

        let failure = self.failure.as_deref().map(truncate_message);
        if let Some(record) = change.application(self.server).and_then(|server| server.server_settings.as_mut()) {
            record.progress = failure.clone().map_or(SettingsProgress::Applied, SettingsProgress::Refused);
        }

        if let Some(reason) = failure
            && let Some(job) = self.job
            && change.state.jobs.get(&job).is_some_and(|record| record.step() == Some(StepName::Services))
        {
            let message = format!(
                "the server refused its new settings, and keeps the previous ones: {reason} \
                 (`pm logs {name}` has its output)"
            );
            end_and_undo(change, job, Some(JobFailure::new(StepName::Services, "settings_refused", message)));
        }
        Ok(Outcome::Done)
    }
}
