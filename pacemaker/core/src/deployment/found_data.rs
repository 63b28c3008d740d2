//! Keeps the data that hearts have found, before a job replaces the instances that have it.
//!
//! The job waits before its release commands and before it places instances, whichever command has begun it. The leader
//! then lets the hearts search, and records their answers in the log.

use common::application::keep::{self, KeptPath};
use common::id::{ApplicationId, InstanceId, JobId, NodeId};
use common::plan::PlanItem;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::applications::files::bind_to_written_files;
use crate::data::backups::releases::await_found_files;
use crate::job_steps;
use crate::jobs::lifecycle::touch_job;
use crate::jobs::story;
use crate::kept_paths::{add_kept_paths, begin_carry_over, bind_versions_to_node};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::kept_paths;
use crate::records::applications::{Application, Version};
use crate::records::jobs::JobRecord;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::services::{remember_services, service_credentials};
use crate::state::State;
use crate::transition::Transition;

/// An instance, its node, and the paths that would keep its data. The paths are none if the node has not answered.
pub type SearchResult = (InstanceId, NodeId, Option<Vec<KeptPath>>);

/// Keeps what the hearts have found, and continues the job that has waited for their search.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepFoundData {
    /// The job.
    pub job: JobId,
    /// The results, in the order of `lookups::kept_paths::due_search`.
    pub results: Vec<SearchResult>,
}

impl LogCommand for KeepFoundData {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let (step, _) =
            kept_paths::due_search(change.state, self.job).ok_or_else(|| stale("the job has already continued"))?;

        for (id, node, _) in self.results.iter().filter(|(.., paths)| paths.is_none()) {
            let text = format!(
                "could not search instance {id} for databases and keys, because node {node} did not answer: \
                 `pm keep` brings missing files back"
            );
            story::add_findings(change, self.job, &[PlanItem::warning(text)]);
        }

        let awaits_backup = keep_found_data(change, self).is_some() && await_found_files(change, self.job);
        if awaits_backup && let Some(target) = change.state.jobs.get(&self.job).map(JobRecord::target) {
            begin_carry_over(change, target);
        } else {
            job_steps::begin_step(change, self.job, step);
        }
        touch_job(change, self.job);
        Ok(Outcome::Done)
    }
}

/// The data that a switch to another version begins to keep.
#[derive(Debug)]
pub struct FoundData {
    /// The paths that were not kept before.
    pub paths: Vec<KeptPath>,
    /// The next version, with these paths.
    pub(crate) version: Version,
    /// The instances that have the files.
    pub writers: Vec<SearchResult>,
}

/// The paths that a switch to `next` begins to keep, that version with these paths, and the instances that have the
/// files. None if nothing can be kept; the comparison then warns about the files.
pub fn found_data(
    state: &State,
    application: &Application,
    next: &Version,
    writers: Vec<SearchResult>,
) -> Option<FoundData> {
    let is_replaced = application.current != Some(next.number);
    if !is_replaced || !kept_paths::keeps_found_data(state, application, application.current_version()?, next) {
        return None;
    }
    keepable_data(state, application, next, writers)
}

/// Like [`found_data`], but `next` may be the current version, if a release is going to repeat it.
pub fn keepable_data(
    state: &State,
    application: &Application,
    next: &Version,
    mut writers: Vec<SearchResult>,
) -> Option<FoundData> {
    writers.retain(|(.., paths)| paths.as_ref().is_some_and(|paths| !paths.is_empty()));
    let (_, node, _) = *writers.first()?;
    writers.retain(|(_, writer_node, _)| *writer_node == node);

    let mut version = next.clone();
    version.credentials = Some(service_credentials(&version));

    let mut paths = Vec::new();
    for path in writers.iter().flat_map(|(.., paths)| paths).flatten() {
        let text = path.to_string();
        // If only an earlier release has the path, a user has chosen to stop keeping it.
        let was_kept = application.versions.values().any(|release| !release.is_untried && release.spec.persists(&text));
        let mut changed = version.clone();
        if !was_kept
            && !version.spec.persists(&text)
            && !version.spec.keep.iter().any(|kept_path| path.hides(kept_path))
            && add_kept_paths(&mut changed, std::slice::from_ref(path))
            && changed.spec.persists(&text)
        {
            version = changed;
            paths.push(path.clone());
        }
    }

    let mut bound_application = application.clone();
    bound_application.check_names(&version.spec.services).ok()?;
    bound_application.check_keep(&version).ok()?;
    // A version that already has directories stays on their node.
    let pinned_node = next.directories().next().and(bound_application.data_node);
    let binding = bind_to_written_files(state, &mut bound_application, &mut version, pinned_node.or(Some(node)));
    let may_keep = binding.is_ok() && bound_application.data_node == Some(node);
    (may_keep && !paths.is_empty()).then_some(FoundData { paths, version, writers })
}

/// Adds found paths to an application's definition, and to those of its points.
pub(super) fn add_found_paths(change: &mut Transition<'_>, id: ApplicationId, paths: &[KeptPath]) {
    let stays_kept_at_points = change.state.supports(Feature::FoundFilesInBackups);
    let Some(application) = change.application(id) else { return };
    application.keep.retain(|kept_path| !kept_path.is_in(paths));
    application.keep.extend(paths.iter().cloned());

    if stays_kept_at_points && let Some(protection) = &mut application.protection {
        protection.found_paths.retain(|path| !path.is_in(paths) && application.keep.contains(path));
        protection.found_paths.extend(paths.iter().cloned());
    }
}

/// Adds the found paths to a version that its job is going to make current. None if there is nothing to keep.
fn keep_found_data(change: &mut Transition<'_>, KeepFoundData { job, results }: &KeepFoundData) -> Option<()> {
    let target = change.state.jobs.get(job)?.target();
    let application = change.state.applications.get(&target.application)?;
    let next = application.versions.get(&target.version)?;
    let FoundData { paths, version, writers } = found_data(change.state, application, next, results.clone())?;
    let (preferred, node, _) = *writers.first()?;
    let has_choice = writers.len() > 1;

    let description = keep::describe_found(&paths, &[]);
    let notice = PlanItem::notice(format!("{description}; from now on, {}", keep::COST_NOTICE));
    story::add_findings(change, *job, &[notice]);

    // The steps of a new version begin the carry-over as late as possible. Any other version needs it now.
    let is_new = version.is_untried && version.instances.is_empty();
    add_found_paths(change, target.application, &paths);

    let application = change.application(target.application)?;
    let carry_over = &mut application.carry_over;
    if has_choice && carry_over.preferred.is_none_or(|(version, _)| version != target.version) {
        carry_over.preferred = Some((target.version, preferred));
    }
    carry_over.stopping.extend(&version.instances);
    application.versions.insert(target.version, version);

    bind_versions_to_node(change, target.application, Some(node));
    remember_services(change, target);
    if !is_new {
        crate::kept_paths::carry_over(change, target, paths);
    }
    Some(())
}
