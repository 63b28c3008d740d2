//! Deployments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::api::applications::{RebuildRequest, SuggestedService};
use common::api::{CopyRequest, DeployRequest, JobStarted, NoQuery};
use common::application::VersionSpec;
use common::application::keep::KeptPath;
use common::assignment::PackageReference;
use common::id::{ApplicationId, ApplicationName, InstanceTypeName, WorkspaceStub};
use common::manifest::{CheckedManifest, MANIFEST_MAX_BYTES, Notice};
use common::protocol::Feature;
use common::rights::UserRole;
use common::secret::Secret;
use common::settings::VariableName;
use common::suggestions::PLAN;
use http::StatusCode;
use pacemaker_core::State;
use pacemaker_core::command::{AddService, Command, CommitPackage, Deploy, Deployed, Outcome};
use pacemaker_core::definition::Operation;
use pacemaker_core::records::settings::Sealed;
use pacemaker_core::records::users::Scope;

use super::definitions;
use super::suggested_services::NewRelease;
use crate::http::authentication::Caller;
use crate::http::endpoint::Call;
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::Key;
use crate::http::workspaces::unexpected_outcome;
use crate::http::{Api, images, keep, packages, suggested_services};

/// What to deploy, and where.
struct Deployment {
    workspace: WorkspaceStub,
    content: Deployed,
    options: DeploymentOptions,
}

/// The options of a deployment, as in [`DeployRequest`].
#[derive(Default)]
struct DeploymentOptions {
    promote: bool,
    clean: bool,
    backup: bool,
    unless_unchanged: bool,
    /// True to resolve the tags of images again, and to refuse the deployment if that changes nothing.
    pulls: bool,
    /// The application that is being published, whose settings and kept paths the version gets.
    original: Option<ApplicationId>,
    suggested_services: Vec<SuggestedService>,
}

/// Deploys an uploaded source.
pub(crate) async fn create(
    api: Arc<Api>,
    call: Call<(), NoQuery, DeployRequest>,
) -> ApiResult<JobStarted> {
    let body = call.body;
    let deployment = Deployment {
        workspace: body.workspace,
        content: Deployed {
            manifest: body.manifest,
            source: body.source,
            package: None,
            revision: body.revision,
            origin: body.origin,
            suggested_keep: body.suggested_keep,
            has_fetched_languages: false,
            pinned: Vec::new(),
        },
        options: DeploymentOptions {
            promote: body.promote,
            clean: body.clean,
            backup: body.backup,
            unless_unchanged: body.unless_unchanged,
            pulls: false,
            original: None,
            suggested_services: body.suggested_services,
        },
    };
    deploy(&api, &call.caller, call.key, deployment).await
}

/// Deploys the current version to another workspace, without building it again.
pub(crate) async fn copy(
    api: Arc<Api>,
    call: Call<ApplicationId, NoQuery, CopyRequest>,
) -> ApiResult<JobStarted> {
    let content = current(&api, call.path)?;
    let workspace = call.body.workspace;
    let define = api.read(|state| {
        let (original, _) = definitions::find(state, call.path)?;
        may_deploy(state, &call.caller, &workspace, &original.name)?;
        let wanted = state
            .definition(&workspace, &original.name)
            .promoted(state.definition_of(original));
        Ok::<_, Failure>(state.define(&workspace, &original.name, wanted, Operation::Prepare)?)
    })?;
    if api.read(State::protocol).supports(Feature::Definitions) {
        definitions::propose(&api, call.key.clone().without_key(), define).await?;
    } else {
        for service in define
            .wanted
            .services
            .into_iter()
            .skip(define.before.services.len())
        {
            suggested_services::add(
                &api,
                &call.caller,
                AddService {
                    workspace: workspace.clone(),
                    application: define.application.clone(),
                    service,
                },
            )
            .await?;
        }
    }
    let deployment = Deployment {
        workspace,
        content,
        options: DeploymentOptions {
            promote: true,
            original: Some(call.path).filter(|_| call.body.with_settings),
            ..DeploymentOptions::default()
        },
    };
    deploy(&api, &call.caller, call.key, deployment).await
}

