//! The command that stores a deployment: its release together with the new parts of its definition, or nothing.

use common::api::applications::{Observation, Seeds};
use common::digest::Digest;
use common::protocol::{Feature, ProtocolVersion};
use serde::{Deserialize, Serialize};

use crate::applications::deploy::Deploy;
use crate::command::Command;
use crate::definition::define::{Define, Operation};
use crate::definition::{settings_of, variables_of};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, Version};
use crate::records::definitions::Definition;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::settings::Imported;
use crate::services::attached::AddService;
use crate::state::State;
use crate::transition::Transition;

/// Stores a deployment. [`State::derive_deployment`] prepares it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Deployment {
    /// The fingerprint of the request. A repeated request is derived from a later state, so the rest of its command
    /// differs.
    pub request: Digest,
    /// Fence: the definition that this deployment was derived from.
    pub before: Box<Definition>,
    /// The new definition, without code. Only its overrides, variables, services and kept paths differ.
    pub wanted: Box<Definition>,
    /// The release.
    pub release: Deploy,
    /// The settings of the release that came from files.
    pub imported: Imported,
    /// The directories that fill a volume once. None for the source of an earlier release.
    pub seeds: Option<Seeds>,
    /// If given, the job ends with an observation of the release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observation: Option<Observation>,
}

impl LogCommand for Deployment {
    fn needs(&self) -> Option<Feature> {
        let observing = self.observation.is_some().then_some(Feature::FirstStarts);
        Feature::newest([Some(Feature::Deployments), self.release.needs(), observing])
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let mut message = self.release.audit(state)?;
        if let Some(wanted) = self.changed_definition() {
            message.text = format!("{}; {}", message.text, self.before.summarize(&wanted));
        }
        Some(message)
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let name = &self.release.spec.application;
        let workspace = state.find_workspace(&self.release.workspace)?.id;
        let application = state
            .application_by_name(workspace, name)
            .cloned()
            .unwrap_or_else(|| Application::new(&state.counters, workspace, name.clone()));

        if state.definition_of(&application) != *self.before {
            return Err(stale(format!("`{name}` was changed at the same time: try again")));
        }
        if let Some(wanted) = self.changed_definition() {
            // Only the checks are needed here: `complete` stores the parts that a deployment can change.
            state.with_definition(application, &wanted, change.author.as_deref())?;
        }

        let outcome =
            self.release.apply_with(change, |application, version| self.store_definition(application, version))?;
        change.observe_deployment(&outcome, self.observation.as_ref());
        Ok(outcome)
    }
}

impl Deployment {
    /// The new definition with the old code; none if that is the old definition.
    fn changed_definition(&self) -> Option<Definition> {
        let wanted = Definition { code: self.before.code.clone(), ..(*self.wanted).clone() };
        (wanted != *self.before).then_some(wanted)
    }

    /// Stores the new parts of the definition in the application, and in the version that the release has created.
    fn store_definition(&self, application: &mut Application, version: &mut Version) -> Result<(), Rejection> {
        // The version already has the settings that a promotion copies.
        let mut variables = variables_of(&version.settings);
        variables.extend(self.wanted.variables.clone());
        version.settings = settings_of(&variables)?;
        version.overrides.clone_from(&self.wanted.overrides);
        version.imported.clone_from(&self.imported);
        if let Some(seeds) = &self.seeds {
            version.seeds.clone_from(seeds);
        }

        application.attached.clone_from(&self.wanted.services);
        application.keep.clone_from(&self.wanted.keep);
        if application.current.is_none() {
            application.settings = settings_of(&self.wanted.variables)?;
            application.overrides.clone_from(&self.wanted.overrides);
        }
        Ok(())
    }

    /// The commands for a protocol version. Older protocol versions store the definition first, and then the release.
    pub(super) fn into_commands(self, protocol: ProtocolVersion) -> Vec<Command> {
        let has_settings = self.wanted.variables != self.before.variables;
        // New settings need this command even if it is not supported: its refusal names the pacemakers to upgrade.
        if protocol.supports(Feature::Deployments) || has_settings {
            return vec![Command::Deployment(self)];
        }

        let workspace = &self.release.workspace;
        let application = &self.release.spec.application;
        let mut commands = Vec::new();
        if protocol.supports(Feature::Definitions) {
            if let Some(wanted) = self.changed_definition() {
                commands.push(Command::Define(Define {
                    workspace: workspace.clone(),
                    application: application.clone(),
                    before: self.before.clone(),
                    wanted: Box::new(wanted),
                    operation: Operation::Prepare,
                    cron_key: None,
                    observation: None,
                }));
            }
        } else {
            for service in self.wanted.services.iter().skip(self.before.services.len()) {
                commands.push(Command::AddService(AddService {
                    workspace: workspace.clone(),
                    application: application.clone(),
                    service: service.clone(),
                }));
            }
        }

        commands.push(Command::Deploy(self.release));
        commands
    }
}
