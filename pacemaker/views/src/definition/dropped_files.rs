//! Decides what becomes of written files in a change that would drop them, or start another instance without them.
//!
//! ```text
//! command ─► CheckedChange::of_command ─► the nodes are asked ─► decide: continue, keep first, wait, or stop
//! ```
//! A job that replaces instances keeps the files itself. Any other change waits for a release that keeps them,
//! except that the nightly and the final backup restart the same instances.
//! Rollbacks, failovers and shutdowns are not checked, because they must not wait for a person. `kept_paths::set_aside`
//! announces the files that they leave behind.

mod backups;
mod question;

use std::collections::{BTreeMap, BTreeSet};

use common::api::comparison::Difference;
use common::application::keep::KeptPath;
use common::application::written::WrittenData;
use common::id::{ApplicationId, InstanceId, InstanceTypeName, JobId, NodeId};
use common::job::{JobKind, StepName};
use pacemaker_core::State;
use pacemaker_core::command::{Command, Define, KeepInPlace, KeepPaths, MoveFiles, Outcome};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::deployment::found_data::{FoundData, SearchResult, keepable_data};
use pacemaker_core::deployment::keep_in_place::running_data;
use pacemaker_core::lookups::{kept_paths, previews, releases};
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::definitions::DataSource;
use pacemaker_core::records::instances::Instance;

use self::question::DroppedFiles;
use crate::kept_paths::written::{WrittenFilesRule, was_kept};

/// What must happen to the written files before a change.
#[derive(Clone, Debug, PartialEq)]
pub enum FileDecision {
    /// No data is at stake, or the change's own job keeps it.
    Continue,
    /// This command keeps the data, with one restart. The change follows when its job has ended.
    KeepFirst(KeepPaths),
    /// This command keeps the data for the nightly or the final backup, without a release.
    KeepInPlace(KeepInPlace),
    /// The change is decided again when this job has ended.
    Wait(JobId),
    /// A user must answer this question, by keeping the files or declaring them disposable.
    Stop(Difference),
}

/// The data that each instance has written.
pub type WrittenByInstance = BTreeMap<InstanceId, WrittenData>;

/// The ways in which a change endangers written files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Danger {
    /// A job replaces the instances by those of another release.
    Switch,
    /// More instances start, each with its own files.
    Growth,
    /// Instances are removed, or replaced on another node.
    Removal,
    /// The application is copied with only the files that it keeps.
    Publication,
    /// Another release gets a share of the visitors. Releases that keep files cannot run side by side.
    SharedTraffic,
    /// The application is deleted, and its final backups have only the files that it keeps.
    Deletion,
    /// The nightly backup would lack the files. Nothing is dropped, so there is never a question.
    NightlyBackup,
}

impl Danger {
    const fn is_backup(self) -> bool {
        matches!(self, Self::Deletion | Self::NightlyBackup)
    }
}

/// A change of one application that needs a decision about the files that it does not keep.
#[derive(Debug)]
pub struct CheckedChange<'a> {
    /// The state before the change. For a switch, it is a copy in which the job has just begun.
    state: &'a State,
    application: &'a Application,
    current: &'a Version,
    /// The current version, unless the change is a switch.
    next: &'a Version,
    rule: WrittenFilesRule,
    danger: Danger,
    /// The instances whose files are at stake even if nothing is restarted.
    affected: BTreeSet<InstanceId>,
}

impl<'a> CheckedChange<'a> {
    /// The changes that a command makes. `after` is a copy of the state to which it has been applied with `outcome`.
    pub fn of_command(before: &'a State, after: &'a State, command: &Command, outcome: &Outcome) -> Vec<Self> {
        if let Command::Once(once) = command {
            return Self::of_command(before, after, &once.command, outcome);
        }

        let mut changes = Vec::new();
        if let Outcome::Job { job, .. } = outcome {
            // A repeated request gets the job that it has begun the first time.
            if before.job(*job).is_some() {
                return changes;
            }
            // A change of settings counts as a rollback if it leads back to earlier code, but it is not urgent.
            let is_edit = matches!(command, Command::Define(Define { operation: Operation::Edit, .. }));
            if is_edit || after.job(*job).is_some_and(|job| job.kind != JobKind::Rollback) {
                changes.extend(Self::of_job(after, *job));
            }
        }

        if let Command::Define(Define { operation: Operation::Transfer(DataSource::Published(id)), .. }) = command {
            changes.extend(Self::of_instances(before, *id, Danger::Publication, &|_| true));
        } else if changes.is_empty() {
            changes = Self::without_switch(before, command, outcome);
        }
        changes
    }

