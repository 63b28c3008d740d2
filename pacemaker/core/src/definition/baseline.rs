//! The comparison of any command: an application as it ran before, and as it will run when the command's job is done.

use common::api::backups::BackupReason;
use common::api::comparison::{Difference, Risk};
use common::api::definitions::Stopped;
use common::id::{ApplicationId, ApplicationName, Generation, JobId, VersionNumber, WorkspaceStub};
use common::job::{JobKind, StepName};
use common::manifest::service::PARAMETERS;
use common::time::Timestamp;

use super::compare::Effect;
use super::define::{Define, Operation};
use super::release_effects::{ReleaseChange, unpromoted};
use super::returning::silenced_channels;
use super::risks::{endangered_data, opened_access};
use crate::command::{Command, ReturnToPoint};
use crate::node_reports::NodeReports;
use crate::records::applications::{Application, VersionGoal};
use crate::records::definitions::{DataSource, Definition};
use crate::records::outcome::{ApplyContext, Outcome, Rejection};
use crate::records::users::Scope;
use crate::state::State;

/// An application before a change.
#[derive(Debug)]
pub struct Baseline {
    workspace: WorkspaceStub,
    name: ApplicationName,
    running: Definition,
    current: Option<VersionNumber>,
    job: Option<JobId>,
    /// The command, if the application returns to a point.
    returning: Option<ReturnToPoint>,
}

/// The effects that commands would have.
#[derive(Debug)]
pub struct Rehearsal {
    /// The effects on all applications.
    pub comparison: Vec<Difference>,
    /// The effects on the application whose job they begin; none without a job.
    pub of_job: Option<Vec<Difference>>,
}

impl Baseline {
    /// Adds the applications that a command is about to change, unless `known` has them.
    pub fn record(known: &mut Vec<Self>, state: &State, command: &Command) {
        let names_of = |scope| {
            let (workspace, name) = state.scope_names(scope);
            workspace.zip(name)
        };
        let mut subjects = Vec::new();
        if let Command::Once(once) = command {
            return Self::record(known, state, &once.command);
        } else if let Some(deploy) = command.release() {
            subjects.push((deploy.workspace.clone(), deploy.spec.application.clone()));
        } else if let Some(message) = command.rules().audit(state) {
            subjects.extend(message.creates.or_else(|| names_of(message.scope)));
        }
        if let Command::Define(Define { operation: Operation::Transfer(DataSource::Published(original)), .. }) = command
        {
            subjects.extend(names_of(Scope::Application(*original)));
        }
        let returning = if let Command::ReturnToPoint(command) = command { Some(*command) } else { None };
        for (workspace, name) in subjects {
            if !known.iter().any(|one| one.workspace == workspace && one.name.is_same(name.as_str())) {
                let (current, job) =
                    state.deployed_to(&workspace, &name).map(|one| (one.current, one.job)).unwrap_or_default();
                known.push(Self {
                    running: state.definition(&workspace, &name),
                    workspace,
                    name,
                    current,
                    job,
                    returning,
                });
            }
        }
    }

    /// The effects of the commands that have been applied since.
    pub fn compare(&self, state: &State, reports: &NodeReports) -> Vec<Difference> {
        let effects = match state.deployed_to(&self.workspace, &self.name) {
            Some(application) => self.effects(state, application, reports),
            None => self.running.differences(&Definition::default()),
        };
        let differences = effects.into_iter().map(|effect| effect.on(&self.workspace, &self.name));
        differences.collect()
    }

    /// Notes about existing servers for which the manifest now names another version.
    fn kept_versions(&self, state: &State, owner: &Application, next: &Definition) -> Vec<Effect> {
        let notes = next.used_services().filter_map(|service| {
            let (name, major) = (&service.name, service.version?);
            let present = state.server_of(owner.id, name)?.server_major;
            let mut before = self.running.used_services();
            let is_known = before.any(|old| old.name == *name && old.version == Some(major));
            let typed = state.typed(owner.id);
            let advice = match present.filter(|present| *present > major) {
                Some(present) => format!("PostgreSQL {present} cannot be downgraded"),
                None => format!("run `pm service upgrade {typed} {name} --to {major}`"),
            };
            let text = format!("the server of `{name}` keeps its version: {advice}");
            (!is_known && present != Some(major)).then(|| Effect::note(text, None))
        });
        notes.collect()
    }

    fn effects(&self, state: &State, application: &Application, reports: &NodeReports) -> Vec<Effect> {
        let job = state.running_job(application).map(|record| &record.job).filter(|job| Some(job.id) != self.job);
        let started = job.and_then(|job| application.versions.get(&job.version_number));
        let switches = job.is_some_and(|job| job.steps.iter().any(|step| step.name == StepName::Promote));
        let next = started.filter(|_| switches).or_else(|| application.current_version());
        let mut wanted = next.into_iter().fold(state.definition_of(application), Definition::rolled_back);
        let mut notes = self.transfer_effects(state, application, &mut wanted);
        notes.extend(self.protection_effects(state, application, &mut wanted));
        let mut effects = self.running.differences(&wanted);
        effects.extend(self.running.repository_options(&wanted));
        effects.extend(notes);
        effects.extend(self.kept_versions(state, application, &wanted));
        // The rules of commands apply at once, and stay if the release fails.
        let meanwhile = Definition { access: wanted.access.clone(), ..self.running.clone() };
        effects.extend(super::operations::union(
            opened_access(&self.running, &wanted),
            opened_access(&self.running, &meanwhile),
        ));
        effects.extend(endangered_data(&self.running, &wanted, &state.typed(application.id)));
        let current = self.current.and_then(|number| application.versions.get(&number));
        if let Some((current, next)) = current.zip(next) {
            let change = ReleaseChange { state, application, current, next };
            let starts = started.filter(|one| one.goal == VersionGoal::Running || switches);
            let starts = ReleaseChange { next: starts.unwrap_or(next), ..change };
            if self.returning.is_none() {
                effects.extend(starts.revived_secrets());
            }
            if self.returning.is_none_or(|command| command.keeps_data) {
                effects.extend(starts.migrated_data());
            }
            effects.extend(starts.undeployed_files());
            effects.extend(change.written_files(&self.running, reports));
            if switches {
                effects.extend(change.switch_effects());
            } else if job.is_some_and(|job| job.kind == JobKind::Deploy) {
                effects.extend(started.map(unpromoted));
            }
        }
        effects
    }

