//! The plan of a deployment: the manifest for this cluster, what was concluded on the way, and the settings that go
//! with it. Making the plan changes nothing in the cluster.

use common::api::applications::{Observation, ProjectFacts, SuggestedService};
use common::api::settings::SettingChange;
use common::api::{ApplicationView, DeployRequest, ProblemCode};
use common::id::ApplicationName;
use common::origin::Origin;
use common::plan::PlanItem;
use project::without_suggestions;

use super::package::Package;
use super::plan_changes::PlanChanges;
use super::recognition::{RecognizedProject, recognize_for_cluster};
use super::{Deployment, Skip, manifest_plan, needs, settings};
use crate::connection::Connection;
use crate::error::{CommandResult, code};
use crate::projects::manifest::{Manifest, notice_item, plan_heading};
use crate::projects::origin::Project;

/// The decisions of `pm` about a deployment.
pub(super) struct Plan {
    pub(super) manifest: Manifest,
    /// The application before this deployment; `None` for the first deployment.
    pub(super) before: Option<ApplicationView>,
    /// Completes "could not …".
    pub(super) action: String,
    /// The lines of the plan.
    pub(super) items: Vec<PlanItem>,
    /// The answers to questions, and the generated secrets.
    pub(super) settings: Vec<SettingChange>,
    origin: Option<Origin>,
    observation: Option<Observation>,
}

impl Plan {
    /// Makes the plan, prints it, and asks for the values that only the user knows.
    pub(super) async fn make(
        connection: &Connection,
        deployment: &Deployment,
        manifest: Manifest,
    ) -> CommandResult<Self> {
        let arguments = &deployment.arguments;
        let name = manifest.checked.spec.application.clone();
        let directory = &arguments.directory;
        let label = deployment.label.clone().unwrap_or_else(|| directory.display().to_string());
        let action = format!("deploy `{name}` from {label} to workspace `{}`", connection.workspace);

        let RecognizedProject { manifest, previous_plan } =
            recognize_for_cluster(connection, arguments, manifest).await?;
        let before = application_before(connection, &name).await;

        let items = items_of(connection, &manifest, before.as_ref());

        let mut observation = observation_of(deployment, &manifest);
        let has_kept_paths = before.as_ref().is_some_and(|view| !view.keep.is_empty());
        // The cluster observes a manifest with `observe` anyway. Any other manifest is only checked for hidden files.
        if observation.is_none() && has_kept_paths && !manifest.checked.spec.is_observed {
            observation.get_or_insert_default().skips_visit = true;
        }

        let shows_all = previous_plan.is_empty() || connection.review.is_dry_run || connection.progress.is_verbose;
        if shows_all {
            print_whole(connection, manifest.is_recognized().then(|| plan_heading(directory)), &items);
        } else {
            print_changes(connection, &PlanChanges::between(&previous_plan, &items));
        }

        let project = Project { directory, named: deployment.source_as_named.as_ref().unwrap_or(directory) };
        // Without a manifest, the application has the name of its directory, which another project may share.
        if manifest.is_recognized() && arguments.name.is_none() {
            project.check(connection, &name, &action).await?;
        }
        // A project with a manifest may be built in a new directory each time, so its path is not recorded.
        let origin =
            project.origin().filter(|origin| manifest.is_recognized() || !matches!(origin, Origin::Path { .. }));

        let answers = needs::collect_missing_values(connection, &manifest, before.as_ref(), &action)?;
        Ok(Self {
            settings: [deployment.settings.clone(), answers].concat(),
            origin: deployment.origin.clone().or(origin),
            manifest,
            before,
            action,
            items,
            observation,
        })
    }

    pub(super) const fn application(&self) -> &ApplicationName {
        &self.manifest.checked.spec.application
    }