    /// The changes of a command that leaves the current releases in place.
    fn without_switch(state: &'a State, command: &Command, outcome: &Outcome) -> Vec<Self> {
        if let Command::DrainNode(drain) = command {
            return Self::of_drain(state, drain.node);
        }

        let change = if let Command::Scale(scale) = command {
            Self::of_scaling(state, scale.application, &scale.quantities)
        } else if let Command::Define(define) = command
            && !matches!(outcome, Outcome::Job { .. })
            && let Some(application) = state.deployed_to(&define.workspace, &define.application)
        {
            Self::of_scaling(state, application.id, &define.wanted.quantities)
        } else if let Command::WeighVersion(weight) = command
            && weight.percent > 0
        {
            Self::of_instances(state, weight.target.application, Danger::SharedTraffic, &|_| true)
        } else if let Command::MoveFiles(moved) = command {
            Self::of_move(state, moved)
        } else {
            None
        };
        Vec::from_iter(change)
    }

    /// None if the job replaces no instances.
    fn of_job(after: &'a State, id: JobId) -> Option<Self> {
        let job = after.job(id)?;
        if !job.steps.iter().any(|step| step.name == StepName::Promote) {
            return None;
        }

        let change = Self::new(after, job.application, Danger::Switch)?;
        let next = change.application.versions.get(&job.version_number)?;
        Some(Self { next, rule: WrittenFilesRule::of_job(after, id)?, ..change })
    }

    /// None if the quantities stay as they are.
    pub fn of_scaling(
        state: &'a State,
        id: ApplicationId,
        quantities: &BTreeMap<InstanceTypeName, u32>,
    ) -> Option<Self> {
        let current = state.current_version_of(id)?;
        let mut changed = quantities.clone();
        changed.retain(|name, quantity| current.quantity(name) != *quantity);
        if changed.is_empty() {
            return None;
        }

        let adds_instances = changed.iter().any(|(name, quantity)| *quantity > current.quantity(name));
        let danger = if adds_instances { Danger::Growth } else { Danger::Removal };
        Self::of_instances(state, id, danger, &|instance| changed.contains_key(&instance.instance_type))
    }

    /// None for the move of a database server, because instances follow only their own directories.
    fn of_move(state: &'a State, command: &MoveFiles) -> Option<Self> {
        let current = state.current_version_of(command.application)?;
        if !current.directories().any(|directory| directory.name == command.service) {
            return None;
        }
        Self::of_instances(state, command.application, Danger::Removal, &|_| true)
    }

    /// A change for each application with instances on a node, unless they have nowhere to go.
    fn of_drain(state: &'a State, node: NodeId) -> Vec<Self> {
        let has_other_node =
            state.node_records().values().any(|other| other.node.id != node && other.takes_instances());
        if !has_other_node || state.is_draining(node) {
            return Vec::new();
        }

        state
            .applications()
            .values()
            .filter_map(|application| {
                Self::of_instances(state, application.id, Danger::Removal, &|instance| instance.node == node)
            })
            .filter(|change| !change.affected.is_empty())
            .collect()
    }

    fn of_instances(
        state: &'a State,
        id: ApplicationId,
        danger: Danger,
        is_affected: &dyn Fn(&Instance) -> bool,
    ) -> Option<Self> {
        let change = Self::new(state, id, danger)?;
        let affected = state
            .instances_of(change.current)
            .filter(|instance| is_affected(instance))
            .map(|instance| instance.id)
            .collect();
        Some(Self { affected, ..change })
    }

    /// None for a managed server, and for a preview, whose files are disposable.
    fn new(state: &'a State, id: ApplicationId, danger: Danger) -> Option<Self> {
        let application = state.applications().get(&id)?;
        let current = application.current_version()?;
        if previews::preview_source(state, application).is_some() {
            return None;
        }

        let rule = WrittenFilesRule::between(state, application, current, current)?;
        Some(Self { state, application, current, next: current, rule, danger, affected: BTreeSet::new() })
    }

    /// The application that the change concerns.
    pub const fn application_id(&self) -> ApplicationId {
        self.application.id
    }

    /// The instances whose files a release may keep. For a deletion, those on nodes that are down count too.
    pub fn searched_instances(&self) -> Vec<(InstanceId, NodeId)> {
        let mut instances = kept_paths::last_instances(self.state, self.application, self.current, self.next);
        if self.danger == Danger::Deletion {
            instances.extend(self.unreachable_instances());
        }
        instances
    }

