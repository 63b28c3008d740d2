//! A deployment while it is being derived, and the first and last steps of that.

use common::api::applications::{Observation, Seeds};
use common::api::stories::JobStory;
use common::application::VersionSpec;
use common::application::image::interpolation::interpolate;
use common::digest::Digest;
use common::id::{ApplicationName, InstanceTypeName, WorkspaceStub};
use common::manifest::Notice;
use common::plan::PlanItem;
use common::workspace::DEFAULT_WORKSPACE;
use pacemaker_core::State;
use pacemaker_core::command::{Command, Deploy, Deployment, Rejection};
use pacemaker_core::definition::write;
use pacemaker_core::limits::SEEDS_MAX_BYTES;
use pacemaker_core::lookups::definitions::definition_of;
use pacemaker_core::lookups::plans;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::definitions::Definition;
use pacemaker_core::records::settings::{Imported, Value};
use pacemaker_core::releases::change::settings_to_copy;
use pacemaker_core::workspaces::lifecycle::find_workspace;

use crate::definition::builds::{TargetRelease, rebuild_reason};
use crate::definition::{compile, operations, previews};
use crate::deployment::{CodeSource, DeploymentError, DeploymentRequest, DerivedDeployment, Surroundings};
use crate::nodes::offers;
use crate::releases::required::check_required;

/// The key of a manifest that notices about the build refer to.
const BUILD_KEY: &str = "application.prepare";

