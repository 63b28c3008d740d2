//! Files that a protected application has written, but does not keep yet. They have no backups, so no point has them.
//!
//! A change that drops such files has a warning, and waits for that reason. This module is about the changes that pass
//! them on to a new release. If the release would keep them by itself, the current release keeps them first. Otherwise,
//! other code gets them only with an approval.

use std::collections::BTreeSet;

use common::id::{ApplicationId, InstanceId, JobId, NodeId};
use common::job::{JobKind, StepName};
use pacemaker_core::State;
use pacemaker_core::command::KeepPaths;
use pacemaker_core::deployment::found_data::{SearchResult, found_data};
use pacemaker_core::lookups::{definitions, kept_paths};
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::backups::POINT_AUTHOR;

use crate::kept_paths::written::WrittenFilesRule;

/// A change that replaces the current release of an application.
#[derive(Clone, Copy, Debug)]
pub struct Replacement<'a> {
    /// The state after the request, in which its job has just begun.
    after: &'a State,
    application: &'a Application,
    current: &'a Version,
    next: &'a Version,
}

/// The files that a new release would get from the current instances.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InheritedFiles {
    /// Their paths, as `pm keep` takes them.
    pub paths: BTreeSet<String>,
    /// The command that keeps the databases and keys among them in the current release, if that is possible.
    pub keep_first: Option<KeepPaths>,
}

impl<'a> Replacement<'a> {
    /// The replacement that begins between two states. A return to a point does not count, because its definition would
    /// lack a path that is kept just before it.
    pub fn between(before: &State, after: &'a State, id: ApplicationId) -> Option<Self> {
        let application = after.applications().get(&id)?;
        let job = &after.running_job(application)?.job;
        let current = application.current_version()?;
        let next = application.versions.get(&job.version_number)?;

        let is_new = before.job(job.id).is_none();
        let is_promoted = job.steps.iter().any(|step| step.name == StepName::Promote);
        let is_return = definitions::return_of(after, application).is_some();
        (is_new && is_promoted && !is_return).then_some(Self { after, application, current, next })
    }

    /// The rule for written files that the job will follow, if any.
    pub fn rule(&self) -> Option<WrittenFilesRule> {
        WrittenFilesRule::between(self.after, self.application, self.current, self.next)
    }

    /// The instances that the job will search for data.
    pub fn searched_instances(&self) -> Vec<(InstanceId, NodeId)> {
        if !kept_paths::keeps_found_data(self.after, self.application, self.current, self.next) {
            return Vec::new();
        }
        kept_paths::last_instances(self.after, self.application, self.current, self.next)
    }

    /// The files that the next release gets: what the search has found, and what is written where it begins to keep.
    pub fn inherited_files(&self, results: Vec<SearchResult>, reports: &NodeReports) -> InheritedFiles {
        let mut paths: BTreeSet<String> = self
            .after
            .instances_of(self.current)
            .filter_map(|instance| reports.usage_of(instance.id, instance.node))
            .flat_map(|usage| &usage.unkept)
            .filter_map(|files| self.newly_kept_path(&files.path))
            .collect();

        let writers: Vec<(InstanceId, NodeId)> = results
            .iter()
            .filter(|(.., found)| found.as_ref().is_some_and(|found| !found.is_empty()))
            .map(|(id, node, _)| (*id, *node))
            .collect();
        let Some(found) = found_data(self.after, self.application, self.next, results) else {
            return InheritedFiles { paths, keep_first: None };
        };

        paths.extend(found.paths.iter().map(ToString::to_string));
        let keep_first = self.can_keep_first(&writers).then(|| KeepPaths {
            application: self.application.id,
            paths: found.paths,
            remove: false,
            node: writers.first().map(|(_, node)| *node),
            instead_of: Vec::new(),
            from: if writers.len() > 1 { writers.first().map(|(id, _)| *id) } else { None },
        });
        InheritedFiles { paths, keep_first }
    }

    /// The path that only the next release keeps, if it overlaps with a path that was written to.
    fn newly_kept_path(&self, written: &str) -> Option<String> {
        if self.current.spec.persists(written) {
            return None;
        }
        if self.next.spec.persists(written) {
            return Some(written.to_owned());
        }

        let mut added = self.next.spec.keep.iter().filter(|path| !path.is_in(&self.current.spec.keep));
        added.find(|path| path.path().starts_with(written)).map(ToString::to_string)
    }

    /// Files reach a kept path only when an instance starts, and a release that has failed to keep them would fail
    /// again.
    fn can_keep_first(&self, writers: &[(InstanceId, NodeId)]) -> bool {
        let are_placed = writers.iter().all(|(id, _)| self.current.instances.contains(id));
        let has_failed = self.application.versions.values().any(|version| {
            version.number > self.current.number && version.deployed_by.as_deref() == Some(POINT_AUTHOR)
        });

        self.application.stopped.is_none() && are_placed && !has_failed
    }
}

/// The running job that keeps an application's files for a point.
///
/// This does not ask the application for its job, because the trial of a deployment hides that.
pub fn keeping_job(state: &State, id: ApplicationId) -> Option<JobId> {
    state
        .job_records()
        .values()
        .map(|record| &record.job)
        .filter(|job| job.application == id && job.kind == JobKind::Promote && !job.state.is_final())
        .find(|job| job.by.as_deref() == Some(POINT_AUTHOR))
        .map(|job| job.id)
}

/// The paths with databases, keys or other irreplaceable data that the current instances have reported, and that are
/// neither kept nor disposable.
pub fn reported_data(state: &State, id: ApplicationId, reports: &NodeReports) -> BTreeSet<String> {
    let Some(application) = state.applications().get(&id) else { return BTreeSet::new() };
    let Some(current) = application.current_version() else { return BTreeSet::new() };
    let rule = WrittenFilesRule::between(state, application, current, current);

    let mut paths = BTreeSet::new();
    for usage in state.instances_of(current).filter_map(|instance| reports.usage_of(instance.id, instance.node)) {
        let data_paths = usage.data_paths.as_deref().unwrap_or_default();
        let other_paths = usage.written.irreplaceable.iter().filter(|path| !path.is_in(data_paths));
        paths.extend(data_paths.iter().chain(other_paths).map(ToString::to_string));
    }

    let is_disposable = |path: &str| rule.as_ref().is_some_and(|rule| rule.is_disposable(path));
    paths.retain(|path: &String| !current.spec.persists(path) && !is_disposable(path));
    paths
}
