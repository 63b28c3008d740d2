//! The command that gives an application a whole definition, with a release if its processes change.

use std::collections::BTreeMap;

use common::api::VersionState;
use common::api::applications::Observation;
use common::id::{ApplicationId, ApplicationName, VersionNumber, WorkspaceStub};
use common::job::{JobKind, StepName};
use common::protocol::Feature;
use common::secret::Secret;
use serde::{Deserialize, Serialize};

use crate::applications::checks::check_idle;
use crate::applications::delete;
use crate::definition::deleted::UNDELETE_DESCRIPTION;
use crate::definition::transfer::{begin_transfer, check_transfer};
use crate::definition::undelete::{begin_undelete, check_undelete};
use crate::definition::write::{self, with_definition, write_definition};
use crate::definition::{compare, previews};
use crate::jobs::lifecycle::waiting_step;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::definitions::definition_of;
use crate::lookups::jobs;
use crate::lookups::plans;
use crate::records::applications::{Application, VersionGoal};
use crate::records::definitions::{Code, DataSource, Definition, DefinitionUndo};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::procedures::{FirstStart, FirstStartStage, Procedure, Work};
use crate::releases::change::add_application;
use crate::releases::deploy::Deploy;
use crate::scaling::scale::Scale;
use crate::state::State;
use crate::transition::Transition;
use crate::workspaces::lifecycle::find_workspace;

/// Replaces the definition of an application, which need not exist yet.
/// `pacemaker_views::definition::compile` prepares it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Define {
    /// The workspace.
    pub workspace: WorkspaceStub,
    /// The application.
    pub application: ApplicationName,
    /// Fence: the definition that `wanted` was derived from.
    pub before: Box<Definition>,
    /// The new definition. A blank definition removes an application that was never deployed.
    pub wanted: Box<Definition>,
    /// The operation that derived it.
    pub operation: Operation,
    /// The key that signs cron requests, as in [`Deploy`].
    pub cron_key: Option<Secret>,
    /// If given, the job of the release ends with its observation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observation: Option<Observation>,
    /// For an undelete, the ID that the deleted application had. The default is the last one of this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undeletes: Option<ApplicationId>,
}

/// The operations that replace a definition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Operation {
    /// A change by a user.
    Edit,
    /// A change by a user, in a release that starts next to the current release.
    Try,
    /// A change by a user, as a safe update, which backs up the data first.
    Update,
    /// A change for the deployment that follows.
    Prepare,
    /// The code of this release runs with the current settings.
    Reuse(VersionNumber),
    /// A preview gets this definition from its original.
    Follow(Box<Definition>),
    /// A deployment that ends with a copy of data.
    Transfer(DataSource),
}

impl LogCommand for Define {
    fn needs(&self) -> Option<Feature> {
        if self.wanted.types().any(|spec| !spec.public_files.is_empty()) {
            return Some(Feature::PublicFiles);
        }
        if self.wanted.types().flat_map(|spec| &spec.crons).any(|cron| cron.lets_sleep) {
            return Some(Feature::CronsThatLetSleep);
        }
        let is_for_templates =
            matches!(self.operation, Operation::Transfer(DataSource::Scrubbed(_) | DataSource::Template(_)));
        if is_for_templates || self.wanted.previews.options != self.before.previews.options {
            return Some(Feature::SafePreviews);
        }
        if self.wanted.domains.values().any(|domain| domain.primary.is_some()) {
            return Some(Feature::PrimaryDomains);
        }
        self.undeletes.is_some().then_some(Feature::CompleteUndeletes)
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        AuditMessage::named(state, &self.workspace, &self.application, self.describe())
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let workspace = find_workspace(state, &self.workspace)?.id;
        let existing = state.application_by_name(workspace, &self.application);
        let application =
            existing.cloned().unwrap_or_else(|| Application::new(&state.counters, workspace, self.application.clone()));
        let id = application.id;
        let is_new = existing.is_none();

        check_idle(&application)?;
        application.check_scrubbed()?;
        if definition_of(state, &application) != *self.before {
            return Err(stale(format!("`{}` was changed at the same time: try again", self.application)));
        }
        let defined = with_definition(state, application, &self.wanted, change.author.as_deref())?;
        if let Operation::Transfer(source) = self.operation {
            check_transfer(state, &defined, source)?;
        }
        if self.is_undelete() {
            check_undelete(state, &defined, self.undeletes)?;
        }

        let outcome = match &self.wanted.code {
            Some(code) if self.needs_release() => {
                let outcome = self.deploy_code(change, code)?;
                observe_deployment(change, &outcome, self.observation.as_ref());
                outcome
            }
            Some(_) => {
                Scale { application: id, quantities: self.wanted.quantities.clone() }.apply_definition(change)?
            }
            None if defined.versions.is_empty() && *self.wanted == Definition::default() => {
                delete::remove_application(change, id);
                return Ok(Outcome::Done);
            }
            None if is_new => {
                add_application(change, defined.clone());
                Outcome::Done
            }
            None => Outcome::Done,
        };

        if let Outcome::Job { job, .. } = outcome
            && self.before.code.is_some()
            && let Some(record) = change.job(job)
        {
            record.undo = Some(Box::new(DefinitionUndo {
                services: self.before.services.clone(),
                keep: self.before.keep.clone(),
                followed: defined.followed.clone(),
            }));
        }

        write_definition(change, defined, &self.before, &self.wanted);
        match &self.operation {
            Operation::Edit | Operation::Try | Operation::Update | Operation::Prepare | Operation::Reuse(_) => {}
            Operation::Follow(original) => previews::record_followed(change, id, (**original).clone()),
            Operation::Transfer(source) => begin_transfer(change, id, *source, self.before.stopped),
        }
        if self.is_undelete() {
            begin_undelete(change, id, self.undeletes);
        }

        Ok(outcome)
    }
}