    /// All instances that a release would replace. Those of silent nodes count only if they are searched.
    pub fn replaced_instances(&self) -> BTreeSet<(InstanceId, NodeId)> {
        let untouched = releases::untouched_types(self.state, self.current, self.next);
        self.state
            .instances_of(self.current)
            .filter(|instance| !untouched.contains(&instance.instance_type) && !self.state.is_silent(instance.node))
            .map(|instance| (instance.id, instance.node))
            .chain(self.searched_instances())
            .collect()
    }

    /// False if the change continues whatever databases and keys a search would find.
    pub fn needs_search(&self, written: &WrittenByInstance) -> bool {
        self.danger != Danger::Switch || written.values().any(|data| !data.irreplaceable.is_empty())
    }

    /// Decides about the files. `written` is from the replaced instances, and `results` are the databases and keys of
    /// the searched instances.
    pub fn decide(&self, written: &WrittenByInstance, results: Vec<SearchResult>) -> FileDecision {
        let results = self.paths_to_keep(written, results);
        let mut found = self.find_data(&results).filter(|found| self.endangers(found));
        let blocked = found.take_if(|found| !self.can_keep(found));

        let keeps_by_release = self.danger != Danger::Switch && !self.danger.is_backup();
        if keeps_by_release && let Some(job) = self.awaited_job(found.as_ref()) {
            return FileDecision::Wait(job);
        }

        let mut dropped = self.dropped_files(written, &results, found.as_ref());
        let blocked_paths = blocked.iter().flat_map(|blocked| &blocked.paths);
        dropped.paths.extend(blocked_paths.map(KeptPath::to_string));
        if !dropped.paths.is_empty()
            && let Some(question) = self.question(&dropped, &Vec::from_iter(written.values()))
        {
            return FileDecision::Stop(question);
        }

        match found {
            Some(found) if keeps_by_release => FileDecision::KeepFirst(self.keep_command(found)),
            Some(found) if self.danger.is_backup() => {
                FileDecision::KeepInPlace(KeepInPlace { application: self.application.id, results: found.writers })
            }
            Some(_) | None => FileDecision::Continue,
        }
    }

    /// Like [`decide`](Self::decide), for a duty that decides too often to ask the nodes each time.
    pub fn decide_from_reports(&self, reports: &NodeReports) -> FileDecision {
        let written: WrittenByInstance = self
            .replaced_instances()
            .into_iter()
            .filter_map(|(id, node)| Some((id, reports.usage_of(id, node)?.written.clone())))
            .collect();
        let results = self
            .searched_instances()
            .into_iter()
            .map(|(id, node)| (id, node, reports.usage_of(id, node).and_then(|usage| usage.data_paths.clone())))
            .collect();
        self.decide(&written, results)
    }

    /// Adds the settings and uploads to the results, and removes the disposable paths.
    fn paths_to_keep(&self, written: &WrittenByInstance, mut results: Vec<SearchResult>) -> Vec<SearchResult> {
        let nothing = WrittenData::default();
        for (id, _, paths) in &mut results {
            let data = written.get(&*id).unwrap_or(&nothing);
            *paths = paths.take().map(|data_paths| self.rule.paths_to_keep(data_paths, data));
        }
        results
    }

    /// The data that the next release, or a restart before a backup, could keep.
    fn find_data(&self, results: &[SearchResult]) -> Option<FoundData> {
        let mut reachable = results.to_vec();
        reachable.retain(|(_, node, _)| !self.state.is_silent(*node));

        if self.danger.is_backup() {
            return running_data(self.state, self.application, &reachable);
        }
        keepable_data(self.state, self.application, self.next, reachable)
    }

    /// True if keeping the found data would protect it from the change.
    fn endangers(&self, found: &FoundData) -> bool {
        match self.danger {
            Danger::Switch | Danger::Growth | Danger::Publication | Danger::Deletion | Danger::NightlyBackup => true,
            Danger::Removal => found.writers.iter().any(|(id, ..)| self.affected.contains(id)),
            Danger::SharedTraffic => false,
        }
    }

    /// False if the change needs a release that keeps the found data, and that release would not succeed.
    fn can_keep(&self, found: &FoundData) -> bool {
        if self.danger == Danger::Switch || self.danger.is_backup() {
            return true;
        }

        // Files reach a kept path only when an instance starts.
        let can_start = self.application.stopped.is_none();
        // A release that has failed to keep them would fail again.
        let has_failed = self.application.busy_with().is_none()
            && self.application.versions.values().any(|version| {
                version.number > self.current.number && found.paths.iter().all(|path| path.is_in(&version.spec.keep))
            });

        can_start && !has_failed
    }

