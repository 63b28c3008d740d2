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
        let mut same: BTreeSet<_> =
            types.iter().filter(|spec| next.runs_like(current, spec)).map(|spec| spec.name.clone()).collect();
        // A release that changes nothing was made to replace the processes.
        if same.len() == types.len() && next.overrides == current.overrides {
            same.clear();
        }
        // A migration runs once in each release.
        for spec in types {
            let image = spec.runtime.image();
            if image.is_some_and(|image| image.container.ready == Readiness::Completed) {
                same.remove(&spec.name);
            }
        }
        let troubled = self.instances_of(current).filter(|one| one.seen.restarts > 0);
        for instance in self.instances_of(next).chain(troubled) {
            same.remove(&instance.instance_type);
        }
        same
    }
}

impl Version {
    /// True if both have the same services and files. Credentials count as equal until they are known.
    fn has_surroundings_of(&self, other: &Self) -> bool {
        let (own, others) = (&self.spec, &other.spec);
        let has_services =
            own.services.len() == others.services.len() && own.services.iter().all(|one| others.services.contains(one));
        has_services
            && (&own.home, &own.keep, own.logs) == (&others.home, &others.keep, others.logs)
            && (self.has_sandbox, &self.former_hostname) == (other.has_sandbox, &other.former_hostname)
            && (self.credentials.is_none() || self.credentials == other.credentials)
    }

    fn runs_like(&self, other: &Self, spec: &InstanceTypeSpec) -> bool {
        let process = |version: &Self, spec: &InstanceTypeSpec| {
            let mut env = spec.env.clone();
            let of = spec.static_files.as_ref().map_or(&spec.name, |files| &files.of);
            super::add_to(&mut env, &version.settings, Some(of));
            if let Some(used) = version.used_names(spec) {
                env.retain(|name, _| used.contains(name));
            }
            InstanceTypeSpec { quantity: 0, scale: None, env, ..spec.clone() }
        };
        // The digest of an image says what runs, whatever else its package contains.
        let has_image = spec
            .runtime
            .image()
            .is_some_and(|image| !image.source.is_built() && (image.files.is_empty() || self.source == other.source));
        (has_image || self.package == other.package)
            && self.workspace_secrets == other.workspace_secrets
            && other.instance_type(&spec.name).is_some_and(|before| process(other, before) == process(self, spec))
    }
}

impl Application {
    /// True for a type of the current version whose instances the next one is about to take over.
    pub(crate) fn passes_on(&self, version: &Version, spec: &InstanceTypeSpec) -> bool {
        let next = self.exclusive_owner.and_then(|number| self.versions.get(&number));
        self.current == Some(version.number) && next.is_some_and(|next| next.untouched.contains(&spec.name))
    }
}

impl Transition<'_> {
    /// Decides which types of a version get no instances. One that only starts next to the current one needs them all.
    pub(crate) fn mark_untouched(&mut self, target: VersionTarget) {
        let state = &*self.state;
        let untouched = state.applications.get(&target.application).and_then(|application| {
            state
                .running_job(application)?
                .job
                .steps
                .iter()
                .find(|step| step.name == StepName::Promote && application.update.is_none())?;
            Some(state.untouched_types(application.current_version()?, application.versions.get(&target.version)?))
        });
        if let Some(version) = self.version(target.application, target.version) {
            version.untouched = untouched.unwrap_or_default();
        }
    }

    /// Moves the instances of untouched types to the version that becomes current.
    pub(crate) fn adopt_untouched(&mut self, id: ApplicationId, from: VersionNumber, to: VersionNumber) {
        let types = self.version(id, to).map(|version| std::mem::take(&mut version.untouched)).unwrap_or_default();
        let index = self.index();
        let mut moved = self.version(id, from).map(|version| version.instances.clone()).unwrap_or_default();
        moved.retain(|one| self.state.instances.get(one).is_some_and(|one| types.contains(&one.instance_type)));
        let mut origins = BTreeMap::new();
        if let Some(version) = self.version(id, from) {
            version.untouched = types;
            version.instances.retain(|one| !moved.contains(one));
            origins.extend(moved.iter().map(|one| (*one, version.adopted.remove(one).unwrap_or(from))));
        }
        if let Some(version) = self.version(id, to) {
            version.instances.extend(&moved);
            version.adopted.extend(origins);
        }
        for one in moved {
            if let Some(instance) = self.instance(one) {
                (instance.version, instance.generation) = (to, index);
            }
        }
    }
}
