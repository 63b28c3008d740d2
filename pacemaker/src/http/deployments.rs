//! The endpoints that deploy an application: from an upload, as a copy, or as a rebuild.
//!
//! Each endpoint builds a [`Submission`] and passes it to [`deploy`], so start reading there. This module gathers the
//! facts that need IO, and [`pacemaker_views::deployment::derive_deployment`] decides everything else.

mod request;

use std::collections::BTreeSet;
use std::sync::Arc;

use common::api::applications::RebuildRequest;
use common::api::{CopyRequest, DeployRequest, JobStarted, NoQuery};
use common::assignment::PackageReference;
use common::id::{ApplicationId, ApplicationName, WorkspaceStub};
use common::manifest::Notice;
use common::plan::PlanItem;
use common::rights::UserRole;
use common::secret::Secret;
use pacemaker_core::State;
use pacemaker_core::command::{Command, CommitPackage, Outcome};
use pacemaker_core::lookups::scopes::deployment_scope;
use pacemaker_core::records::settings::Sealed;
use pacemaker_core::records::users::Scope;
use pacemaker_views::deployment::images::ResolvedImages;
use pacemaker_views::deployment::{
    CodeSource, DeploymentError, DeploymentOptions, DeploymentRequest, DerivedDeployment, Surroundings,
    derive_deployment,
};
use pacemaker_views::nodes::offers;
use pacemaker_views::releases::source::{self, DeployedSource};

use self::request::Submission;
use super::comparison::{consent, is_dry_run, is_try_out};
use crate::duties::images::look_up;
use crate::http::authentication::Caller;
use crate::http::endpoint::Call;
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::IdempotencyKey;
use crate::http::scopes::find_application;
use crate::http::workspaces::unexpected_outcome;
use crate::http::{Api, images, packages, protocol, written_files};

/// The most attempts to derive and propose a deployment. Concurrent changes, such as the autoscaler's, can make a
/// derived deployment stale.
const ATTEMPTS_MAX: usize = 3;

/// Deploys an uploaded source.
pub(crate) async fn create(api: Arc<Api>, call: Call<(), NoQuery, DeployRequest>) -> ApiResult<JobStarted> {
    protocol::check_planner(&api, &call.headers, &call.body)?;
    let submission = Submission::of_upload(&api, call.body)?;
    deploy(&api, &call.caller, call.key, submission).await
}

/// Deploys the current version to another workspace, without its data.
pub(crate) async fn copy(api: Arc<Api>, call: Call<ApplicationId, NoQuery, CopyRequest>) -> ApiResult<JobStarted> {
    let application = call.path;
    let body = call.body;
    let source = if body.with_settings {
        CodeSource::PromotionWithSettings(application)
    } else {
        CodeSource::Promotion(application)
    };

    let submission = Submission {
        id: request::id_of(&("copy", application, &body))?,
        workspace: body.workspace,
        content: current_content(&api, application)?,
        options: DeploymentOptions { source, promote: true, ..DeploymentOptions::default() },
        plan: Vec::new(),
        confirms: body.confirms,
    };

    deploy(&api, &call.caller, call.key, submission).await
}

/// Builds the source of the current version again.
pub(crate) async fn rebuild(
    api: Arc<Api>,
    call: Call<ApplicationId, NoQuery, RebuildRequest>,
) -> ApiResult<JobStarted> {
    let application = call.path;
    let body = call.body;

    let submission = Submission {
        id: request::id_of(&("rebuild", application, &body))?,
        content: DeployedSource { package: None, ..current_content(&api, application)? },
        workspace: api.read(|state| find_application(state, application).map(|(_, workspace)| workspace))?,
        options: DeploymentOptions {
            source: if body.pull { CodeSource::Pull } else { CodeSource::Rebuild },
            promote: body.promote,
            // Only a build without the cache pulls the base images of Dockerfiles again.
            clean: body.clean || body.pull,
            update_tools: body.update_tools.then(|| api.replica.now()),
            backup: body.backup,
            ..DeploymentOptions::default()
        },
        plan: Vec::new(),
        confirms: body.confirms,
    };

    deploy(&api, &call.caller, call.key, submission).await
}

/// The source of the application's current release.
fn current_content(api: &Api, application: ApplicationId) -> ApiResult<DeployedSource> {
    api.read(|state| source::deployed(state, application)).ok_or_else(|| {
        let detail = "The application has no current release to deploy: promote a release, or deploy a new one first.";
        Failure::conflict("version_state", "The application has no current release.", detail)
    })
}