    /// The effects that only a protected application has.
    fn protection_effects(&self, state: &State, application: &Application, wanted: &mut Definition) -> Vec<Effect> {
        let point = self.returning.and_then(|command| Some((application.point(command.point)?, !command.keeps_data)));
        let mut effects =
            point.map_or_else(Vec::new, |point| state.return_effects(application, point, &self.running, wanted));
        if application.protection.is_some() {
            effects.extend(silenced_channels(&self.running, wanted));
        }
        effects
    }

    /// Completes `wanted` with what follows a copy of data, and describes that copy.
    fn transfer_effects(&self, state: &State, application: &Application, wanted: &mut Definition) -> Vec<Effect> {
        let mut effects = Vec::new();
        if state.is_being_published(application.id) {
            wanted.domains.clear();
            wanted.stopped = self.running.stopped.or(Some(Stopped::Background));
            if application.protection.is_some() {
                let text = "its domains go to the copy, which does not get its protection";
                effects.push(Effect::note(text, Some(Risk::LosesData)));
            }
            let copied = state.copied_services(application);
            if !copied.is_empty() {
                effects.push(Effect::note(
                    "it stops while its data is copied, and requests wait",
                    Some(Risk::RequestsWait),
                ));
            }
            let others =
                wanted.used_services().filter(|one| one.plugin.as_str() != PARAMETERS && !copied.contains(&one.name));
            effects.extend(others.map(|one| {
                Effect::note(format!("the data of `{}` cannot be copied", one.name), Some(Risk::LosesData))
            }));
            effects.extend(
                wanted
                    .repository
                    .iter()
                    .map(|_| Effect::note("its repository stays connected to it, not to the copy", None)),
            );
        }
        effects.extend(self.target_effects(state, application, wanted));
        effects
    }

    /// The same for the application that gets the data.
    fn target_effects(&self, state: &State, application: &Application, wanted: &mut Definition) -> Vec<Effect> {
        let mut effects = Vec::new();
        let Some(transfer) = state.transfers.get(&application.id).filter(|one| Some(one.job) != self.job) else {
            return effects;
        };
        wanted.stopped = transfer.on_success;
        if let DataSource::Published(original) = transfer.source
            && let Some(original) = state.applications.get(&original)
        {
            wanted.domains.extend(state.definition_of(original).domains);
            if self.current.is_some() {
                effects.push(Effect::note(
                    "this replaces its release and its data, but not its access rules",
                    Some(Risk::LosesData),
                ));
            }
        }
        if transfer.source == DataSource::FinalBackups {
            let empty = wanted.used_services().filter(|one| {
                one.has_data() && state.backup_for(application.id, &one.name, BackupReason::Deletion).is_none()
            });
            effects.extend(empty.map(|one| {
                Effect::note(format!("`{}` has no backup, and starts empty", one.name), Some(Risk::LosesData))
            }));
        }
        let routes = wanted
            .types()
            .flat_map(|one| &one.rules.routes)
            .filter_map(|route| Some((&route.path, route.application.as_ref()?)));
        let dead = routes.filter(|(_, other)| state.deployed_to(&self.workspace, other).is_none());
        effects.extend(dead.map(|(path, other)| {
            Effect::note(format!("{path} leads to `{other}`, which is not in this workspace"), None)
        }));
        effects
    }
}

impl State {
    /// Applies commands to this copy of the state. Returns the outcome of the last, and the effects of all.
    ///
    /// # Errors
    /// The first refusal.
    pub fn rehearse(
        mut self,
        commands: &[Command],
        now: Timestamp,
        reports: &NodeReports,
    ) -> Result<Rehearsal, Rejection> {
        let (mut baselines, mut outcome) = (Vec::new(), Outcome::Done);
        for command in commands {
            Baseline::record(&mut baselines, &self, command);
            outcome = self.apply_next(command, now)?;
        }
        let effects = baselines.iter().flat_map(|baseline| baseline.compare(&self, reports));
        let comparison: Vec<Difference> = effects.collect();
        let Outcome::Job { application, .. } = outcome else {
            return Ok(Rehearsal { comparison, of_job: None });
        };
        // The viewers of a job must not learn about another workspace.
        let (workspace, _) = self.scope_names(Scope::Application(application));
        let own = comparison.iter().filter(|effect| Some(&effect.workspace) == workspace.as_ref());
        Ok(Rehearsal { of_job: Some(own.cloned().collect()), comparison })
    }

    /// Applies a command to a copy of the state, as if it were the next in the log.
    ///
    /// # Errors
    /// As [`apply`](Self::apply).
    pub fn apply_next(&mut self, command: &Command, now: Timestamp) -> Result<Outcome, Rejection> {
        let index = Generation(self.applied.0.saturating_add(1));
        self.apply(command, &ApplyContext { now, index })
    }

    pub(super) fn is_being_published(&self, id: ApplicationId) -> bool {
        self.transfers.values().any(|one| one.source == DataSource::Published(id))
    }
}
