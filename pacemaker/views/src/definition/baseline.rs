//! The comparison of any command: an application as it ran before, and as it will run when the command's job is done.

use common::api::backups::BackupReason;
use common::api::comparison::{Difference, Part, Risk};
use common::api::definitions::Stopped;
use common::id::{ApplicationName, Generation, JobId, VersionNumber, WorkspaceStub};
use common::job::{JobKind, StepName};
use common::manifest::service::PARAMETERS;
use common::suggestions::records_generation;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::command::{ApplyContext, Command, Define, Outcome, Rejection, ReturnToPoint};
use pacemaker_core::definition::compare::{self, Effect, Facts};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::definition::operations::union;
use pacemaker_core::definition::transfer;
use pacemaker_core::lookups::backups;
use pacemaker_core::lookups::definitions::{self, definition_of};
use pacemaker_core::lookups::deletions::{deleted_with_name, retains_bucket};
use pacemaker_core::lookups::previews::preview_source;
use pacemaker_core::lookups::rehearsals::running_rehearsal;
use pacemaker_core::lookups::scopes::scope_names;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::{Application, Version, VersionGoal};
use pacemaker_core::records::definitions::{DataSource, Definition};
use pacemaker_core::records::users::Scope;

use crate::definition::deleted::{advice_for_reused_name, reused_name};
use crate::definition::release_effects::{self, ReleaseChange, unpromoted_release_note};
use crate::definition::returning::{self, silenced_channels};
use crate::definition::risks::{endangered_data, opened_access, orphaned_parts};
use crate::definition::{definition, rollbacks, verdicts};

/// An application before a change.
#[derive(Debug)]
pub struct Baseline {
    workspace: WorkspaceStub,
    name: ApplicationName,
    running: Definition,
    current: Option<VersionNumber>,
    job: Option<JobId>,
    /// The `ReturnToPoint` command, if the change returns the application to a point.
    returning: Option<ReturnToPoint>,
    kind: ChangeKind,
    /// The number of its newest release, which is 0 before the first. None if the application did not exist.
    last_version: Option<VersionNumber>,
    was_being_published: bool,
}

/// The kinds of changes whose risks are judged differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChangeKind {
    Deployment,
    /// A change of variables, or a restart, which reads the variables of the workspace again.
    Variables,
    /// A rollback or a promotion.
    Switch,
    Undelete,
    Other,
}

impl ChangeKind {
    fn of(command: &Command) -> Self {
        if command.release().is_some() {
            Self::Deployment
        } else if matches!(command, Command::ChangeSettings(_) | Command::Restart(_)) {
            Self::Variables
        } else if matches!(command, Command::Rollback(_) | Command::RollbackTo(_) | Command::PromoteVersion(_)) {
            Self::Switch
        } else if let Command::Define(Define { operation: Operation::Transfer(DataSource::FinalBackups), .. }) = command
        {
            Self::Undelete
        } else {
            Self::Other
        }
    }

    /// True if a secret can only get an earlier value because a user has set that value again.
    const fn has_chosen_values(self) -> bool {
        matches!(self, Self::Deployment | Self::Variables)
    }
}

/// The effects that commands would have.
#[derive(Debug)]
pub struct Rehearsal {
    /// The effects on all applications.
    pub comparison: Vec<Difference>,
    /// The effects on the application whose job the commands begin; none without a job.
    pub of_job: Option<Vec<Difference>>,
}