/// Checks a deployment, derives its command from the state, and proposes it.
async fn deploy(api: &Api, caller: &Caller, key: IdempotencyKey, mut submission: Submission) -> ApiResult<JobStarted> {
    let mut plan = std::mem::take(&mut submission.plan);
    let confirms = submission.confirms.take().or_else(consent::confirmed_comparison);
    let request = submission.complete(api).await?;
    let workspace = &request.workspace;
    let name = &request.checked.spec.application;

    api.catch_up().await;
    api.read(|state| may_deploy(state, caller, workspace, name))?;

    // A request that is repeated with the same idempotency key gets the job that it started the first time.
    let earlier_outcome = api.read(|state| state.outcome_of(&key.scoped()?, &request.id).cloned());
    if let Some(outcome) = earlier_outcome {
        return job_started(&outcome, Vec::new());
    }

    check_source(api, caller, &request).await?;

    // Only a dry run has a copy of the state. In the copy, a running job is set aside.
    if let Some(job) =
        Api::change_copy(|state| pacemaker_core::deployment::set_aside_job(state, workspace, name)).flatten()
    {
        plan.push(PlanItem::notice(format!("job {job} is still running, so this compares with the release before it")));
    }

    let mut images = ResolvedImages::new();
    let mut attempts = 1;
    loop {
        let DerivedDeployment { command, notices, mut story } = derive(api, &request, &mut images).await?;
        // The caller's plan comes before the decisions of `pacemaker_views`.
        story.plan.splice(..0, plan.clone());

        written_files::check_deployment(api, &command, confirms.as_ref()).await?;
        match api.propose_job(key.clone().attach_to(command), story, confirms.as_ref()).await {
            Err(failure) if failure.is_stale() && attempts < ATTEMPTS_MAX => attempts += 1,
            outcome => return job_started(&outcome?, notices),
        }

        // The state has changed since the deployment was derived, so the next attempt needs the newest state.
        api.catch_up().await;
    }
}

/// Refuses a source that the caller must upload first, or whose upload would be in vain. A dry run needs no upload.
async fn check_source(api: &Api, caller: &Caller, request: &DeploymentRequest) -> ApiResult<()> {
    let source = &request.content.source;
    api.read(|state| offers::check_before_upload(state, source, &request.checked.spec))?;

    // A try-out checks the source too: a request that only leads to the upload must not use up an approval.
    let must_be_uploaded = !is_dry_run() || is_try_out();
    if must_be_uploaded {
        packages::check_usable(api, caller, source).await?;
    } else if !api.read(|state| state.has_package(source)) {
        // The dry run continues as if the source had been uploaded. This only changes its copy of the state.
        let package = PackageReference { digest: source.clone(), size: 1 };
        api.propose(Command::CommitPackage(CommitPackage { package })).await?;
    }

    Ok(())
}

/// Derives a deployment from the state as it is now, and looks up the images that `pacemaker_views` asks for.
/// They are added to `images`, so that another attempt does not look them up again.
async fn derive(api: &Api, request: &DeploymentRequest, images: &mut ResolvedImages) -> ApiResult<DerivedDeployment> {
    // Without a leader there are no reports. That error is ignored, because the proposal fails with a better message.
    let reports = &api.reports().await.unwrap_or_default();

    loop {
        let derived = api.read(|state| {
            let open = &|name: &str, Sealed(sealed): &Sealed| api.context.sealer.open(name, sealed).ok();
            derive_deployment(state, request, Surroundings { reports, images, open })
        });

        match derived {
            Ok(derived) => return Ok(derived),
            Err(DeploymentError::ImagesNeeded(lookups)) => {
                let resolved = Box::pin(look_up(&api.context, &request.workspace, lookups, &BTreeSet::new()))
                    .await
                    .map_err(|error| images::refusal(&error))?;
                images.extend(resolved);
            }
            Err(DeploymentError::Refused(rejection)) => return Err(rejection.into()),
            Err(DeploymentError::Volumes(error)) => return Err(images::refusal(&error)),
            Err(DeploymentError::Unchanged(reason)) => {
                return Err(Failure::conflict("unchanged", "Nothing has changed.", reason));
            }
        }
    }
}

/// Refuses a caller who may not deploy this application, which need not exist yet.
pub(crate) fn may_deploy(
    state: &State,
    caller: &Caller,
    workspace: &WorkspaceStub,
    name: &ApplicationName,
) -> ApiResult<()> {
    let scope = deployment_scope(state, workspace, name).unwrap_or(Scope::Cluster);
    if caller.has_role(state, UserRole::Developer, scope) {
        return Ok(());
    }

    // The message does not reveal whether the application or the workspace exists.
    let actual_roles = caller.user().map(|user| format!(", but {}", user.describe_roles(state))).unwrap_or_default();
    Err(Failure::token_forbids(format!(
        "To deploy `{name}` to workspace `{workspace}`, you need the role `developer` for that workspace, \
         or for `{name}` in it{actual_roles}."
    )))
}

/// Generates a key that signs the requests of an application's crons. Only the first deployment uses it.
///
/// Upper case marks it as a seed, from which [`Sealer::cron_key`](crate::auth::sealing::Sealer::cron_key) derives the
/// real key.
pub(super) fn cron_key() -> ApiResult<Secret> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| Failure::internal("making a key", &error))?;

    Ok(Secret::new(data_encoding::HEXUPPER.encode(&bytes)))
}

/// The response to a command that started a job.
pub(crate) fn job_started(outcome: &Outcome, notices: Vec<Notice>) -> ApiResult<JobStarted> {
    let &Outcome::Job { job, application, version } = outcome else {
        return Err(unexpected_outcome());
    };
    Ok(JobStarted { job, application, version, notices })
}