    /// The job that prevents keeping the found data now, or that has begun to keep data and has yet to carry it over.
    fn awaited_job(&self, found: Option<&FoundData>) -> Option<JobId> {
        if found.is_some() {
            return self.application.busy_with();
        }

        keeping_job(self.state, self.application)
    }

    /// The files that the change would drop or split if it kept `found`.
    fn dropped_files(
        &self,
        written: &WrittenByInstance,
        results: &[SearchResult],
        found: Option<&FoundData>,
    ) -> DroppedFiles {
        let mut dropped = DroppedFiles::default();
        if self.danger == Danger::NightlyBackup {
            return dropped;
        }

        // A release that keeps files replaces all instances, also those that the change itself would leave alone.
        let affects_all = matches!(self.danger, Danger::Switch | Danger::Deletion) || found.is_some();
        let mut endangered = self.replaced_instances();
        endangered.retain(|(id, _)| affects_all || self.affected.contains(id));

        for (id, node) in endangered {
            let valuable = self.valuable_paths((id, node), written, results);
            let paths = self.dropped_paths(&valuable, node, found);
            if self.danger == Danger::Deletion && !paths.is_empty() {
                dropped.is_node_down |= self.state.is_silent(node);
                dropped.needs_start |= !self.can_restart(id, node);
            }
            dropped.paths.extend(paths);
        }

        if self.danger == Danger::Deletion {
            let uncarried = self.uncarried_paths(written);
            dropped.needs_start |= !uncarried.is_empty();
            dropped.paths.extend(uncarried);
        }
        dropped
    }

    /// The paths of an instance that the change must not drop: its irreplaceable data, and the data that would be kept
    /// if the disk had room for it, or if the instance could restart before a deletion.
    fn valuable_paths(
        &self,
        (id, node): (InstanceId, NodeId),
        written: &WrittenByInstance,
        results: &[SearchResult],
    ) -> Vec<KeptPath> {
        let mut paths = Vec::new();
        if let Some(data) = written.get(&id) {
            paths.extend_from_slice(&data.irreplaceable);
            // Another release makes again what its start has made, and a full disk must not block a fix.
            if !matches!(self.danger, Danger::Switch | Danger::SharedTraffic) {
                paths.extend_from_slice(&data.too_large);
            }
        }

        if self.danger == Danger::Deletion && !self.can_restart(id, node) {
            let own_results = results.iter().filter(|(writer, ..)| *writer == id);
            paths.extend(own_results.flat_map(|(.., keepable)| keepable).flatten().cloned());
        }
        paths
    }

    /// The valuable paths of an instance on `node` that would not be kept, although no user has chosen that.
    fn dropped_paths(&self, valuable: &[KeptPath], node: NodeId, found: Option<&FoundData>) -> Vec<String> {
        // Only the files on one node are carried over.
        let found_here = found.filter(|found| found.writers.iter().any(|(_, writer_node, _)| *writer_node == node));
        let is_decided = |path: &str| {
            was_kept(self.application, path) || self.next.spec.persists(path) || self.rule.is_disposable(path)
        };

        valuable
            .iter()
            .filter(|path| found_here.is_none_or(|found| !path.is_in(&found.paths)))
            .map(KeptPath::to_string)
            .filter(|path| !is_decided(path))
            .collect()
    }

    fn keep_command(&self, found: FoundData) -> KeepPaths {
        let writer = found.writers.first().map(|(id, node, _)| (*id, *node));
        KeepPaths {
            application: self.application.id,
            paths: found.paths,
            remove: false,
            node: writer.map(|(_, node)| node),
            instead_of: Vec::new(),
            from: writer.map(|(id, _)| id),
        }
    }
}

/// The job that keeps files before a move or a publication, which would be refused because the application is busy.
pub fn awaited_keeping(state: &State, command: &Command) -> Option<JobId> {
    let id = if let Command::Once(once) = command {
        return awaited_keeping(state, &once.command);
    } else if let Command::MoveFiles(moved) = command {
        moved.application
    } else if let Command::Define(Define { operation: Operation::Transfer(DataSource::Published(id)), .. }) = command {
        *id
    } else {
        return None;
    };
    keeping_job(state, state.applications().get(&id)?)
}

/// The job that has begun to keep data, and has yet to carry it over.
fn keeping_job(state: &State, application: &Application) -> Option<JobId> {
    let (keeping_release, _) = application.carry_over.preferred?;
    let job = &state.running_job(application)?.job;
    (job.version_number == keeping_release).then_some(job.id)
}