/// Builds the source of the current version again.
pub(crate) async fn rebuild(
    api: Arc<Api>,
    call: Call<ApplicationId, NoQuery, RebuildRequest>,
) -> ApiResult<JobStarted> {
    let content = current(&api, call.path)?;
    let (workspace, _) = api.read(|state| state.scope_names(Scope::Application(call.path)));
    let RebuildRequest {
        clean,
        promote,
        pull,
        backup,
    } = call.body;
    let deployment = Deployment {
        workspace: workspace.ok_or_else(|| super::users::unknown_scope(None, Some(call.path)))?,
        content: Deployed {
            package: None,
            ..content
        },
        options: DeploymentOptions {
            promote,
            // Only a build without the cache pulls the base images of Dockerfiles again.
            clean: clean || pull,
            pulls: pull,
            backup,
            ..DeploymentOptions::default()
        },
    };
    deploy(&api, &call.caller, call.key, deployment).await
}

fn current(api: &Api, application: ApplicationId) -> ApiResult<Deployed> {
    api.read(|state| state.deployed(application)).ok_or_else(|| {
        Failure::conflict("version_state",
            "The application has no current release.",
            "The application has no current release to deploy: promote a release, or deploy a new one first.".to_owned(),
        )
    })
}

/// Refuses a source and a manifest that are those of the current version.
fn check_changed(
    state: &State,
    workspace: &WorkspaceStub,
    name: &ApplicationName,
    content: &Deployed,
) -> ApiResult<()> {
    let application = state.deployed_to(workspace, name);
    // A running job may be about to replace the current version.
    let current = application
        .filter(|one| one.job.is_none())
        .and_then(|one| one.current_version());
    match current
        .filter(|one| one.source.digest == content.source && one.manifest == content.manifest)
    {
        Some(current) => Err(Failure::conflict(
            "unchanged",
            "Nothing has changed.",
            format!(
                "Release {} has the same files and the same manifest.",
                current.number
            ),
        )),
        None => Ok(()),
    }
}

async fn read_manifest(text: &str) -> ApiResult<CheckedManifest> {
    if text.len() > MANIFEST_MAX_BYTES {
        return Err(Failure::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "manifest_too_large",
            "The manifest is too large.",
            format!("The manifest is too large: at most {MANIFEST_MAX_BYTES} bytes are allowed."),
        ));
    }
    let text = text.to_owned();
    // A hostile manifest can take long to refuse, and must not delay other requests.
    crate::consensus::thread::spawn_blocking(move || common::manifest::parse(&text))
        .await
        .map_err(|error| Failure::internal("reading the manifest", &error))?
        .map_err(Failure::manifest)
}

/// Checks the caller, the source and the manifest, and reads that with the application's overrides.
async fn check_content(
    api: &Api,
    caller: &Caller,
    Deployment {
        workspace,
        content,
        options,
    }: &Deployment,
) -> ApiResult<CheckedManifest> {
    let checked = read_manifest(&content.manifest).await?;
    let name = &checked.spec.application;
    api.read(|state| may_deploy(state, caller, workspace, name))?;
    if options.unless_unchanged {
        api.read(|state| check_changed(state, workspace, name, content))?;
    }
    api.read(|state| state.check_before_upload(&content.source, &checked.spec))?;
    if !super::comparison::is_dry_run() {
        packages::check_usable(api, caller, &content.source).await?;
    } else if !api.read(|state| state.has_package(&content.source)) {
        // A dry run needs no upload.
        let package = PackageReference {
            digest: content.source.clone(),
            size: 1,
        };
        api.propose(Command::CommitPackage(CommitPackage { package }))
            .await?;
    }
    let overrides = api.read(|state| Some(state.deployed_to(workspace, name)?.overrides().clone()));
    match overrides.filter(|overrides| !overrides.is_empty()) {
        Some(overrides) => Ok(pacemaker_core::definition::read_manifest(
            &content.manifest,
            &overrides,
        )?),
        None => Ok(checked),
    }
}

