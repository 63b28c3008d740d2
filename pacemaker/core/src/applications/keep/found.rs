//! Keeps the databases and keys that hearts have found, before a job replaces the instances that have them.
//!
//! The job waits before its release commands and before it places instances, whichever command has begun it. The leader
//! then lets the hearts search, and records their answers in the log.

use common::application::keep::{self, KeptPath};
use common::id::{InstanceId, JobId, NodeId};
use common::job::StepName;
use common::plan::PlanItem;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::state::State;
use crate::transition::Transition;

/// An instance, its node, and the paths that would keep its data. The paths are none if the node has not answered.
type SearchResult = (InstanceId, NodeId, Option<Vec<KeptPath>>);

/// Keeps what the hearts have found, and continues the job that has waited for their search.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepFoundData {
    /// The job.
    pub job: JobId,
    /// The results, in the order of [`State::due_search`].
    pub results: Vec<SearchResult>,
}

impl LogCommand for KeepFoundData {
    const NEEDS: Option<Feature> = Some(Feature::FoundData);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let (step, _) = change.state.due_search(self.job).ok_or_else(|| stale("the job has already continued"))?;

        for (id, node, _) in self.results.iter().filter(|(.., paths)| paths.is_none()) {
            let text = format!(
                "could not search instance {id} for databases and keys, because node {node} did not answer: \
                 `pm keep` brings missing files back"
            );
            change.add_findings(self.job, &[PlanItem::warning(text)]);
        }

        change.keep_found_data(self);
        change.begin_step(self.job, step);
        change.touch_job(self.job);
        Ok(Outcome::Done)
    }
}

/// The data that a switch to another version begins to keep.
pub(crate) struct FoundData {
    /// The paths that were not kept before.
    pub(crate) paths: Vec<KeptPath>,
    /// The next version, with these paths.
    pub(crate) version: Version,
    /// The instances that have the files.
    pub(crate) writers: Vec<SearchResult>,
}

impl State {
    /// The jobs that wait for a [search](Self::due_search).
    pub fn due_searches(&self) -> impl Iterator<Item = JobId> {
        self.applications
            .values()
            .filter_map(|application| application.job)
            .filter(|job| self.due_search(*job).is_some())
    }

    /// The step of a job that waits for a search for data, and the instances to search.
    pub fn due_search(&self, id: JobId) -> Option<(StepName, Vec<(InstanceId, NodeId)>)> {
        let record = self.jobs.get(&id)?;
        let job = &record.job;
        let step = record.step()?;

        let application = self.applications.get(&job.application)?;
        let current = application.current_version()?;
        let next = application.versions.get(&job.version_number)?;

        let is_ahead = |name: &StepName| job.steps.iter().any(|step| step.name == *name && step.started.is_none());
        let needed_steps = [step, StepName::Place, StepName::Promote];
        let is_due = matches!(step, StepName::Release | StepName::Place)
            && needed_steps.iter().all(is_ahead)
            && self.supports(Feature::FoundData)
            && current.spec.has_current_plan();
        is_due.then(|| (step, self.last_instances(application, current, next)))
    }

    /// The only instance of each type that `next` replaces, or the type's last instance if it has none now. `web` comes
    /// first.
    pub(crate) fn last_instances(
        &self,
        application: &Application,
        current: &Version,
        next: &Version,
    ) -> Vec<(InstanceId, NodeId)> {
        let untouched = self.untouched_types(current, next);
        let mut names = Vec::from_iter(current.types().map(|spec| &spec.name));
        names.retain(|name| current.quantity(name) <= 1 && !untouched.contains(*name));
        names.sort_by_key(|name| name.as_str() != "web");

        names
            .into_iter()
            .filter_map(|name| {
                // While an instance moves, the older instance has the data.
                let placed = self
                    .instances_of(current)
                    .filter(|instance| instance.instance_type == *name)
                    .min_by_key(|instance| (!instance.assigned, instance.id))
                    .map(|instance| (instance.id, instance.node));
                let gone = application
                    .gone
                    .iter()
                    .rfind(|instance| instance.version == current.number && instance.instance_type == *name)
                    .map(|instance| (instance.id, instance.node));
                placed.or(gone)
            })
            .filter(|(_, node)| !self.is_silent(*node))
            .collect()
    }

    /// The paths that a switch to `next` begins to keep, that version with these paths, and the instances that have the
    /// files. None if nothing can be kept; the comparison then warns about the files.
    pub(crate) fn found_data(
        &self,
        application: &Application,
        next: &Version,
        mut writers: Vec<SearchResult>,
    ) -> Option<FoundData> {
        let is_replaced = application.current != Some(next.number);
        let is_guessed = application.current_version()?.spec.has_current_plan();
        if !is_replaced || !is_guessed {
            return None;
        }

        writers.retain(|(.., paths)| paths.as_ref().is_some_and(|paths| !paths.is_empty()));
        let (_, node, _) = *writers.first()?;
        writers.retain(|(_, writer_node, _)| *writer_node == node);

        let mut version = next.clone();
        version.credentials = Some(version.service_credentials());

        let mut paths = Vec::new();
        for path in writers.iter().flat_map(|(.., paths)| paths).flatten() {
            let text = path.to_string();
            // If only an earlier release has the path, a user has chosen to stop keeping it.
            let was_kept =
                application.versions.values().any(|release| !release.is_untried && release.spec.persists(&text));
            let mut changed = version.clone();
            if !was_kept
                && !version.spec.persists(&text)
                && !version.spec.keep.iter().any(|kept_path| path.hides(kept_path))
                && changed.add_kept_paths(std::slice::from_ref(path))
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
        let binding = self.bind_to_written_files(&mut bound_application, &mut version, pinned_node.or(Some(node)));
        let may_keep = binding.is_ok() && bound_application.data_node == Some(node);
        (may_keep && !paths.is_empty()).then_some(FoundData { paths, version, writers })
    }
}

impl Transition<'_> {
    /// Adds the found paths to a version that its job is going to make current. None if there is nothing to keep.
    fn keep_found_data(&mut self, KeepFoundData { job, results }: &KeepFoundData) -> Option<()> {
        let target = self.state.jobs.get(job)?.target();
        let application = self.state.applications.get(&target.application)?;
        let next = application.versions.get(&target.version)?;
        let FoundData { paths, version, writers } = self.state.found_data(application, next, results.clone())?;
        let (preferred, node, _) = *writers.first()?;
        let has_choice = writers.len() > 1;

        let description = keep::describe_found(&paths, &[]);
        let notice = PlanItem::notice(format!("{description}; from now on, {}", keep::COST_NOTICE));
        self.add_findings(*job, &[notice]);

        // The steps of a new version begin the carry-over as late as possible. Any other version needs it now.
        let is_new = version.is_untried && version.instances.is_empty();
        let application = self.application(target.application)?;
        application.keep.retain(|kept_path| !kept_path.is_in(&paths));
        application.keep.extend(paths.iter().cloned());

        let carry_over = &mut application.carry_over;
        if has_choice && carry_over.preferred.is_none_or(|(version, _)| version != target.version) {
            carry_over.preferred = Some((target.version, preferred));
        }
        carry_over.stopping.extend(&version.instances);
        application.versions.insert(target.version, version);

        self.bind_versions_to_node(target.application, Some(node));
        self.remember_services(target);
        if !is_new {
            self.carry_over(target, paths);
        }
        Some(())
    }
}
