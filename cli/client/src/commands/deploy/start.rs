//! Asks the user to confirm a deployment, uploads its package if necessary, and starts it when no other job runs.

use common::api::applications::DEPLOY;
use common::api::comparison::Consent;
use common::api::{DeployRequest, JobStarted, ProblemCode};

use super::package::Package;
use super::plan::Plan;
use super::{Deployment, Skip, find};
use crate::connection::queue::{wait_for, when_idle};
use crate::connection::review::STALE_COMPARISON_REASON;
use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult, code};

/// The request that starts a deployment.
pub(super) struct DeploymentStarter<'a> {
    pub(super) connection: &'a Connection,
    pub(super) deployment: &'a Deployment,
    pub(super) plan: &'a Plan,
    pub(super) package: &'a Package,
}

impl DeploymentStarter<'_> {
    /// Starts the deployment that the user has seen. If the application changes in between, the user sees a new
    /// comparison.
    pub(super) async fn confirm_and_send(&self, mut request: DeployRequest) -> CommandResult<JobStarted> {
        loop {
            request.confirms = None;
            let consent =
                when_idle(self.connection, self.plan.application(), async || self.confirm(&request).await).await?;
            request.confirms = consent.comparison().cloned();
            match self.send(&request, &consent).await {
                Err(error) if error.code == ProblemCode::ComparisonStale => {
                    self.connection.inform(STALE_COMPARISON_REASON);
                }
                started => return started,
            }
        }
    }

    /// Shows the comparison. Returns the consent for the request.
    async fn confirm(&self, request: &DeployRequest) -> CommandResult<Consent> {
        let connection = self.connection;
        let name = self.plan.application();
        let action = &self.plan.action;
        if !connection.shows_comparisons() {
            return Ok(connection.consent_of_flags());
        }

        // Wait for a running job, because it changes what the deployment is compared with.
        while !connection.review.is_dry_run
            && let Some(job) = find(connection, name).await?.and_then(|view| view.job)
        {
            wait_for(connection, name, job).await?;
        }

        let dry_run = connection.compare(&DEPLOY, (), request, action).await?;
        if connection.review.is_dry_run {
            // The lines that the request brought along have already been printed.
            for decision in dry_run.plan.iter().skip(request.project.plan.len()) {
                connection.progress.item(decision);
            }
        }
        connection.ask_for_consent(&dry_run, action)
    }

    /// Starts the deployment, and uploads the package first if the cluster does not have it.
    ///
    /// Trying before the upload saves a request: after a mistake elsewhere, the cluster usually has the package.
    async fn send(&self, request: &DeployRequest, consent: &Consent) -> CommandResult<JobStarted> {
        let response = self.send_once(request, consent).await?;
        let failed = self.connection.failed(&self.plan.action);
        match response {
            Err(error) if is_unknown_package(&error) => {
                self.package.upload(self.connection, self.plan.application(), &self.plan.action).await?;
                self.send_once(request, consent).await?.map_err(failed)
            }
            response => response.map_err(failed),
        }
    }

    /// Sends the request when it is this deployment's turn.
    async fn send_once(
        &self,
        request: &DeployRequest,
        consent: &Consent,
    ) -> CommandResult<Result<JobStarted, pacemaker_client::Error>> {
        let attempt = async || {
            self.check_current(request).await?;
            let key = idempotency_key()?;
            match self.connection.client.change_with_consent(&DEPLOY, (), request, &key, consent).await {
                // The caller recovers from this error.
                Err(error) if is_unknown_package(&error) => Ok(Err(error)),
                result => result.map(Ok).map_err(self.connection.failed(&self.plan.action)),
            }
        };
        when_idle(self.connection, self.plan.application(), attempt).await
    }

    /// Refuses a deployment if the commit that it follows is no longer current, or if its own commit already is.
    async fn check_current(&self, request: &DeployRequest) -> CommandResult {
        let base_commit = &self.deployment.base_commit;
        let skips_current = self.deployment.skip_condition == Skip::SameCommit;
        if base_commit.is_none() && !skips_current {
            return Ok(());
        }

        let client = &self.connection.client;
        let workspace = &self.connection.workspace;
        let name = Some(self.plan.application().as_str());
        let applications =
            client.applications(Some(workspace), name).await.map_err(self.connection.failed(&self.plan.action))?;
        let current = applications.into_iter().flat_map(|view| view.versions).find(|version| version.is_current);
        let Some(revision) = current.and_then(|version| version.revision) else {
            return Ok(());
        };

        if skips_current && request.revision.as_ref() == Some(&revision) {
            let reason = "the commit is already current";
            return Err(CommandError::new(code::UNCHANGED, &self.plan.action, reason));
        }
        if base_commit.as_ref().is_some_and(|expected| revision.commit != *expected) {
            return Err(superseded_error(&self.plan.action));
        }
        Ok(())
    }
}

fn is_unknown_package(error: &pacemaker_client::Error) -> bool {
    error.problem().is_some_and(|problem| problem.code == ProblemCode::PackageNotFound)
}

/// The error if another deployment was faster.
pub(crate) fn superseded_error(action: &str) -> CommandError {
    let reason = "another commit was deployed during this push";
    CommandError::new(code::FILE, action, reason).next("fetch it, and push again")
}
