//! Gets found files into backups, which only read kept paths.
//!
//! The leader keeps the files shortly before an application's nightly backup, and before its final backup. A deletion
//! stops if that would still lose files.

use std::collections::BTreeSet;

use common::application::image::VOLUMES;
use common::application::keep::{self, KeptPath};
use common::application::written::{DISPOSABLE_PATHS, UNLINKABLE_NOTE, WrittenData, path_argument};
use common::id::{ApplicationId, InstanceId, NodeId, ServiceName};
use common::text::shell_word;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::command::{KeepAndDelete, KeepInPlace};
use pacemaker_core::data::backups::final_backups::is_being_deleted;
use pacemaker_core::deployment::found_data::SearchResult;
use pacemaker_core::deployment::keep_in_place::{is_running, keepable_files};
use pacemaker_core::lookups::{kept_paths, previews};
use pacemaker_core::records::applications::{Application, Version};

use crate::data::backups::nightly::{FIRST_BACKUP_AFTER, is_backup_near};
use crate::kept_paths::written::WrittenFilesRule;

/// The instances whose nodes are asked about written files before a backup.
#[derive(Clone, Debug)]
pub struct BackupSearch {
    /// The instances whose files may be kept.
    pub searched: Vec<(InstanceId, NodeId)>,
    /// All instances that may have files, except those of silent nodes.
    pub instances: BTreeSet<(InstanceId, NodeId)>,
    /// The rule for settings and uploads.
    pub rule: Option<WrittenFilesRule>,
}

impl BackupSearch {
    /// None if the application is already being deleted, or has no files of its own.
    pub fn of(state: &State, id: ApplicationId) -> Option<Self> {
        let application = state.applications().get(&id)?;
        let current = release_with_files(state, application)?;

        let searched = kept_paths::last_instances(state, application, current, current);
        let instances = state
            .instances_of(current)
            .filter(|instance| !state.is_silent(instance.node))
            .map(|instance| (instance.id, instance.node))
            .chain(searched.iter().copied())
            .collect();
        Some(Self { searched, instances, rule: WrittenFilesRule::between(state, application, current, current) })
    }
}

/// The current release, if its files need a backup. The files of previews and of rehearsals are disposable, a managed
/// server has all of its data in a service, and a running deletion has already made its decision.
fn release_with_files<'a>(state: &State, application: &'a Application) -> Option<&'a Version> {
    let is_created_by_platform = application.serves.is_some()
        || application.copy_of.is_some()
        || previews::preview_source(state, application).is_some();
    if is_created_by_platform || is_being_deleted(state, application) {
        return None;
    }

    application.current_version()
}

/// The applications whose found files should be kept now, because their nightly backup is near. `utc_offset` is the
/// offset of the leader's time zone, in seconds.
pub fn due_tonight(state: &State, now: Timestamp, utc_offset: i32) -> Vec<ApplicationId> {
    let is_due = |application: &Application| {
        let Some(current) = release_with_files(state, application) else { return false };
        let store = if current.spec.images().next().is_some() { VOLUMES } else { keep::SERVICE };
        let Ok(store) = ServiceName::parse(store) else { return false };

        let is_off = application.backups.get(&store).is_some_and(|backups| backups.is_off);
        let is_settled = now.since(current.created) >= FIRST_BACKUP_AFTER
            && application.busy_with().is_none()
            && application.rules.trial.is_none()
            && application.orders().next().is_none();
        !is_off
            && is_settled
            && is_backup_near(application.id, &store, now, utc_offset)
            && can_share_files(state, current)
    };

    state.applications().values().filter(|application| is_due(application)).map(|application| application.id).collect()
}

/// True if kept paths would neither move an instance, nor merge the files of several instances of a type.
fn can_share_files(state: &State, version: &Version) -> bool {
    let nodes: BTreeSet<NodeId> = state.instances_of(version).map(|instance| instance.node).collect();
    nodes.len() == 1 && version.types().all(|spec| version.quantity(&spec.name) <= 1 && spec.scale.is_none())
}

/// The command that keeps found files for the nightly backup; none if there is nothing to keep.
pub fn keep_tonight(state: &State, id: ApplicationId, results: Vec<SearchResult>) -> Option<KeepInPlace> {
    let application = state.applications().get(&id)?;
    if !can_share_files(state, release_with_files(state, application)?) {
        return None;
    }

    keepable_files(state, application, &results)?;
    Some(KeepInPlace { application: id, results })
}

/// The answers of the nodes to a [`BackupSearch`].
#[derive(Clone, Debug)]
pub struct FoundFiles {
    /// The paths that would keep the files of the searched instances.
    pub results: Vec<SearchResult>,
    /// The data that each instance has written.
    pub written: Vec<(InstanceId, WrittenData)>,
}

