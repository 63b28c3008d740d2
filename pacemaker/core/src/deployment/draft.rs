//! A deployment while it is derived, with its first and last steps.

use common::api::applications::Observation;
use common::api::stories::JobStory;
use common::application::image::interpolation::interpolate;
use common::application::{Limits, VersionSpec};
use common::manifest::Notice;
use common::plan::PlanItem;
use common::protocol::{Feature, ProtocolVersion};
use common::workspace::DEFAULT_WORKSPACE;

use super::command::Deployment;
use super::{CodeSource, DeploymentError, DeploymentRequest, DerivedDeployment, Surroundings};
use crate::applications::deploy::Deploy;
use crate::definition::{read_manifest, settings_of};
use crate::limits::SEEDS_MAX_BYTES;
use crate::records::applications::Application;
use crate::records::definitions::Definition;
use crate::records::outcome::Rejection;
use crate::records::settings::{Imported, Value};
use crate::state::State;

/// The definition and the release of a deployment, as far as they have been derived.
pub(super) struct Draft<'a> {
    pub(super) state: &'a State,
    pub(super) request: &'a DeploymentRequest,
    pub(super) surroundings: Surroundings<'a>,
    /// The application as it is; a blank one if it is new.
    pub(super) application: Application,
    pub(super) before: Definition,
    /// The definition that the release gets. Its code is still the old one.
    pub(super) wanted: Definition,
    pub(super) imported: Imported,
    pub(super) manifest: String,
    pub(super) spec: VersionSpec,
    pub(super) notices: Vec<Notice>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(
        state: &'a State,
        request: &'a DeploymentRequest,
        surroundings: Surroundings<'a>,
    ) -> Result<Self, Rejection> {
        let workspace = state.find_workspace(&request.workspace)?.id;
        let name = &request.checked.spec.application;
        let application = state.application_by_name(workspace, name).cloned();
        let application = application.unwrap_or_else(|| Application::new(&state.counters, workspace, name.clone()));
        let before = state.definition_of(&application);
        let mut wanted = before.clone();
        if let CodeSource::Promotion(original) | CodeSource::PromotionWithSettings(original) = request.options.source {
            wanted = wanted.promoted(state.definition_of(state.find_application(original)?));
        }
        let imported = application.current_or_newest().map(|version| version.imported.clone());
        Ok(Self {
            state,
            request,
            surroundings,
            application,
            before,
            wanted,
            imported: imported.unwrap_or_default(),
            manifest: request.content.manifest.clone(),
            spec: request.checked.spec.clone(),
            notices: Vec::new(),
        })
    }

    /// Adds a notice about a decision. `topic` takes the place of a path in the manifest.
    pub(super) fn notice(&mut self, topic: &str, message: String) {
        self.notices.push(Notice::general(topic, message));
    }

    /// The application's name as an argument of `pm`.
    pub(super) fn typed(&self) -> String {
        match (&self.application.name, self.request.workspace.as_str()) {
            (name, DEFAULT_WORKSPACE) => name.to_string(),
            (name, workspace) => format!("{name} --workspace {workspace}"),
        }
    }

    /// Refuses the code and the settings of the current release, if the request asks for that.
    pub(super) fn check_changed(&self) -> Result<(), DeploymentError> {
        // A running job may be about to replace the current release.
        let is_checked =
            self.request.options.source == CodeSource::ChangedUpload && self.application.busy_with().is_none();
        match self.application.current_version() {
            Some(current)
                if is_checked
                    && (&current.source.digest, &current.manifest)
                        == (&self.request.content.source, &self.manifest)
                    && self.wanted == self.before =>
            {
                let number = current.number;
                Err(DeploymentError::Unchanged(format!("Release {number} has the same files and the same manifest.")))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Reads the manifest with the overrides. Types that `pm scale` or the autoscaler decides keep their quantities.
    pub(super) fn read_manifest(&mut self) -> Result<(), Rejection> {
        let mut scaled = self.request.checked.scaled.clone();
        if !self.wanted.overrides.is_empty() || self.manifest != self.request.content.manifest {
            let checked = read_manifest(&self.manifest, &self.wanted.overrides)?;
            (self.spec, scaled) = (checked.spec, checked.scaled);
        }
        let types = self.spec.instance_types.iter_mut();
        for spec in types.filter(|spec| scaled.contains(&spec.name) || spec.scale.is_some()) {
            let before = self.state.quantity_of(&self.request.workspace, &self.application.name, &spec.name);
            let quantity = before.unwrap_or(spec.quantity);
            spec.quantity = spec.scale.as_ref().map_or(quantity, |scale| scale.clamp_quantity(quantity));
        }
        Ok(())
    }

    /// Adapts the release to the nodes, the workspace and the protocol version.
    pub(super) fn fit_to_cluster(&mut self) {
        let (state, content) = (self.state, &self.request.content);
        if state.supports(Feature::FetchedLanguages) && (content.package.is_none() || content.has_fetched_languages) {
            state.fetch_missing_languages(&mut self.spec);
        }
        if let Some(prepare) = &mut self.spec.prepare {
            prepare.is_clean = self.request.options.clean;
        }
        self.notices.extend(state.drop_hostnames(&self.request.workspace, &mut self.spec));
        drop_unsupported(&mut self.spec, state.protocol);
    }

    pub(super) fn finish(self) -> Result<DerivedDeployment, Rejection> {
        let (state, request, release) = (self.state, self.request, self.release());
        state.check_required(&self.application, &release, settings_of(&self.wanted.variables)?)?;
        let story = JobStory {
            plan: self.notices.iter().map(|notice| PlanItem::notice(&notice.message)).collect(),
            first_steps: self.first_steps(),
            ..JobStory::default()
        };
        let mut bytes = 0_usize;
        let seeds = request.options.seeds.clone().into_iter().take_while(|(directory, entries)| {
            bytes = entries.keys().chain([directory]).map(String::len).fold(bytes, usize::saturating_add);
            bytes <= SEEDS_MAX_BYTES
        });
        let deployment = Deployment {
            observation: self.observation(),
            request: request.id.clone(),
            before: Box::new(self.before),
            wanted: Box::new(Definition { code: None, ..self.wanted }),
            release,
            imported: self.imported,
            seeds: request.options.source.is_upload().then(|| seeds.collect()),
        };
        Ok(DerivedDeployment {
            commands: deployment.into_commands(state.protocol),
            notices: [request.checked.notices.clone(), self.notices].concat(),
            story,
        })
    }

    fn observation(&self) -> Option<Observation> {
        let options = &self.request.options;
        let is_possible =
            options.promote && !options.is_observed_by_caller && self.state.supports(Feature::FirstStarts);
        let is_planned = options.source.is_upload() && self.spec.has_current_plan();
        let observation = options.observation.clone().or_else(|| is_planned.then(Observation::default));
        if is_possible { observation } else { None }
    }

    fn release(&self) -> Deploy {
        let DeploymentRequest { content, options, .. } = self.request;
        let has_revisions = self.state.supports(Feature::Revisions);
        let has_origins = self.state.supports(Feature::Origins);
        Deploy {
            workspace: self.request.workspace.clone(),
            spec: Box::new(self.spec.clone()),
            manifest: self.manifest.clone(),
            source: content.source.clone(),
            promote: options.promote,
            cron_key: Some(self.request.cron_key.clone()),
            revision: has_revisions.then(|| content.revision.clone()).flatten(),
            package: has_revisions.then(|| content.package.clone()).flatten(),
            origin: has_origins.then(|| content.origin.clone()).flatten(),
            settings_of: options.source.settings_of(),
            secrets: self.request.secrets.clone(),
            backs_up: options.backup,
        }
    }

    /// The first steps of a recipe that is being installed. They keep `${URL}` until the release has one.
    fn first_steps(&self) -> Option<String> {
        let recipe = self.request.checked.recipe.as_ref()?;
        let steps = interpolate(&recipe.first_steps, &|name| match (name, self.wanted.variables.get(name)) {
            ("URL", _) => Some("${URL}".to_owned()),
            ("APP", _) => Some(self.typed()),
            (_, Some(Value::Plain(text))) => Some(text.clone()),
            (_, Some(Value::Secret(_)) | None) => None,
        });
        (self.application.current.is_none() && !steps.text.is_empty()).then_some(steps.text)
    }
}

/// Removes what some pacemakers do not support yet.
fn drop_unsupported(spec: &mut VersionSpec, protocol: ProtocolVersion) {
    spec.skips_comparison &= protocol.supports(Feature::OptionalComparison);
    if !protocol.supports(Feature::Toolchains) {
        spec.services.iter_mut().for_each(|service| service.version = None);
    }
    if !protocol.supports(Feature::Overlap) {
        for instance_type in &mut spec.instance_types {
            instance_type.overlap = None;
        }
    }
    if !protocol.supports(Feature::Leases) {
        // Before that, every exclusive type has a lease.
        for instance_type in &mut spec.instance_types {
            instance_type.leased = false;
        }
    }
    if !protocol.supports(Feature::ReleaseCommands) {
        // The first release accepted these, but they had no effect.
        spec.release = None;
        for instance_type in &mut spec.instance_types {
            instance_type.limits = Limits { disk: instance_type.limits.disk, ..Limits::default() };
        }
    }
}