/// The definition and the release of a deployment, as far as they have been derived.
pub(super) struct Draft<'a> {
    pub(super) state: &'a State,
    pub(super) request: &'a DeploymentRequest,
    pub(super) surroundings: Surroundings<'a>,
    /// The application before the deployment. Blank if the application is new.
    pub(super) application: Application,
    /// The definition before the deployment.
    pub(super) before: Definition,
    /// The definition that the release gets. It still has the old code.
    pub(super) wanted: Definition,
    pub(super) imported: Imported,
    pub(super) manifest: String,
    pub(super) spec: VersionSpec,
    /// The built package. None if the source must be built.
    package: Option<Digest>,
    notices: Vec<Notice>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(
        state: &'a State,
        request: &'a DeploymentRequest,
        surroundings: Surroundings<'a>,
    ) -> Result<Self, Rejection> {
        let workspace = find_workspace(state, &request.workspace)?.id;
        let name = &request.checked.spec.application;
        let application = state
            .application_by_name(workspace, name)
            .cloned()
            .unwrap_or_else(|| Application::new(state.counters(), workspace, name.clone()));

        let before = definition_of(state, &application);
        let mut wanted = before.clone();
        if let Some(original) = request.options.source.original() {
            wanted = operations::promoted(wanted, definition_of(state, state.find_application(original)?));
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
            package: request.content.package.clone(),
            notices: Vec::new(),
        })
    }

    /// Adds a notice about a decision. `topic` takes the place of a path in the manifest.
    pub(super) fn add_notice(&mut self, topic: &str, message: String) {
        self.notices.push(Notice::general(topic, message));
    }

    /// The application's name as an argument of `pm`.
    pub(super) fn application_argument(&self) -> String {
        match (&self.application.name, self.request.workspace.as_str()) {
            (name, DEFAULT_WORKSPACE) => name.to_string(),
            (name, workspace) => format!("{name} --workspace {workspace}"),
        }
    }

    /// Refuses a deployment with the code and the settings of the current release, if the request asks for that.
    pub(super) fn check_changed(&self) -> Result<(), DeploymentError> {
        if self.request.options.source != CodeSource::ChangedUpload {
            return Ok(());
        }
        // A running job may be about to replace the current release.
        if self.application.busy_with().is_some() {
            return Ok(());
        }
        let Some(current) = self.application.current_version() else {
            return Ok(());
        };

        let has_same_code = current.source.digest == self.request.content.source && current.manifest == self.manifest;
        if has_same_code && self.wanted == self.before {
            let number = current.number;
            return Err(DeploymentError::Unchanged(format!(
                "Release {number} has the same files and the same manifest."
            )));
        }
        Ok(())
    }

    /// Reads the manifest with the overrides. Types that `pm scale` or the autoscaler decides keep their quantities.
    pub(super) fn read_manifest(&mut self) -> Result<(), Rejection> {
        let mut scaled = self.request.checked.scaled.clone();
        if !self.wanted.overrides.is_empty() || self.manifest != self.request.content.manifest {
            let checked = compile::read_manifest(&self.manifest, &self.wanted.overrides)?;
            self.spec = checked.spec;
            scaled = checked.scaled;
        }
        self.notices.extend(compile::fit_to_preview(self.state, &self.request.workspace, &mut self.spec));

        for spec in &mut self.spec.instance_types {
            if scaled.contains(&spec.name) || spec.scale.is_some() {
                let quantity = quantity_of(self.state, &self.request.workspace, &self.application.name, &spec.name)
                    .unwrap_or(spec.quantity);
                spec.quantity = spec.scale.as_ref().map_or(quantity, |scale| scale.clamp_quantity(quantity));
            }
        }

        Ok(())
    }

    /// Adapts the release to the nodes and the workspace.
    pub(super) fn fit_to_cluster(&mut self) {
        let state = self.state;
        let content = &self.request.content;
        let needs_languages = content.package.is_none() || content.has_fetched_languages;
        if needs_languages {
            offers::fetch_missing_languages(state, &mut self.spec);
        }
        if let Some(prepare) = &mut self.spec.prepare {
            prepare.is_clean = self.request.options.clean;
        }

        self.notices.extend(compile::drop_hostnames(state, &self.request.workspace, &mut self.spec));
        compile::leave_out_standbys(state, &self.request.workspace, &mut self.spec);
        previews::fit_to_template(state, &self.application, &mut self.spec);
    }

    /// Builds the code of another workspace again, if its package may contain that workspace's values.
    pub(super) fn choose_package(&mut self) -> Result<(), Rejection> {
        let state = self.state;
        let request = self.request;
        let source = request.options.source;
        let Some(original) = source.original() else {
            return Ok(());
        };

        let mut settings = write::settings_of(&self.wanted.variables)?;
        if let Some(copy) = source.settings_of().and_then(|id| settings_to_copy(state, id, &request.workspace)) {
            copy.apply_to(&mut settings);
        }

        let target = TargetRelease { application: &self.application, spec: &self.spec, settings: &settings };
        if let Some(reason) = rebuild_reason(state, state.find_application(original)?, target) {
            self.package = None;
            let workspace = &request.workspace;
            self.add_notice(BUILD_KEY, format!("the code is built again in workspace `{workspace}`, because {reason}"));
        }
        Ok(())
    }

    /// Checks the release, and turns the draft into a command.
    pub(super) fn finish(self) -> Result<DerivedDeployment, Rejection> {
        let state = self.state;
        let request = self.request;
        let release = self.release();
        check_required(state, &self.application, &release, write::settings_of(&self.wanted.variables)?)?;

        let story = JobStory {
            plan: self.notices.iter().map(|notice| PlanItem::notice(&notice.message)).collect(),
            first_steps: self.first_steps(),
            ..JobStory::default()
        };
        let deployment = Deployment {
            observation: self.observation(),
            rehearsal: request.options.rehearsal.clone().map(Box::new),
            request: request.id.clone(),
            before: Box::new(self.before),
            wanted: Box::new(Definition { code: None, ..self.wanted }),
            release,
            imported: self.imported,
            seeds: request.options.source.is_upload().then(|| seeds_within_limit(&request.options.seeds)),
        };

        Ok(DerivedDeployment {
            command: Command::Deployment(deployment),
            notices: [request.checked.notices.clone(), self.notices].concat(),
            story,
        })
    }

    /// The observation that the job ends with: the one that the caller asks for, or a blank one for a planned upload.
    fn observation(&self) -> Option<Observation> {
        let options = &self.request.options;
        if !options.promote {
            return None;
        }

        let is_planned = options.source.is_upload() && plans::is_observed(self.state, &self.spec);
        options.observation.clone().or_else(|| is_planned.then(Observation::default))
    }

    fn release(&self) -> Deploy {
        let DeploymentRequest { content, options, .. } = self.request;

        Deploy {
            workspace: self.request.workspace.clone(),
            spec: Box::new(self.spec.clone()),
            manifest: self.manifest.clone(),
            source: content.source.clone(),
            promote: options.promote,
            cron_key: Some(self.request.cron_key.clone()),
            revision: content.revision.clone(),
            package: self.package.clone(),
            origin: content.origin.clone(),
            settings_of: options.source.settings_of(),
            secrets: self.request.secrets.clone(),
            backs_up: options.backup,
        }
    }

    /// The first steps of a recipe that is being installed. They keep `${URL}` until the release has a URL.
    fn first_steps(&self) -> Option<String> {
        let recipe = self.request.checked.recipe.as_ref()?;
        let steps = interpolate(&recipe.first_steps, &|name| match (name, self.wanted.variables.get(name)) {
            ("URL", _) => Some("${URL}".to_owned()),
            ("APP", _) => Some(self.application_argument()),
            (_, Some(Value::Plain(text))) => Some(text.clone()),
            (_, Some(Value::Secret(_)) | None) => None,
        });
        (self.application.current.is_none() && !steps.text.is_empty()).then_some(steps.text)
    }
}

/// The first directories whose names, together with the names of their entries, fit in `SEEDS_MAX_BYTES`.
fn seeds_within_limit(seeds: &Seeds) -> Seeds {
    let mut bytes = 0_usize;
    seeds
        .clone()
        .into_iter()
        .take_while(|(directory, entries)| {
            bytes = entries.keys().chain([directory]).map(String::len).fold(bytes, usize::saturating_add);
            bytes <= SEEDS_MAX_BYTES
        })
        .collect()
}

/// How many instances of a type the current version should have. None if it has no such type.
fn quantity_of(
    state: &State,
    workspace: &WorkspaceStub,
    name: &ApplicationName,
    instance_type: &InstanceTypeName,
) -> Option<u32> {
    let workspace = state.workspace_by_stub(workspace)?.id;
    let application = state.application_by_name(workspace, name)?;
    application.current_version()?.quantities.get(instance_type).copied()
}