/// The ways in which a deletion with final backups continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeletionPlan {
    /// The application has no found files.
    Delete,
    /// The found files are kept first.
    KeepFirst(KeepAndDelete),
    /// The final backups would lack files. The text names them, and the ways to continue.
    Refuse(String),
}

/// Decides what a deletion does about found files.
pub fn plan_deletion(state: &State, id: ApplicationId, found: FoundFiles) -> DeletionPlan {
    let Some(application) = state.applications().get(&id) else { return DeletionPlan::Delete };
    let Some(current) = release_with_files(state, application) else { return DeletionPlan::Delete };
    let rule = WrittenFilesRule::between(state, application, current, current);
    let deletion = Deletion { state, application, current, rule };

    let keepable = keepable_files(state, application, &found.results);
    let is_kept = |instance: InstanceId, path: &KeptPath| {
        keepable.as_ref().is_some_and(|files| files.writers.contains(&instance) && path.is_in(&files.paths))
    };
    let mut lost = deletion.valuable_paths(&found);
    lost.retain(|(instance, path)| !is_kept(*instance, path) && !deletion.is_decided(path));

    if !lost.is_empty() {
        return DeletionPlan::Refuse(deletion.describe_loss(&lost, &found));
    }
    if keepable.is_none() {
        return DeletionPlan::Delete;
    }
    DeletionPlan::KeepFirst(KeepAndDelete(KeepInPlace { application: id, results: found.results }))
}

/// An application that is about to be deleted.
struct Deletion<'a> {
    state: &'a State,
    application: &'a Application,
    current: &'a Version,
    rule: Option<WrittenFilesRule>,
}

impl Deletion<'_> {
    /// The paths that a deletion must not lose, each with its instance: those with irreplaceable data, and those that
    /// would be kept if their instance were running.
    fn valuable_paths<'f>(&self, found: &'f FoundFiles) -> Vec<(InstanceId, &'f KeptPath)> {
        let mut paths = Vec::new();
        for (id, written) in &found.written {
            paths.extend(written.irreplaceable.iter().map(|path| (*id, path)));
        }
        for (id, _, keepable) in &found.results {
            if !is_running(self.state, self.current, *id) {
                paths.extend(keepable.iter().flatten().map(|path| (*id, path)));
            }
        }
        paths
    }

    /// True if a user has chosen to keep a path, to drop it, or to stop keeping it.
    fn is_decided(&self, path: &KeptPath) -> bool {
        let text = path.to_string();
        let is_disposable = self.rule.as_ref().is_some_and(|rule| rule.is_disposable(&text));
        let was_kept =
            self.application.versions.values().any(|release| !release.is_untried && release.spec.persists(&text));

        is_disposable || (was_kept && !self.is_uncarried(path))
    }

    /// True for a path that was just added to the kept paths. A heart reports it until it has carried its files over.
    fn is_uncarried(&self, path: &KeptPath) -> bool {
        path.is_in(&self.application.carry_over.paths) && self.current.spec.persists(&path.to_string())
    }

    fn describe_loss(&self, lost: &[(InstanceId, &KeptPath)], found: &FoundFiles) -> String {
        let application = self.state.application_argument(self.application.id);
        let paths = Vec::from_iter(BTreeSet::from_iter(lost.iter().map(|(_, path)| path.to_string())));

        let needs_start =
            lost.iter().any(|(id, path)| !is_running(self.state, self.current, *id) || self.is_uncarried(path));
        let keeping = if needs_start {
            "Files are only kept when their instance starts, so start the application, or scale it up, first."
                .to_owned()
        } else {
            let arguments = Vec::from_iter(paths.iter().map(|path| path_argument(path)));
            format!(
                "They are not safe to keep automatically; `pm keep {application} {}` keeps them.",
                arguments.join(" ")
            )
        };

        let mut names = Vec::new();
        for path in &paths {
            let is_unlinkable = found.written.iter().any(|(_, written)| written.is_unlinkable(path));
            let note = if is_unlinkable { UNLINKABLE_NOTE } else { "" };
            names.push(format!("`{path}`{note}"));
        }

        let dropping = match &self.rule {
            Some(rule) => {
                let disposable = shell_word(&rule.disposable_with(&paths));
                format!("`pm env set {application} {DISPOSABLE_PATHS}={disposable}` drops only these files. ")
            }
            None => String::new(),
        };
        format!(
            "the final backup would lack the files that the application has written to {}. {keeping} {dropping}\
             `pm app delete {application} --no-backup` deletes the application without any final backup.",
            names.join(", ")
        )
    }
}
