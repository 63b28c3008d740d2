//! Follows a deployment that has started, and checks its result.

use common::api::jobs::SET_FINDINGS;
use common::api::{ApplicationView, JobStarted, JobView, ProblemCode};
use common::application::{image, keep};
use common::id::{ApplicationName, JobId};
use common::plan::PlanItem;
use common::suggestions::{SERVICES_KEY, SETTINGS_KEY};
use common::workspace::HOSTNAMES_KEY;
use project::Needs;

use super::{DeployArguments, DeployOutput, first_data, first_start, requests, visit};
use crate::connection::Connection;
use crate::connection::follow::follow;
use crate::error::CommandResult;
use crate::older_clusters::hint_at_old_cluster;
use crate::terminal::suggestion::with_workspace;

/// The topics of notices about the cluster's decisions. Notices about the manifest have already been printed.
const DECISIONS: [&str; 5] = [
    SERVICES_KEY,
    SETTINGS_KEY,
    image::NOTICE_KEY,
    HOSTNAMES_KEY,
    keep::KEY,
];

/// A deployment that has started, and the application as it was before.
#[derive(Clone, Copy)]
pub(super) struct StartedDeployment<'a> {
    pub(super) application: &'a ApplicationName,
    pub(super) started: &'a JobStarted,
    pub(super) before: Option<&'a ApplicationView>,
    /// True if its manifest was concluded from the project.
    pub(super) is_recognized: bool,
    /// True to load its first page afterwards. The author of a manifest has `health` for that instead.
    pub(super) is_visited: bool,
    /// The needs of its project, if its first start decides what is kept.
    pub(super) needs: Option<&'a Needs>,
}

impl StartedDeployment<'_> {
    /// Follows it to its end, unless it is detached.
    pub(super) async fn follow(
        self,
        connection: &Connection,
        arguments: &DeployArguments,
        action: &str,
    ) -> CommandResult<DeployOutput> {
        let Self {
            application,
            started,
            before,
            ..
        } = self;
        for notice in started
            .notices
            .iter()
            .filter(|notice| DECISIONS.contains(&notice.path.as_str()))
        {
            connection.progress.item(&PlanItem::notice(&notice.message));
        }
        let (release, job) = (started.version, started.job);
        // The user has agreed to the deployment, and so to what completes it.
        connection.confirms.take();
        connection.inform(&format!(
            "deploying release {release} of `{application}` (job {job})"
        ));
        if arguments.detach {
            // The deployment has begun, so it is no error if its story cannot be read.
            let story = connection.client.job(job).await.map(|view| view.story);
            return Ok(DeployOutput {
                job: Some(job),
                is_finished: false,
                story: story.unwrap_or_default(),
                ..DeployOutput::new(application, release)
            });
        }
        let is_first =
            before.is_none_or(|before| before.current.is_none()) && !arguments.no_promote;
        let view = self.wait(connection, action, is_first).await?;
        if view.job.is_safe_update() {
            let typed = with_workspace(application.as_str(), &connection.workspace);
            connection.inform(&format!(
                "the data from before the update is the newest set in `pm service show {typed}`"
            ));
        } else if arguments.backup && !is_first {
            connection
                .warn("nothing was backed up: the application has no database or files of its own");
        }
        let mut warnings = Vec::new();
        if !arguments.no_promote {
            warnings = self.examine(connection, &view.urls).await;
            record(
                connection,
                view.job.id,
                warnings.iter().map(PlanItem::warning).collect(),
            )
            .await;
            requests::report_requests(connection, &view.job, before).await;
        }
        Ok(DeployOutput {
            job: Some(view.job.id),
            warnings,
            urls: view.urls,
            story: view.story,
            next_steps: view.next_steps,
            ..DeployOutput::new(application, view.job.version_number)
        })
    }

    /// Waits for the job's end. A first deployment that fails is explained, or corrected and tried again.
    async fn wait(
        self,
        connection: &Connection,
        action: &str,
        is_first: bool,
    ) -> CommandResult<JobView> {
        let followed = match follow(connection, self.started.job, action).await {
            Err(error) if is_first && self.is_recognized => {
                first_start::retry_on_own_port(connection, self.application, error).await
            }
            followed => followed,
        };
        let error = match followed.map_err(hint_at_old_cluster) {
            Ok(view) => return Ok(view),
            Err(error) => error,
        };
        let (error, advice) = first_start::explain(connection, self.application, error).await;
        if let Some((job, advice)) = error.job.zip(advice) {
            record(connection, job, vec![PlanItem::notice(advice)]).await;
        }
        Err(error)
    }

    /// Visits the application, and keeps its first databases. Prints and returns the warnings.
    async fn examine(self, connection: &Connection, urls: &[String]) -> Vec<String> {
        if !self.is_visited {
            return Vec::new();
        }
        let mut warnings = visit::check(connection, self.application, urls, self.needs).await;
        if self.is_recognized && self.before.is_none_or(|before| before.current.is_none()) {
            warnings.extend(visit::check_debug_mode(urls).await);
            warnings.dedup();
        }
        if let Some(needs) = self.needs {
            // Keeping starts new instances, which may not have connected yet.
            match first_data::unused_databases(connection, self.application).await {
                Ok(unused) => warnings.extend(unused),
                Err(error) => {
                    warnings.push(format!("could not check its databases: {}", error.reason));
                }
            }
            if let Err(error) = first_data::keep_created(connection, self.application, needs).await
            {
                warnings.push(format!(
                    "could not keep its data, which the next deployment replaces: {}",
                    error.reason
                ));
            }
        }
        warnings.iter().for_each(|warning| connection.warn(warning));
        warnings
    }
}

/// Stores findings with a job, for its page in the console.
pub(super) async fn record(connection: &Connection, job: JobId, findings: Vec<PlanItem>) {
    if findings.is_empty() {
        return;
    }
    let stored = connection
        .client
        .change(&SET_FINDINGS, job, &findings, None)
        .await;
    // They are printed too. A cluster that is not upgraded has no place for them.
    if let Err(error) = stored.map_err(connection.failed("store the findings with the job"))
        && error.code != ProblemCode::PathNotFound
        && error.code != ProblemCode::ReleaseNotInForce
    {
        connection.inform(&format!("notice: {error}"));
    }
}