    /// The request that deploys a package. The kept paths and services of a concluded manifest are only suggestions.
    pub(super) fn request(&self, connection: &Connection, deployment: &Deployment, package: &Package) -> DeployRequest {
        let manifest = &self.manifest;
        let arguments = &deployment.arguments;
        let mut request = DeployRequest {
            workspace: connection.workspace.clone(),
            manifest: manifest.text.clone(),
            suggested_keep: Vec::new(),
            suggested_services: Vec::new(),
            clean: arguments.clean,
            backup: arguments.backup,
            unless_unchanged: deployment.skip_condition == Skip::SameFiles,
            source: package.reference.digest.clone(),
            promote: !arguments.no_promote && !arguments.rehearse,
            rehearsal: arguments.rehearse.then(|| arguments.rehearsal.options()),
            revision: deployment.revision(),
            origin: self.origin.clone(),
            project: ProjectFacts {
                plan: self.items.iter().cloned().chain(package.notices.iter().map(PlanItem::notice)).collect(),
                settings: self.settings.clone(),
                imports: settings::imports(manifest),
                seeds: package.seeds.clone(),
                uploads: manifest.needs.uploads.clone(),
                observation: self.observation.clone(),
            },
            confirms: None,
        };

        if manifest.is_recognized() {
            let spec = &manifest.checked.spec;
            let databases = spec.services.iter().filter(|service| !service.is_directory());
            request.manifest = without_suggestions(&manifest.text);
            request.suggested_keep.clone_from(&spec.keep);
            request.suggested_services = databases.map(SuggestedService::from).collect();
        }

        request.suggested_keep.extend(manifest.needs.image_databases.iter().cloned());
        request
    }
}

fn print_whole(connection: &Connection, heading: Option<&str>, items: &[PlanItem]) {
    if let Some(heading) = heading {
        connection.inform(heading);
    }
    for item in items {
        connection.progress.item(item);
    }
}

fn print_changes(connection: &Connection, PlanChanges { changed, warnings }: &PlanChanges) {
    let heading = if changed.is_empty() {
        "the plan has not changed (`pm deploy --dry-run` prints it)"
    } else {
        "the plan has changed (`pm deploy --dry-run` prints all of it):"
    };
    print_whole(connection, Some(heading), changed);
    print_whole(connection, None, warnings);
}

/// The application as it is before the deployment. None if it does not exist yet, or cannot be read.
async fn application_before(connection: &Connection, name: &ApplicationName) -> Option<ApplicationView> {
    let error = match connection.application(name).await {
        Ok(view) => return Some(view),
        Err(error) => error,
    };

    // The deployment's own request reports a missing role, and may still succeed after an election.
    let is_expected =
        error.code == code::NOT_FOUND || error.code == ProblemCode::Forbidden || error.code == ProblemCode::NoLeader;
    if !is_expected {
        connection.warn(format!("planning `{name}` as a new application, which may get new secrets: {error}"));
    }
    None
}

/// The facts by which the cluster judges the start. None if a user wrote the manifest, which has `health` for that.
fn observation_of(deployment: &Deployment, manifest: &Manifest) -> Option<Observation> {
    let needs = &manifest.needs;
    if !manifest.is_recognized() {
        return deployment.label.is_some().then(Observation::default);
    }
    Some(Observation {
        skips_visit: false,
        is_concluded: true,
        has_pages: needs.has_pages,
        may_create_database: needs.may_create_database || needs.hides_its_files,
        guessed_paths: needs.guessed_paths.clone(),
    })
}

/// The conclusions about a project, or the notices about its manifest, and the variables that it lacks.
fn items_of(connection: &Connection, manifest: &Manifest, before: Option<&ApplicationView>) -> Vec<PlanItem> {
    let notices = manifest
        .checked
        .notices
        .iter()
        .filter(|notice| !manifest.is_recognized() || !notice.path.is_empty())
        .map(|notice| notice_item(&manifest.path, notice));
    let missing = needs::describe_missing_variables(connection, manifest, before);

    let is_first = before.is_none_or(|view| view.current.is_none());
    let conclusions = if connection.review.is_dry_run && is_first && manifest.plan.is_empty() {
        let file = manifest.path.file_name().unwrap_or_default().to_string_lossy();
        manifest_plan::describe(&file, &manifest.checked.spec)
    } else {
        manifest.plan.clone()
    };
    conclusions.into_iter().chain(notices).chain(missing).collect()
}