impl Baseline {
    /// Adds the applications that a command is about to change, unless `baselines` already has them.
    pub fn record(baselines: &mut Vec<Self>, state: &State, command: &Command) {
        if let Command::Once(once) = command {
            return Self::record(baselines, state, &once.command);
        }

        let names_of = |scope| {
            let (workspace, name) = scope_names(state, scope);
            workspace.zip(name)
        };
        let mut subjects = Vec::new();
        if let Some(deploy) = command.release() {
            subjects.push((deploy.workspace.clone(), deploy.spec.application.clone()));
        } else if let Some(message) = command.audit(state) {
            subjects.extend(message.creates.or_else(|| names_of(message.scope)));
        }
        if let Command::Define(Define { operation: Operation::Transfer(DataSource::Published(original)), .. }) = command
        {
            subjects.extend(names_of(Scope::Application(*original)));
        }

        let returning = if let Command::ReturnToPoint(command) = command { Some(*command) } else { None };
        for (workspace, name) in subjects {
            if baselines.iter().any(|baseline| baseline.workspace == workspace && baseline.name.is_same(name.as_str()))
            {
                continue;
            }

            let application = state.deployed_to(&workspace, &name);
            baselines.push(Self {
                running: definition(state, &workspace, &name),
                current: application.and_then(|application| application.current),
                job: application.and_then(|application| application.job),
                kind: ChangeKind::of(command),
                last_version: application.map(|application| VersionNumber(application.last_version)),
                was_being_published: application
                    .is_some_and(|application| release_effects::is_being_published(state, application.id)),
                workspace,
                name,
                returning,
            });
        }
    }

    /// The effects of the commands that have been applied since this baseline was recorded.
    pub fn compare(&self, state: &State, reports: &NodeReports) -> Vec<Difference> {
        let effects = match state.deployed_to(&self.workspace, &self.name) {
            Some(application) => self.judged_effects(state, application, reports),
            None => compare::differences(&self.running, &Definition::default()),
        };
        effects.into_iter().map(|effect| effect.on(&self.workspace, &self.name)).collect()
    }

    /// The effects on an application that exists now, with the risks that depend on the kind of change.
    fn judged_effects(&self, state: &State, application: &Application, reports: &NodeReports) -> Vec<Effect> {
        let mut effects = self.effects(state, application, reports);
        if self.last_version.is_none() && self.kind != ChangeKind::Undelete {
            effects.extend(reused_name(state, application));
        }

        // A switch creates a release only to keep replaced secrets, which its summary says.
        if self.kind == ChangeKind::Switch {
            let created = application.versions.values().filter(|version| Some(version.number) > self.last_version);
            effects.extend(created.filter_map(|version| version.change.clone()).map(|text| Effect::note(text, None)));
        }

        // A preview is disposable, and a new pull request could get the same definition without any warning.
        if self.kind == ChangeKind::Deployment && preview_source(state, application).is_some() {
            for effect in &mut effects {
                effect.risk = effect.risk.filter(|risk| *risk == Risk::RequestsWait);
            }
        }
        effects
    }

    /// Notes about existing servers for which the manifest now names another version.
    fn kept_versions(&self, state: &State, owner: &Application, next: &Definition) -> Vec<Effect> {
        next.used_services()
            .filter_map(|service| {
                let name = &service.name;
                let major = service.version?;
                let present_major = state.server_of(owner.id, name)?.server_major;
                let was_named_before =
                    self.running.used_services().any(|old| old.name == *name && old.version == Some(major));
                // The server of a failed first deployment may not have reported its version.
                let is_unknown = present_major.is_none() && owner.current.is_none();
                if was_named_before || is_unknown || present_major == Some(major) {
                    return None;
                }

                let application = state.application_argument(owner.id);
                let advice = match present_major {
                    Some(present) if present > major => format!("PostgreSQL {present} cannot be downgraded"),
                    _ => format!("run `pm service upgrade {application} {name} --to {major}`"),
                };
                Some(Effect::note(format!("the server of `{name}` keeps its version: {advice}"), None))
            })
            .collect()
    }

