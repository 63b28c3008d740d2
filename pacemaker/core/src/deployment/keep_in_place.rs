//! Keeps the data that hearts have found without a new release, so that a backup can read it.
//!
//! ```text
//! all versions keep the paths ─► Stop ─► Start: the heart carries the files over ─► Healthy ─► a deletion continues
//! ```
//! The same instances start again, so they still have their other files, and a rollback still finds the previous
//! release. Routers hold the requests meanwhile.

use common::application::keep::{self, KeptPath};
use common::id::{ApplicationId, InstanceId, NodeId};
use common::job::{JobKind, StepName};
use common::plan::PlanItem;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use super::found_data::{FoundData, SearchResult, add_found_paths, keepable_data};
use crate::applications::checks::check_idle;
use crate::applications::delete::DeleteApplication;
use crate::jobs::lifecycle::begin_job;
use crate::jobs::story;
use crate::kept_paths::{bind_versions_to_node, carry_over};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::backups::check_final_backups;
use crate::records::applications::{Application, Version, VersionTarget};
use crate::records::instances::Instance;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::services::remember_services;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Keeps what the running instances of the current release have written, and restarts them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepInPlace {
    /// The application.
    pub application: ApplicationId,
    /// What the hearts have found.
    pub results: Vec<SearchResult>,
}

impl LogCommand for KeepInPlace {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::FoundFilesInBackups)
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let files = keepable_files(state, state.applications.get(&self.application)?, &self.results)?;
        let text = format!("began keeping {}", truncate_message(&keep::describe(&files.paths)));
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        check_idle(change.state.find_application(self.application)?)?;
        let files = self.check_files(change.state)?;

        begin_keeping(change, &files);
        let outcome = begin_job(change, JobKind::Start, files.target, &RESTART_STEPS);
        add_notice(change, &outcome, &files);
        Ok(outcome)
    }
}

impl KeepInPlace {
    fn check_files(&self, state: &State) -> Result<KeepableFiles, Rejection> {
        let application = state.find_application(self.application)?;
        keepable_files(state, application, &self.results)
            .ok_or_else(|| stale("the instances have changed since their files were searched"))
    }
}

/// Keeps what the running instances have written, and then deletes the application with final backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepAndDelete(pub KeepInPlace);

impl KeepAndDelete {
    /// The same deletion for an application without found files.
    pub(crate) const fn deletion(&self) -> DeleteApplication {
        DeleteApplication { application: self.0.application }
    }
}

impl LogCommand for KeepAndDelete {
    fn needs(&self) -> Option<Feature> {
        self.0.needs()
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        self.deletion().audit(state)
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let deletion = self.deletion();
        check_final_backups(change.state, deletion.check(change.state)?)?;
        let files = self.0.check_files(change.state)?;

        begin_keeping(change, &files);
        let first_steps = Vec::from_iter(RESTART_STEPS.into_iter().chain([StepName::BackUp]));
        let outcome = deletion.begin(change, &first_steps)?;
        add_notice(change, &outcome, &files);
        Ok(outcome)
    }
}

/// The steps after which the files are in the kept paths.
const RESTART_STEPS: [StepName; 3] = [StepName::Stop, StepName::Start, StepName::Healthy];

/// The found files that the current release can begin to keep.
#[derive(Debug)]
struct KeepableFiles {
    /// The paths that were not kept before.
    paths: Vec<KeptPath>,
    /// The instances that have the files.
    writers: Vec<InstanceId>,
    /// The node of these instances.
    node: NodeId,
    target: VersionTarget,
}

/// The data that [`KeepInPlace`] would keep. It leaves out the instances that do not run, because files reach a kept
/// path only when an instance starts.
pub fn running_data(state: &State, application: &Application, results: &[SearchResult]) -> Option<FoundData> {
    if !state.supports(Feature::FoundFilesInBackups) || application.serves.is_some() {
        return None;
    }

    let current = application.current_version()?;
    let running = results.iter().filter(|(id, ..)| is_running(state, current, *id)).cloned().collect();
    keepable_data(state, application, current, running)
}

fn keepable_files(state: &State, application: &Application, results: &[SearchResult]) -> Option<KeepableFiles> {
    let found = running_data(state, application, results)?;

    let (_, node, _) = *found.writers.first()?;
    Some(KeepableFiles {
        paths: found.paths,
        writers: found.writers.iter().map(|(id, ..)| *id).collect(),
        node,
        target: VersionTarget::new(application.id, application.current?),
    })
}

/// True for an instance of this version that should have a process, even if it is asleep.
pub fn is_running(state: &State, version: &Version, id: InstanceId) -> bool {
    version.instances.contains(&id) && state.instances.get(&id).is_some_and(Instance::wants_process)
}

fn begin_keeping(change: &mut Transition<'_>, files: &KeepableFiles) {
    let target = files.target;
    add_found_paths(change, target.application, &files.paths);
    if let Some(application) = change.application(target.application) {
        application.exclusive_owner = application.current;

        let preferred = if files.writers.len() > 1 { files.writers.first() } else { None };
        application.carry_over.preferred = preferred.map(|id| (target.version, *id));
    }

    bind_versions_to_node(change, target.application, Some(files.node));
    carry_over(change, target, files.paths.clone());
    remember_services(change, target);
}

fn add_notice(change: &mut Transition<'_>, outcome: &Outcome, files: &KeepableFiles) {
    if let Outcome::Job { job, .. } = outcome {
        let description = keep::describe_found(&files.paths, &[]);
        let text = format!("{description}, so that backups have these files; from now on, {}", keep::COST_NOTICE);
        story::add_findings(change, *job, &[PlanItem::notice(text)]);
    }
}
