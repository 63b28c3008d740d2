//! Asks the user to confirm a deployment, uploads its package if necessary, and starts it when no other job runs.

use common::api::applications::DEPLOY;
use common::api::{DeployRequest, JobStarted, ProblemCode};
use common::digest::Digest;

use super::package::Package;
use super::plan::Plan;
use super::recognition::ClusterSupport;
use super::{Deployment, Skip, find, older_cluster};
use crate::connection::queue::{wait_for, when_idle};
use crate::connection::review::STALE;
use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult, code};

/// The request that starts a deployment.
pub(super) struct Start<'a> {
    pub(super) connection: &'a Connection,
    pub(super) deployment: &'a Deployment,
    pub(super) plan: &'a Plan,
    pub(super) package: &'a Package,
}

impl Start<'_> {
    /// Starts the deployment that the user has seen. If the application changes in between, they see it again.
    pub(super) async fn confirm_and_send(&self, mut request: DeployRequest) -> CommandResult<JobStarted> {
        if self.plan.support == ClusterSupport::Older {
            older_cluster::store_settings(self.connection, self.plan).await?;
        }
        loop {
            request.confirms = None;
            request.confirms =
                when_idle(self.connection, self.plan.application(), async || self.confirm(&request).await).await?;
            match self.send(&request).await {
                Err(error) if error.code == ProblemCode::ComparisonStale => {
                    self.connection.inform(STALE);
                }
                started => return started,
            }
        }
    }

    /// Shows the comparison. Returns its ID if a person was there to read it.
    async fn confirm(&self, request: &DeployRequest) -> CommandResult<Option<Digest>> {
        let (connection, name, action) = (self.connection, self.plan.application(), &self.plan.action);
        if !connection.shows_comparisons() {
            return Ok(None);
        }
        // Wait for a running job, because it changes what the deployment is compared with.
        while !connection.review.is_dry_run
            && let Some(job) = find(connection, name).await?.and_then(|view| view.job)
        {
            wait_for(connection, name, job).await?;
        }
        let dry_run = connection.compare(&DEPLOY, (), request, action).await?.unwrap_or_default();
        if connection.review.is_dry_run {
            let decisions = dry_run.plan.iter().skip(request.project.plan.len());
            decisions.for_each(|item| connection.progress.item(item));
        }
        connection.ask_for_consent(&dry_run, action)?;
        let is_read = connection.asks() || connection.confirms.borrow().is_some();
        let is_confirmed = is_read && self.plan.support == ClusterSupport::Current;
        Ok(is_confirmed.then_some(dry_run.id).flatten())
    }

    /// Starts the deployment, and uploads the package first if the cluster does not have it.
    ///
    /// Trying this before the upload saves a request: after a mistake elsewhere, the package is usually known.
    async fn send(&self, request: &DeployRequest) -> CommandResult<JobStarted> {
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
                    self.plan.application(), service.name, service.plugin
                ));
            }
            let older = DeployRequest {
                origin: None,
                suggested_keep: Vec::new(),
                suggested_services: Vec::new(),
                unless_unchanged: false,
                // The second release already supports revisions.
                revision: if needs_v3 { request.revision.clone() } else { None },
                ..request.clone()
            };
            return Box::pin(self.send(&older)).await;
        }
        let failed = self.connection.failed(&self.plan.action);
        match answer {
            Err(error) if is_unknown_package(&error) => {
                let uploading = self.package.upload(self.connection, self.plan.application(), &self.plan.action);
                uploading.await?;
                self.send_once(request).await?.map_err(failed)
            }
            answer => answer.map_err(failed),
        }
    }

    /// Sends the request when it is this deployment's turn.
    async fn send_once(&self, request: &DeployRequest) -> CommandResult<Result<JobStarted, pacemaker_client::Error>> {
        let attempt = async || {
            self.check_current(request).await?;
            let key = idempotency_key()?;
            match self.connection.client.deploy(request, &key).await {
                // The caller recovers from these two.
                Err(error) if is_unknown_field(&error) || is_unknown_package(&error) => Ok(Err(error)),
                result => result.map(Ok).map_err(self.connection.failed(&self.plan.action)),
            }
        };
        when_idle(self.connection, self.plan.application(), attempt).await
    }

    /// Refuses a deployment if the commit that it follows is no longer current, or if its own commit already is.
    async fn check_current(&self, request: &DeployRequest) -> CommandResult {
        let follows = &self.deployment.follows;
        let skips_current = self.deployment.skips == Skip::SameCommit;
        if follows.is_none() && !skips_current {
            return Ok(());
        }
        let (client, workspace) = (&self.connection.client, &self.connection.workspace);
        let name = Some(self.plan.application().as_str());
        let known = client.applications(Some(workspace), name).await;
        let known = known.map_err(self.connection.failed(&self.plan.action))?;
        let mut versions = known.into_iter().flat_map(|view| view.versions);
        let current = versions.find(|version| version.is_current);
        let Some(revision) = current.and_then(|version| version.revision) else {
            return Ok(());
        };
        if skips_current && request.revision.as_ref() == Some(&revision) {
            let reason = "the commit is already current";
            return Err(CommandError::new(code::UNCHANGED, &self.plan.action, reason));
        }
        match follows {
            Some(expected) if revision.commit != *expected => Err(superseded_error(&self.plan.action)),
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
    error.problem().is_some_and(|problem| problem.code == ProblemCode::PackageNotFound)
}

/// The error if another deployment was faster.
pub(crate) fn superseded_error(action: &str) -> CommandError {
    let reason = "another commit was deployed during this push";
    CommandError::new(code::FILE, action, reason).next("fetch it, and push again")
}