    fn effects(&self, state: &State, application: &Application, reports: &NodeReports) -> Vec<Effect> {
        let new_job = state.running_job(application).map(|record| &record.job).filter(|job| Some(job.id) != self.job);
        let started = new_job.and_then(|job| application.versions.get(&job.version_number));
        let switches = new_job.is_some_and(|job| job.steps.iter().any(|step| step.name == StepName::Promote));
        let next = if switches && started.is_some() { started } else { application.current_version() };

        let mut wanted = definition_of(state, application);
        if let Some(next) = next {
            wanted = definitions::rolled_back(wanted, next);
        }
        let mut notes = self.transfer_effects(state, application, &mut wanted);
        notes.extend(self.protection_effects(state, application, &mut wanted));

        let mut effects = compare::differences(&self.running, &wanted);
        effects.retain(|effect| effect.part != Part::InheritedVariable || !records_generation(&effect.name));
        effects.extend(repository_options(&self.running, &wanted));
        effects.extend(notes);
        effects.extend(self.kept_versions(state, application, &wanted));

        // The rules of commands apply at once, and stay if the release fails.
        let meanwhile = Definition { access: wanted.access.clone(), ..self.running.clone() };
        effects.extend(union(opened_access(&self.running, &wanted), opened_access(&self.running, &meanwhile)));
        let argument = state.application_argument(application.id);
        effects.extend(endangered_data(&self.running, &wanted, &argument));
        effects.extend(orphaned_parts(&self.running, &wanted, &argument));

        let current = self.current.and_then(|number| application.versions.get(&number));
        if let Some(current) = current
            && let Some(next) = next
        {
            let change = ReleaseChange { state, application, current, next };
            // The build for a rehearsal starts nothing.
            let is_rehearsed = |version: &Version| {
                running_rehearsal(state, application.id).is_some_and(|work| work.report.release == Some(version.number))
            };
            let starting =
                started.filter(|version| switches || (version.goal == VersionGoal::Running && !is_rehearsed(version)));
            let start = ReleaseChange { next: starting.unwrap_or(next), ..change };
            if self.returning.is_none() && !self.kind.has_chosen_values() {
                effects.extend(rollbacks::revived_secrets(&start));
            }
            if self.returning.is_none_or(|command| command.keeps_data) {
                effects.extend(verdicts::unsafe_rollback(&start).or_else(|| rollbacks::migrated_data(&start)));
            }
            effects.extend(verdicts::failed_release(&start));

            effects.extend(start.undeployed_files());
            effects.extend(change.written_files(&self.running, reports));
            if switches {
                effects.extend(change.switch_effects());
            } else if new_job.is_some_and(|job| job.kind == JobKind::Deploy) {
                effects.extend(started.map(unpromoted_release_note));
            }
        }

        effects
    }

    /// The effects that only a protected application has.
    fn protection_effects(&self, state: &State, application: &Application, wanted: &mut Definition) -> Vec<Effect> {
        let mut effects = match self.returning {
            Some(command) => returning::return_effects(state, application, command, &self.running, wanted),
            None => Vec::new(),
        };
        if application.protection.is_some() {
            effects.extend(silenced_channels(&self.running, wanted));
        }
        effects
    }

    /// Completes `wanted` with what follows a copy of data, and describes that copy.
    fn transfer_effects(&self, state: &State, application: &Application, wanted: &mut Definition) -> Vec<Effect> {
        let mut effects = self.original_effects(state, application, wanted);
        effects.extend(self.target_effects(state, application, wanted));
        effects
    }

    /// The part of `transfer_effects` for an application that is being published.
    fn original_effects(&self, state: &State, application: &Application, wanted: &mut Definition) -> Vec<Effect> {
        let mut effects = Vec::new();
        if self.was_being_published || !release_effects::is_being_published(state, application.id) {
            return effects;
        }

        wanted.domains.clear();
        wanted.stopped = self.running.stopped.or(Some(Stopped::Background));
        if application.protection.is_some() {
            let text = "its domains go to the copy, which does not get its protection";
            effects.push(Effect::note(text, Some(Risk::LosesData)));
        }

        let copied = backups::copied_services(state, application);
        if !copied.is_empty() {
            effects
                .push(Effect::note("it stops while its data is copied, and requests wait", Some(Risk::RequestsWait)));
        }
        for service in wanted.used_services() {
            if service.plugin.as_str() != PARAMETERS && !copied.contains(&service.name) {
                let text = format!("the data of `{}` cannot be copied", service.name);
                effects.push(Effect::note(text, Some(Risk::LosesData)));
            }
        }

        if wanted.repository.is_some() {
            effects.push(Effect::note("its repository stays connected to it, not to the copy", None));
        }
        effects
    }

