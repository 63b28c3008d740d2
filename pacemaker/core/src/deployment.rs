//! The command that stores a deployment: its release together with the new parts of its definition, or nothing.
//!
//! `pacemaker_views::deployment` derives the command from a request. `found_data` saves the data in the instances that
//! a job replaces, and `keep_in_place` does so before a backup.

pub mod found_data;
pub mod keep_in_place;

use common::api::applications::{Observation, Seeds};
use common::digest::Digest;
use common::id::{ApplicationName, JobId, WorkspaceStub};
use common::job::StepName;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::definition::write::{settings_of, with_definition};
use crate::definition::{compare, define, invalid};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::definitions::{definition_of, variables_of};
use crate::procedures::rehearsing::{self, Rehearse};
use crate::records::applications::{Application, Version};
use crate::records::definitions::Definition;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::rehearsals::RehearsalOrder;
use crate::records::settings::Imported;
use crate::releases::deploy::Deploy;
use crate::state::State;
use crate::transition::Transition;
use crate::workspaces::lifecycle::find_workspace;

/// Stores a deployment. `pacemaker_views::deployment` prepares it.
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
    /// If given, the release is only built, and then rehearsed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rehearsal: Option<Box<RehearsalOrder>>,
}

impl LogCommand for Deployment {
    fn needs(&self) -> Option<Feature> {
        self.release.needs().or_else(|| self.rehearsal.as_ref()?.needs())
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let mut message = self.release.audit(state)?;
        if let Some(wanted) = self.changed_definition() {
            message.text = format!("{}; {}", message.text, compare::summarize(&self.before, &wanted));
        }
        if let Some(order) = &self.rehearsal {
            message.text = format!("{}; only for a rehearsal{}", message.text, rehearsing::describe_command(order));
        }
        Some(message)
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let name = &self.release.spec.application;
        let workspace = find_workspace(state, &self.release.workspace)?.id;
        let application = state
            .application_by_name(workspace, name)
            .cloned()
            .unwrap_or_else(|| Application::new(&state.counters, workspace, name.clone()));

        if definition_of(state, &application) != *self.before {
            return Err(stale(format!("`{name}` was changed at the same time: try again")));
        }
        if let Some(order) = &self.rehearsal {
            if self.release.promote || self.release.backs_up {
                return Err(invalid("a deployment with a rehearsal can neither promote its release nor back up first"));
            }
            rehearsing::checks::check_request(state, &application, order)?;
        }
        if let Some(wanted) = self.changed_definition() {
            // Only the checks are needed here: `complete` stores the parts that a deployment can change.
            with_definition(state, application, &wanted, change.author.as_deref())?;
        }

        let last_job = state.counters.job;
        let outcome =
            self.release.apply_with(change, |application, version| self.store_definition(application, version))?;
        define::observe_deployment(change, &outcome, self.observation.as_ref());

        match (&self.rehearsal, outcome) {
            (Some(order), Outcome::Job { job, application, version }) => {
                stop_after_build(change, job);
                let rehearse = Rehearse { application, release: Some(version), order: RehearsalOrder::clone(order) };
                Ok(rehearse.begin(change, last_job))
            }
            (_, outcome) => Ok(outcome),
        }
    }
}

/// Removes all steps but the build from a deployment that has just begun.
///
/// The step `services` would change production: it creates databases and extensions, and adds or removes standbys. It
/// runs when the release is promoted.
fn stop_after_build(change: &mut Transition<'_>, job: JobId) {
    if let Some(record) = change.job(job) {
        record.job.steps.retain(|step| step.name == StepName::Prepare);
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
}

/// Hides an application's running job, so that a dry run can compare with the current release. Returns that job.
///
/// Only call this on a copy of the state.
pub fn set_aside_job(state: &mut State, workspace: &WorkspaceStub, name: &ApplicationName) -> Option<JobId> {
    let id = state.deployed_to(workspace, name)?.id;
    let application = state.applications.get_mut(&id)?;
    let job = application.busy_with()?;

    application.job = None;
    application.procedure = None;
    application.switch = None;
    application.update = None;
    application.page_check = None;
    state.transfers.remove(&id);

    Some(job)
}
