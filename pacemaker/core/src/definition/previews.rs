//! Previews follow their original, and may start with a scrubbed copy of its data.
//!
//! The copy is made for a release with the original's code, in which the scrubbing command runs. The branch is deployed
//! over that release, so its release commands migrate realistic data.

use std::collections::BTreeMap;

use common::api::definitions::Stopped;
use common::application::{InstanceTypeSpec, ReleaseSpec, ShellScript};
use common::id::{ApplicationId, JobId, WorkspaceId, WorkspaceStub};
use common::job::StepName;
use common::manifest::service::PARAMETERS;
use common::protocol::Feature;
use common::settings::VariableName;
use common::time::Span;
use common::workspace::{PREVIEW_OF, Workspace};

use super::define::{Define, Operation};
use super::{invalid, variable_name};
use crate::instances::is_type_settled;
use crate::jobs::waiting_step;
use crate::records::applications::{Application, Version, VersionTarget};
use crate::records::definitions::{DataSource, Definition};
use crate::records::jobs::JobRecord;
use crate::records::outcome::Rejection;
use crate::state::State;
use crate::transition::Transition;

/// The time limit of a scrubbing command, which may rewrite large tables.
const SCRUB_TIMEOUT: Span = Span::seconds(3600);

impl State {
    /// The workspace whose variables, policy and limits apply to an application: for a preview, its original's.
    pub fn home_workspace(&self, application: &Application) -> Option<&Workspace> {
        self.workspaces.get(&self.home_of(application.workspace))
    }

    pub(crate) fn home_of(&self, workspace: WorkspaceId) -> WorkspaceId {
        if !self.supports(Feature::Previews) {
            return workspace;
        }

        let tag = self.workspaces.get(&workspace).and_then(|record| record.tags.get(PREVIEW_OF)?.as_u64());
        let original = tag.and_then(|id| self.applications.get(&ApplicationId(id)));
        original.map_or(workspace, |original| original.workspace)
    }

    /// The idle previews whose originals have changed, each with its workspace.
    pub fn outdated_previews(&self) -> Vec<(ApplicationId, WorkspaceStub)> {
        if !self.supports(Feature::Previews) {
            return Vec::new();
        }

        self.applications
            .values()
            .filter(|application| application.current.is_some() && application.busy_with().is_none())
            .filter_map(|preview| {
                let original = self
                    .preview_source(preview)
                    .filter(|source| source.name == preview.name && source.repository.is_some())?;
                let is_outdated = preview.followed.as_deref() != Some(&self.definition_of(original).previewed());
                is_outdated.then_some((original.id, self.stub_of(preview.workspace).ok()?))
            })
            .collect()
    }

    /// The command that creates the preview in a workspace, or brings it up to date.
    ///
    /// # Errors
    /// If the original's settings do not fit the branch, or its data cannot be copied safely.
    pub fn define_preview(&self, original: ApplicationId, workspace: &WorkspaceStub) -> Result<Define, Rejection> {
        let application = self.find_application(original)?;
        let name = &application.name;
        let definition = self.definition_of(application);

        let preview = self.deployed_to(workspace, name);
        let old = preview.and_then(|preview| preview.followed.clone()).unwrap_or_default();
        let new = definition.clone().previewed();
        let mut wanted = self.definition(workspace, name).following(&old, new.clone());

        let is_new = preview.is_none_or(|preview| preview.versions.is_empty());
        if is_new && definition.previews.scrub.is_some() && !self.copied_services(application).is_empty() {
            self.check_scrub(application, &definition)?;
            wanted.code = definition.code;
            return self.define(workspace, name, wanted, Operation::Transfer(DataSource::Previewed(original)));
        }

        self.define(workspace, name, wanted, Operation::Follow(Box::new(new)))
    }

    /// True for a private server, such as a database, that the scrubbing command of a preview may need now.
    pub(super) fn serves_scrub(&self, application: &Application, version: &Version, spec: &InstanceTypeSpec) -> bool {
        application.stopped == Some(Stopped::Unscrubbed)
            && self.supports(Feature::PrivateServers)
            && self.running_job(application).and_then(JobRecord::step) == Some(StepName::Release)
            && application.is_private_server(version, spec)
    }

    /// True while a scrubbing command must wait for private servers to start.
    pub(crate) fn awaits_scrub_servers(&self, application: &Application, version: &Version) -> bool {
        version.types().any(|spec| {
            self.serves_scrub(application, version, spec) && !is_type_settled(self, application, version, spec)
        })
    }

    /// Refuses a scrubbing command that would evidently reach live data instead of the copy.
    ///
    /// # Errors
    /// Names the variable or service that leads there.
    pub fn check_scrub(&self, application: &Application, definition: &Definition) -> Result<(), Rejection> {
        let service_variables = self.service_variables(application, application.current_version());
        let settings = definition.variables.keys().map(|key| variable_name(key));
        let inherited = definition.types().flat_map(|spec| spec.env.keys()).map(String::as_str);
        let secrets = definition.code.iter().flat_map(|code| code.workspace_secrets.keys()).map(VariableName::as_str);

        let variable = settings
            .chain(inherited)
            .chain(secrets)
            .filter(|name| {
                definition
                    .previews
                    .variables
                    .get(*name)
                    .is_none_or(|for_previews| Some(for_previews) == definition.variables.get(*name))
            })
            .find(|name| *name == "DATABASE_URL" || service_variables.contains_key(*name));

        let reason = if let Some(name) = variable {
            format!(
                "`{name}`: give previews their own with `pm repository previews {} {name}`",
                self.application_argument(application.id)
            )
        } else if let Some(service) = definition.used_services().find(|service| service.plugin.as_str() == PARAMETERS) {
            format!("the outside service `{}`", service.name)
        } else {
            return Ok(());
        };
        Err(invalid(format!("the scrubbing command could reach live data through {reason}")))
    }
}

impl Transition<'_> {
    pub(super) fn record_followed(&mut self, id: ApplicationId, original: Definition) {
        if let Some(application) = self.application(id) {
            application.followed = Some(Box::new(original));
        }
    }

    /// Makes the scrubbing command the release command of a job, and its next step.
    pub(super) fn begin_scrubbing(&mut self, job: JobId, original: ApplicationId) -> Result<(), Rejection> {
        let Some(command) = self.state.find_application(original)?.previews.scrub.clone() else {
            return Err(invalid("previews no longer get a copy of the data"));
        };

        if let Some(version) = self.target_of(job).and_then(|(id, number)| self.version(id, number)) {
            version.spec.release = Some(ReleaseSpec {
                script: ShellScript { commands: vec![command] },
                instance_type: version.release_type().map(|spec| spec.name.clone()),
                timeout: SCRUB_TIMEOUT,
                env: BTreeMap::new(),
            });
        }
        if let Some(record) = self.job(job) {
            record.job.steps.push(waiting_step(StepName::Release));
        }

        Ok(())
    }

    /// Lets a preview run if the release command that has just succeeded was its scrubbing command.
    pub(crate) fn end_scrubbing(&mut self, VersionTarget { application: id, version }: VersionTarget) {
        let is_scrubbing = self.state.applications.get(&id).is_some_and(|application| {
            application.stopped == Some(Stopped::Unscrubbed) && application.current == Some(version)
        });
        if is_scrubbing {
            self.set_stopped(id, None);
            // The scrubbing command must not run again with other settings.
            if let Some(version) = self.version(id, version) {
                version.spec.release = None;
            }
        }
    }
}