    /// The part of `transfer_effects` for the application that gets the data.
    fn target_effects(&self, state: &State, application: &Application, wanted: &mut Definition) -> Vec<Effect> {
        let mut effects = Vec::new();
        let Some(transfer) = state.transfers().get(&application.id).filter(|transfer| Some(transfer.job) != self.job)
        else {
            return effects;
        };

        wanted.stopped = transfer.on_success;
        if let DataSource::Published(original) = transfer.source
            && let Some(original) = state.applications().get(&original)
        {
            wanted.domains.extend(definition_of(state, original).domains);
            if self.current.is_some() {
                effects.push(Effect::note(
                    "this replaces its release and its data, but not its access rules",
                    Some(Risk::LosesData),
                ));
            }
        }

        if transfer.source == DataSource::FinalBackups {
            let without_backup = wanted.used_services().filter(|service| {
                let has_its_bucket = application.account_owners.contains_key(&service.name)
                    && retains_bucket(state, application.id, service);
                service.has_data()
                    && !has_its_bucket
                    && transfer::backup_for(state, application.id, &service.name, BackupReason::Deletion).is_none()
            });
            effects.extend(
                without_backup
                    .map(|service| Effect::note(format!("`{}` has no backup, and starts empty", service.name), None)),
            );

            // The last one is the application that comes back.
            let mut others = deleted_with_name(state, application.workspace, &application.name);
            others.pop();
            effects.extend(advice_for_reused_name(state, application, &others).map(|text| Effect::note(text, None)));
        }

        let routes = wanted
            .types()
            .flat_map(|spec| &spec.rules.routes)
            .filter_map(|route| Some((&route.path, route.application.as_ref()?)));
        let dead_routes = routes.filter(|(_, target)| state.deployed_to(&self.workspace, target).is_none());
        effects.extend(dead_routes.map(|(path, target)| {
            Effect::note(format!("{path} leads to `{target}`, which is not in this workspace"), None)
        }));

        effects
    }
}

/// Applies a command to a copy of the state. Returns its effects.
///
/// # Errors
/// Its refusal.
pub fn rehearse(
    mut state: State,
    command: &Command,
    now: Timestamp,
    reports: &NodeReports,
) -> Result<Rehearsal, Rejection> {
    let mut baselines = Vec::new();
    Baseline::record(&mut baselines, &state, command);
    let outcome = apply_next(&mut state, command, now)?;

    let comparison: Vec<Difference> = baselines.iter().flat_map(|baseline| baseline.compare(&state, reports)).collect();
    let Outcome::Job { application, .. } = outcome else {
        return Ok(Rehearsal { comparison, of_job: None });
    };

    // The viewers of a job must not learn about another workspace.
    let (workspace, _) = scope_names(&state, Scope::Application(application));
    let visible = comparison.iter().filter(|effect| Some(&effect.workspace) == workspace.as_ref());
    Ok(Rehearsal { of_job: Some(visible.cloned().collect()), comparison })
}

/// Applies a command to a copy of the state, as if it were the next in the log.
///
/// # Errors
/// As [`State::apply`].
pub fn apply_next(state: &mut State, command: &Command, now: Timestamp) -> Result<Outcome, Rejection> {
    let index = Generation(state.applied().0.saturating_add(1));
    state.apply(command, &ApplyContext { now, index })
}

/// The options of the repository that differ. They are not among the `differences`, whose summary is stored, and
/// so must be the same in older agents.
fn repository_options(definition: &Definition, wanted: &Definition) -> Vec<Effect> {
    match (&definition.repository, &wanted.repository) {
        (Some(old), Some(new)) => compare::compare(Facts::of_repository(old), Facts::of_repository(new)),
        (None, _) | (_, None) => Vec::new(),
    }
}
