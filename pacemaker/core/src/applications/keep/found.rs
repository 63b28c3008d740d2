//! Keeps the databases and keys that hearts have found, before a job replaces the instances that have them.
//!
//! The paths are part of each instance's observed state. So the job itself decides, whichever command has begun it.

use common::application::keep::{self, KeptPath};
use common::job::StepName;
use common::plan::PlanItem;

use crate::records::applications::{Application, Version, VersionTarget};
use crate::records::instances::Instance;
use crate::state::State;
use crate::transition::Transition;

impl State {
    /// The paths that a switch to `next` begins to keep, that version with these paths, and the instances that have the
    /// files, that of `web` first. None if nothing can be kept; the comparison then warns about the files.
    pub(crate) fn found_data<'a>(
        &'a self,
        application: &'a Application,
        next: &Version,
    ) -> Option<(Vec<KeptPath>, Version, Vec<&'a Instance>)> {
        let current = application.current_version()?;
        let mut writers = Vec::from_iter(self.instances_of(current));
        writers.retain(|writer| writer.assigned && !writer.seen.data_paths.is_empty());
        writers.sort_by_key(|writer| writer.instance_type.as_str() != "web");
        let (node, is_guessed) = (writers.first()?.node, current.spec.has_current_plan());
        let untouched = self.untouched_types(current, next);
        let is_last = |name| current.quantity(name) == 1 && !untouched.contains(name);
        writers.retain(|own| is_guessed && own.node == node && is_last(&own.instance_type));
        let mut version = next.clone();
        version.credentials = Some(version.service_credentials());
        let mut paths = Vec::new();
        for path in writers.iter().flat_map(|writer| &writer.seen.data_paths) {
            // If only an earlier release has the path, a user has chosen to stop keeping it.
            let mut releases = application.versions.values();
            let (text, mut changed) = (path.to_string(), version.clone());
            if !releases.any(|release| !release.is_untried && release.spec.persists(&text))
                && !version.spec.persists(&text)
                && !version.spec.keep.iter().any(|kept| path.hides(kept))
                && changed.add_kept_paths(std::slice::from_ref(path))
                && changed.spec.persists(&text)
            {
                version = changed;
                paths.push(path.clone());
            }
        }
        let mut bound = application.clone();
        bound.check_names(&version.spec.services).ok()?;
        bound.check_keep(&version).ok()?;
        // A version that already has directories stays on their node.
        let pinned = next.directories().next().and(bound.data_node);
        let binding = self.bind_to_written_files(&mut bound, &mut version, pinned.or(Some(node)));
        let may_keep = binding.is_ok() && bound.data_node == Some(node);
        (may_keep && !paths.is_empty()).then_some((paths, version, writers))
    }
}

impl Transition<'_> {
    /// Adds the found paths to a version that its job is going to make current. None if there is nothing to keep.
    pub(crate) fn keep_found_data(&mut self, target: VersionTarget) -> Option<()> {
        let application = self.state.applications.get(&target.application)?;
        let job = &self.state.running_job(application)?.job;
        let mut steps = job.steps.iter();
        steps.find(|step| step.name == StepName::Promote)?;
        let next = application.versions.get(&target.version)?;
        let (paths, version, writers) = self.state.found_data(application, next)?;
        let (node, preferred) = writers.first().map(|first| (first.node, first.id))?;
        let has_choice = writers.len() > 1;
        let found = keep::describe_found(&paths, &[]);
        let notice = PlanItem::notice(format!("{found}; from now on, {}", keep::COST_NOTICE));
        self.add_findings(job.id, &[notice]);
        // The steps of a new version begin the carry-over as late as possible. Any other version needs it now.
        let is_new = version.is_untried && version.instances.is_empty();
        let application = self.application(target.application)?;
        application.keep.retain(|known| !known.is_in(&paths));
        application.keep.extend(paths.iter().cloned());
        let carry_over = &mut application.carry_over;
        if has_choice && carry_over.preferred.unzip().0 != Some(target.version) {
            carry_over.preferred = Some((target.version, preferred));
        }
        carry_over.stopping.extend(&version.instances);
        application.versions.insert(target.version, version);
        self.bind(target.application, Some(node));
        self.remember_services(target);
        if !is_new {
            self.carry_over(target, paths);
        }
        Some(())
    }
}