/// Checks the manifest, and proposes the deployment.
async fn deploy(
    api: &Api,
    caller: &Caller,
    key: Key,
    deployment: Deployment,
) -> ApiResult<JobStarted> {
    let workspace = &deployment.workspace;
    let checked = check_content(api, caller, &deployment).await?;
    let name = checked.spec.application.clone();
    let protocol = api.read(State::protocol);
    let has_revisions = protocol.supports(Feature::Revisions);
    let secrets = generate_secrets(api, &checked, &deployment)?;
    let mut spec = checked.spec;
    api.read(|state| keep_quantities(state, workspace, &mut spec, &checked.scaled));
    let mut notices = checked.notices;

    notices.extend(pin_images(api, &mut spec, &deployment).await?);
    let paths = paths_to_suggest(api, caller, &mut spec, &deployment).await?;
    let (content, options) = (deployment.content, deployment.options);
    // A plan suggests no database that a failed deployment has added.
    let is_planned = spec
        .instance_types
        .iter()
        .any(|one| one.env.contains_key(PLAN));
    let suggested_paths = keep::SuggestedPaths {
        paths: &paths,
        has_database: !options.suggested_services.is_empty()
            || content.package.is_some()
            || is_planned,
    };
    if protocol.supports(Feature::Services) {
        let services = options.suggested_services;
        let new = NewRelease {
            workspace,
            spec: &spec,
        };
        notices.extend(suggested_services::add_suggested(api, caller, new, services).await?);
        api.read(|state| {
            spec.add_services(
                state
                    .deployed_to(workspace, &name)
                    .map_or(&[], |one| &one.attached),
            );
        });
    }
    if protocol.supports(Feature::FetchedLanguages)
        && (content.package.is_none() || content.has_fetched_languages)
    {
        api.read(|state| state.fetch_missing_languages(&mut spec));
    }
    if let Some(prepare) = &mut spec.prepare {
        prepare.is_clean = options.clean;
    }
    notices.extend(api.read(|state| state.drop_hostnames(workspace, &mut spec)));
    super::compatibility::drop_unsupported(&mut spec, protocol);
    notices.extend(keep::add_kept_paths(api, workspace, &mut spec, suggested_paths).await?);
    let command = key.once(Command::Deploy(Deploy {
        workspace: deployment.workspace,
        spec: Box::new(spec),
        manifest: content.manifest,
        source: content.source,
        promote: options.promote,
        cron_key: Some(cron_key(protocol.supports(Feature::Sandboxes))?),
        revision: content.revision.filter(|_| has_revisions),
        package: content.package.filter(|_| has_revisions),
        origin: content
            .origin
            .filter(|_| protocol.supports(Feature::Origins)),
        settings_of: options.original,
        secrets,
        backs_up: options.backup,
    }));
    job_started(&api.propose(command).await?, notices)
}

/// New values for the manifest's secrets. Refuses a deployment that would still lack required settings.
fn generate_secrets(
    api: &Api,
    checked: &CheckedManifest,
    deployment: &Deployment,
) -> ApiResult<BTreeMap<VariableName, Sealed>> {
    let mut secrets = BTreeMap::new();
    for (name, format) in &checked.secrets {
        let value = format.generate(host::random_below).ok_or_else(|| {
            let reason = std::io::Error::other("could not generate random bytes");
            Failure::internal("generating a secret", &reason)
        })?;
        let sealed = api.context.sealer.seal(name, &value);
        secrets.extend(name.parse().ok().map(|name| (name, sealed)));
    }
    let (workspace, original) = (&deployment.workspace, deployment.options.original);
    api.read(|state| state.check_required(workspace, &checked.spec, original, &secrets))?;
    Ok(secrets)
}