impl Define {
    fn is_undelete(&self) -> bool {
        self.operation == Operation::Transfer(DataSource::FinalBackups)
    }

    fn needs_release(&self) -> bool {
        let before = &self.before;
        let wanted = &self.wanted;
        matches!(self.operation, Operation::Reuse(_) | Operation::Transfer(_))
            || before.code != wanted.code
            || before.variables != wanted.variables
            || before.overrides != wanted.overrides
    }

    fn describe(&self) -> String {
        match &self.operation {
            Operation::Edit | Operation::Try | Operation::Update | Operation::Prepare => {
                compare::summarize(&self.before, &self.wanted)
            }
            Operation::Reuse(release) => {
                format!("ran the code of release {release} with the current settings")
            }
            Operation::Follow(_) => "followed its original".to_owned(),
            Operation::Transfer(DataSource::Published(_)) => "published it from another workspace".to_owned(),
            Operation::Transfer(DataSource::Previewed(_)) => "copied the data of its original".to_owned(),
            Operation::Transfer(DataSource::Scrubbed(_)) => "loaded the scrubbed data".to_owned(),
            Operation::Transfer(DataSource::Template(_)) => "cloned the data of a template".to_owned(),
            Operation::Transfer(DataSource::FinalBackups) => UNDELETE_DESCRIPTION.to_owned(),
        }
    }

    fn deployment(&self, code: &Code) -> Deploy {
        let mut spec = code.spec.clone();
        for instance_type in &mut spec.instance_types {
            let quantity = self.wanted.quantities.get(&instance_type.name).copied().unwrap_or(instance_type.quantity);
            instance_type.quantity =
                instance_type.scale.as_ref().map_or(quantity, |scale| scale.clamp_quantity(quantity));
        }

        Deploy {
            workspace: self.workspace.clone(),
            spec,
            manifest: code.manifest.clone(),
            source: code.source.digest.clone(),
            promote: self.operation != Operation::Try,
            cron_key: self.cron_key.clone(),
            revision: code.revision.clone(),
            package: code.package.as_ref().map(|package| package.digest.clone()),
            origin: None,
            settings_of: None,
            secrets: BTreeMap::new(),
            backs_up: self.operation == Operation::Update,
        }
    }

    /// Deploys the wanted code with the wanted settings.
    fn deploy_code(&self, change: &mut Transition<'_>, code: &Code) -> Result<Outcome, Rejection> {
        let settings = write::settings_of(&self.wanted.variables)?;
        let outcome = self.deployment(code).apply(change)?;
        let Outcome::Job { application: id, version: number, .. } = outcome else {
            return Ok(outcome);
        };
        let Some(application) = change.application(id) else {
            return Ok(outcome);
        };

        let repeated = application.versions.range(..number).map(|(_, version)| version).rfind(|version| {
            code.package.is_some() && version.package == code.package && version.manifest == code.manifest
        });
        let repeats = repeated.map(|version| version.repeats.unwrap_or(version.number));
        let is_current = self.before.code.as_ref().is_some_and(|before| before.package == code.package);
        let mut has_run =
            self.operation == Operation::Edit && !is_current && repeated.is_some_and(|version| !version.is_untried);

        if let Operation::Reuse(release) = self.operation
            && let Some(reused) = application.versions.get_mut(&release)
        {
            has_run = !reused.is_untried;
            // If the reused release only ran for a test, the new release takes its place.
            if !has_run && reused.goal == VersionGoal::Running && application.rules.trial.is_none() {
                reused.goal = VersionGoal::Registered;
                reused.state = VersionState::Ready;
            }
        }

        if let Some(version) = application.versions.get_mut(&number) {
            version.settings = settings;
            version.overrides.clone_from(&self.wanted.overrides);
            version.repeats = repeats;
            version.change = Some(self.describe());
            version.has_sandbox = code.has_sandbox || repeats.is_none();
            // As in a rollback, older migrations must not run on newer data.
            version.is_released = has_run;
        }
        if has_run
            && let Some(job) = application.job
            && let Some(record) = change.job(job)
        {
            record.job.kind = JobKind::Rollback;
        }

        Ok(outcome)
    }
}

/// Adds a last step to a deployment that has just begun, in which its release is observed.
pub(crate) fn observe_deployment(change: &mut Transition<'_>, outcome: &Outcome, observation: Option<&Observation>) {
    let (&Outcome::Job { job, .. }, Some(observation)) = (outcome, observation) else {
        return;
    };

    let is_first = jobs::release_of(change.state, job).is_some_and(|(application, version)| {
        application.current.is_none() && (observation.is_concluded || plans::is_observed(change.state, &version.spec))
    });

    if let Some(record) = change.job(job) {
        record.job.steps.push(waiting_step(StepName::Observe));
    }

    let work =
        Work::FirstStart(FirstStart { observation: observation.clone(), is_first, stage: FirstStartStage::Deploying });
    change.state.procedures.insert(job, Procedure::new(work));
}
