//! Starts a deployment when it is its turn, and uploads the package if necessary.

use common::api::ProblemCode;
use common::api::{DeployRequest, JobStarted};
use common::id::ApplicationName;

use super::package::Package;
use super::{DeployArguments, Skip};
use crate::connection::queue::when_idle;
use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult, code};

/// The request that starts a deployment.
pub(super) struct Start<'a> {
    pub(super) connection: &'a Connection,
    pub(super) arguments: &'a DeployArguments,
    pub(super) package: &'a Package,
    pub(super) application: &'a ApplicationName,
    pub(super) action: &'a str,
}

impl Start<'_> {
    /// Starts the deployment, and uploads the package first if the cluster does not have it.
    ///
    /// Trying this before the upload saves a request: after a mistake elsewhere, the package is usually known.
    pub(super) async fn send(&self, request: &DeployRequest) -> CommandResult<JobStarted> {
        let answer = self.send_once(request).await?;
        let needs_v3 = request.origin.is_some()
            || !request.suggested_keep.is_empty()
            || !request.suggested_services.is_empty()
            || request.unless_unchanged;
        let has_newer_fields = needs_v3 || request.revision.is_some();
        if has_newer_fields && answer.as_ref().is_err_and(is_unknown_field) {
            for service in &request.suggested_services {
                self.connection.inform(&format!(
                    "notice: this cluster is too old to add databases by itself; if `{0}` lacks one, run `pm service create {0} {1} --plugin {2}`",
                    self.application, service.name, service.plugin
                ));
            }
            let older = DeployRequest {
                origin: None,
                suggested_keep: Vec::new(),
                suggested_services: Vec::new(),
                unless_unchanged: false,
                // The second release already supports revisions.
                revision: request.revision.clone().filter(|_| needs_v3),
                ..request.clone()
            };
            return Box::pin(self.send(&older)).await;
        }
        let failed = self.connection.failed(self.action);
        match answer {
            Err(error) if is_unknown_package(&error) => {
                let uploading = self
                    .package
                    .upload(self.connection, self.application, self.action);
                uploading.await?;
                self.send_once(request).await?.map_err(failed)
            }
            answer => answer.map_err(failed),
        }
    }

    /// Sends the request when it is this deployment's turn.
    async fn send_once(
        &self,
        request: &DeployRequest,
    ) -> CommandResult<Result<JobStarted, pacemaker_client::Error>> {
        let attempt = async || {
            self.check_current(request).await?;
            let key = idempotency_key()?;
            match self.connection.client.deploy(request, &key).await {
                // The caller recovers from these two.
                Err(error) if is_unknown_field(&error) || is_unknown_package(&error) => {
                    Ok(Err(error))
                }
                result => result.map(Ok).map_err(self.connection.failed(self.action)),
            }
        };
        when_idle(self.connection, self.application, attempt).await
    }

    /// Refuses a deployment if the commit that it follows is no longer current, or if its own commit already is.
    async fn check_current(&self, request: &DeployRequest) -> CommandResult {
        let follows = &self.arguments.follows;
        let skips_current = self.arguments.skips == Skip::SameCommit;
        if follows.is_none() && !skips_current {
            return Ok(());
        }
        let (client, workspace) = (&self.connection.client, &self.connection.workspace);
        let name = Some(self.application.as_str());
        let known = client.applications(Some(workspace), name).await;
        let known = known.map_err(self.connection.failed(self.action))?;
        let mut versions = known.into_iter().flat_map(|one| one.versions);
        let current = versions.find(|version| version.is_current);
        let Some(revision) = current.and_then(|version| version.revision) else {
            return Ok(());
        };
        if skips_current && request.revision.as_ref() == Some(&revision) {
            let reason = "the commit is already current";
            return Err(CommandError::new(code::UNCHANGED, self.action, reason));
        }
        match follows {
            Some(expected) if revision.commit != *expected => Err(superseded_error(self.action)),
            Some(_) | None => Ok(()),
        }
    }
}

/// True if the cluster has not been upgraded yet, and does not know origins or revisions.
fn is_unknown_field(error: &pacemaker_client::Error) -> bool {
    let problem = error.problem();
    problem.is_some_and(|problem| problem.code == ProblemCode::BodyInvalid)
}

fn is_unknown_package(error: &pacemaker_client::Error) -> bool {
    error
        .problem()
        .is_some_and(|problem| problem.code == ProblemCode::PackageNotFound)
}

/// The error if another deployment was faster.
pub(crate) fn superseded_error(action: &str) -> CommandError {
    let reason = "another commit was deployed during this push";
    CommandError::new(code::FILE, action, reason).next("fetch it, and push again")
}