/// The paths that a version may keep. A published one keeps those of its original in any case, because their files follow.
async fn paths_to_suggest(
    api: &Api,
    caller: &Caller,
    spec: &mut VersionSpec,
    Deployment {
        workspace,
        content,
        options,
    }: &Deployment,
) -> ApiResult<Vec<KeptPath>> {
    if options.original.is_none() {
        return suggested_services::share_media(
            api,
            caller,
            NewRelease { workspace, spec },
            &content.suggested_keep,
        )
        .await;
    }
    let result = spec.add_kept_paths(&content.suggested_keep);
    result.map_err(|error| Failure::bad_request("invalid", error.to_string()))?;
    Ok(Vec::new())
}

/// Pins the images of a version. A request for newer ones is refused if there are none.
async fn pin_images(
    api: &Api,
    spec: &mut VersionSpec,
    Deployment {
        workspace,
        content,
        options,
    }: &Deployment,
) -> ApiResult<Vec<Notice>> {
    let pinned = if options.pulls {
        Vec::new()
    } else {
        content.pinned.clone()
    };
    // As in Compose, a tag keeps its image until the user pulls.
    let held = api.read(|state| {
        let current = state
            .deployed_to(workspace, &spec.application)?
            .current_version()?;
        Some(images::digests(current.spec.images().filter(|image| {
            !options.pulls && image.interpolates && !image.is_updated
        })))
    });
    let notices = images::apply_pinned(
        api,
        workspace,
        spec,
        images::Pins {
            types: pinned,
            held: held.unwrap_or_default(),
        },
    )
    .await?;
    let before: BTreeSet<_> = content
        .pinned
        .iter()
        .filter_map(|one| Some(&one.runtime.image()?.source))
        .collect();
    if options.pulls
        && before == spec.image_sources()
        && !before.iter().any(|source| source.is_built())
    {
        let reason = "The current release has no image of which there is a newer one.";
        return Err(Failure::conflict(
            "unchanged",
            "Nothing has changed.",
            reason,
        ));
    }
    Ok(notices)
}

/// Gives the `scaled` types, and those with `scale`, the number of instances that they have now.
fn keep_quantities(
    state: &State,
    workspace: &WorkspaceStub,
    spec: &mut VersionSpec,
    scaled: &BTreeSet<InstanceTypeName>,
) {
    for instance_type in spec
        .instance_types
        .iter_mut()
        .filter(|one| scaled.contains(&one.name) || one.scale.is_some())
    {
        let before = state.quantity_of(workspace, &spec.application, &instance_type.name);
        let quantity = before.unwrap_or(instance_type.quantity);
        instance_type.quantity = instance_type
            .scale
            .as_ref()
            .map_or(quantity, |scale| scale.clamp_quantity(quantity));
    }
}

/// Allows callers that may deploy an application, or its first version.
pub(crate) fn may_deploy(
    state: &State,
    caller: &Caller,
    workspace: &WorkspaceStub,
    name: &ApplicationName,
) -> ApiResult<()> {
    let scope = state.deployment_scope(workspace, name);
    if caller.has_role(state, UserRole::Developer, scope.unwrap_or(Scope::Cluster)) {
        return Ok(());
    }
    // This does not reveal whether the application exists.
    Err(Failure::new(
        StatusCode::FORBIDDEN,
        "forbidden",
        "This token does not allow that.",
        format!(
            "To deploy `{name}` to workspace `{workspace}`, you need the role `developer` for one of them."
        ),
    ))
}

/// The key that signs requests of the application's crons, if this is its first deployment; see
/// [`Sealer::cron_key`](crate::auth::sealing::Sealer::cron_key).
pub(super) fn cron_key(is_seed: bool) -> ApiResult<Secret> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| Failure::internal("making a key", &error))?;
    let digits = bytes.iter().map(|byte| match is_seed {
        true => format!("{byte:02X}"),
        false => format!("{byte:02x}"),
    });
    Ok(Secret::new(digits.collect()))
}

/// The answer to a command that started a job.
pub(crate) fn job_started(outcome: &Outcome, notices: Vec<Notice>) -> ApiResult<JobStarted> {
    let &Outcome::Job {
        job,
        application,
        version,
    } = outcome
    else {
        return Err(unexpected_outcome());
    };
    Ok(JobStarted {
        job,
        application,
        version,
        notices,
    })
}
