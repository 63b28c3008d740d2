//! Types that a release does not change keep running: it takes over their instances when it becomes current.
//!
//! Hearts notice nothing, because the assignment keeps the package of the version that started the instance.

use std::collections::{BTreeMap, BTreeSet};

use common::application::InstanceTypeSpec;
use common::application::image::Readiness;
use common::id::{ApplicationId, InstanceTypeName, VersionNumber};
use common::job::StepName;
use common::protocol::Feature;

use crate::records::applications::{Application, Version, VersionTarget};
use crate::state::State;
use crate::transition::Transition;

impl State {
    /// The types whose instances a version can take over from the current one.
    pub(crate) fn untouched_types(&self, current: &Version, next: &Version) -> BTreeSet<InstanceTypeName> {
        let is_restart = next.is_restart();
        if !self.supports(Feature::UntouchedTypes) || is_restart || !next.has_surroundings_of(current) {
            return BTreeSet::new();
        }

        let types = &next.spec.instance_types;
        let mut untouched: BTreeSet<_> =
            types.iter().filter(|spec| next.runs_like(current, spec)).map(|spec| spec.name.clone()).collect();

        // A release that changes nothing was made to replace the processes.
        if untouched.len() == types.len() && next.overrides == current.overrides {
            untouched.clear();
        }

        // A migration runs once in each release.
        for spec in types {
            if spec.runtime.image().is_some_and(|image| image.container.ready == Readiness::Completed) {
                untouched.remove(&spec.name);
            }
        }

        let restarted = self.instances_of(current).filter(|instance| instance.seen.restarts > 0);
        for instance in self.instances_of(next).chain(restarted) {
            untouched.remove(&instance.instance_type);
        }

        untouched
    }

    /// The untouched types of a version that the running job will promote. None without such a job, and in a safe
    /// update.
    fn untouched_at_promotion(&self, target: VersionTarget) -> Option<BTreeSet<InstanceTypeName>> {
        let application = self.applications.get(&target.application)?;
        let will_promote = self.running_job(application)?.job.steps.iter().any(|step| step.name == StepName::Promote);
        if !will_promote || application.update.is_some() {
            return None;
        }

        Some(self.untouched_types(application.current_version()?, application.versions.get(&target.version)?))
    }
}

impl Version {
    /// True if both have the same services and files. Credentials count as equal until they are known.
    fn has_surroundings_of(&self, other: &Self) -> bool {
        let spec = &self.spec;
        let other_spec = &other.spec;
        let has_same_services = spec.services.len() == other_spec.services.len()
            && spec.services.iter().all(|service| other_spec.services.contains(service));

        has_same_services
            && (&spec.home, &spec.keep, spec.logs) == (&other_spec.home, &other_spec.keep, other_spec.logs)
            && (self.has_sandbox, &self.former_hostname) == (other.has_sandbox, &other.former_hostname)
            && (self.credentials.is_none() || self.credentials == other.credentials)
    }

    /// True if a type's processes have the same code, definition and variables in both versions.
    fn runs_like(&self, other: &Self, spec: &InstanceTypeSpec) -> bool {
        let process = |version: &Self, spec: &InstanceTypeSpec| {
            let mut env = spec.env.clone();
            let settings_type = spec.static_files.as_ref().map_or(&spec.name, |files| &files.owner_type);
            super::apply_settings(&mut env, &version.settings, Some(settings_type));
            if let Some(used) = version.used_names(spec) {
                env.retain(|name, _| used.contains(name));
            }
            InstanceTypeSpec { quantity: 0, scale: None, env, ..spec.clone() }
        };

        // The digest of an image says what runs, whatever else its package contains.
        let has_same_image = spec
            .runtime
            .image()
            .is_some_and(|image| !image.source.is_built() && (image.files.is_empty() || self.source == other.source));

        (has_same_image || self.package == other.package)
            && self.workspace_secrets == other.workspace_secrets
            && other.instance_type(&spec.name).is_some_and(|before| process(other, before) == process(self, spec))
    }
}

impl Application {
    /// True for a type of the current version whose instances the next version is about to take over.
    pub(crate) fn passes_on(&self, version: &Version, spec: &InstanceTypeSpec) -> bool {
        let next = self.exclusive_owner.and_then(|number| self.versions.get(&number));
        self.current == Some(version.number) && next.is_some_and(|next| next.untouched.contains(&spec.name))
    }
}

impl Transition<'_> {
    /// Decides which types of a version get no instances. A version that only starts next to the current version needs
    /// instances of all types.
    pub(crate) fn mark_untouched(&mut self, target: VersionTarget) {
        let untouched = self.state.untouched_at_promotion(target);
        if let Some(version) = self.version(target.application, target.version) {
            version.untouched = untouched.unwrap_or_default();
        }
    }

    /// Moves the instances of untouched types to the version that becomes current.
    pub(crate) fn adopt_untouched(&mut self, id: ApplicationId, from: VersionNumber, to: VersionNumber) {
        let types = self.version(id, to).map(|version| std::mem::take(&mut version.untouched)).unwrap_or_default();
        let index = self.index();
        let mut moved = self.version(id, from).map(|version| version.instances.clone()).unwrap_or_default();
        moved.retain(|instance| {
            self.state.instances.get(instance).is_some_and(|instance| types.contains(&instance.instance_type))
        });

        let mut origins = BTreeMap::new();
        if let Some(version) = self.version(id, from) {
            version.untouched = types;
            version.instances.retain(|instance| !moved.contains(instance));
            for instance in &moved {
                origins.insert(*instance, version.adopted.remove(instance).unwrap_or(from));
            }
        }
        if let Some(version) = self.version(id, to) {
            version.instances.extend(&moved);
            version.adopted.extend(origins);
        }

        for instance_id in moved {
            if let Some(instance) = self.instance(instance_id) {
                instance.version = to;
                instance.generation = index;
            }
        }
    }
}
