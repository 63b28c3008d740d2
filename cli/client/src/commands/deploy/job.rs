//! Follows a deployment that has started, and reports its result.

use common::api::{ApplicationView, JobStarted};
use common::application::{image, keep};
use common::id::ApplicationName;
use common::plan::{PlanItem, PlanItemKind};
use common::suggestions::{SERVICES_KEY, SETTINGS_KEY};
use common::workspace::HOSTNAMES_KEY;

use super::{DeployArguments, DeployOutput, advice, requests};
use crate::commands::rehearsal;
use crate::connection::Connection;
use crate::connection::follow::follow;
use crate::error::CommandResult;
use crate::terminal::suggestion::with_workspace;

/// The topics of notices about the cluster's decisions. Notices about the manifest have already been printed.
const DECISION_TOPICS: [&str; 5] = [SERVICES_KEY, SETTINGS_KEY, image::NOTICE_KEY, HOSTNAMES_KEY, keep::KEY];

/// A deployment that has started, and the application as it was before.
#[derive(Clone, Copy)]
pub(super) struct StartedDeployment<'a> {
    pub(super) application: &'a ApplicationName,
    pub(super) started: &'a JobStarted,
    pub(super) before: Option<&'a ApplicationView>,
}

impl StartedDeployment<'_> {
    /// Follows the deployment's job to its end, unless `--detach` was given.
    pub(super) async fn follow(
        self,
        connection: &Connection,
        arguments: &DeployArguments,
        action: &str,
    ) -> CommandResult<DeployOutput> {
        let Self { application, started, before } = self;
        for notice in started.notices.iter().filter(|notice| DECISION_TOPICS.contains(&notice.path.as_str())) {
            connection.progress.item(&PlanItem::notice(&notice.message));
        }

        let release = started.version;
        let job = started.job;
        // The user has agreed to the deployment, and so to the changes that complete it: `--confirms` is used up.
        connection.confirms.take();

        if arguments.rehearse {
            return self.follow_rehearsal(connection, arguments, action).await;
        }

        connection.inform(&format!("deploying release {release} of `{application}` (job {job})"));
        if arguments.detach {
            // The deployment has already begun, so a failure to read the job's story is not an error.
            let story = connection.client.job(job).await.map(|view| view.story);
            return Ok(DeployOutput {
                job: Some(job),
                is_finished: false,
                story: story.unwrap_or_default(),
                ..DeployOutput::new(application, release)
            });
        }

        let is_first = before.is_none_or(|before| before.current.is_none()) && !arguments.no_promote;
        let view = match follow(connection, job, action).await {
            Ok(view) => view,
            Err(error) => return Err(advice::explain(connection, application, error).await),
        };

        if view.job.is_safe_update() {
            let application_argument = with_workspace(application.as_str(), &connection.workspace);
            connection.inform(&format!(
                "the data from before the update is the newest set in `pm service show {application_argument}`"
            ));
        } else if arguments.backup && !is_first {
            connection.warn("nothing was backed up: the application has no database or files of its own");
        }
        let warnings = view
            .story
            .findings
            .iter()
            .filter(|item| item.kind == PlanItemKind::Warning)
            .map(|item| item.text.clone())
            .collect();
        if !arguments.no_promote {
            requests::report_requests(connection, &view.job, before).await;
        } else if !view.urls.is_empty() {
            let argument = with_workspace(application.as_str(), &connection.workspace);
            connection.inform(&format!(
                "only the current release is public: `pm open {argument} --release {release}` prints a link to this one"
            ));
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

    async fn follow_rehearsal(
        self,
        connection: &Connection,
        arguments: &DeployArguments,
        action: &str,
    ) -> CommandResult<DeployOutput> {
        let Self { application, started, .. } = self;
        connection.inform(&format!("rehearsing release {} of `{application}` (job {})", started.version, started.job));

        let results = if arguments.detach {
            rehearsal::fetch(connection, started, action).await?
        } else {
            rehearsal::await_result(connection, started, action).await?
        };
        Ok(DeployOutput {
            job: Some(started.job),
            is_finished: !arguments.detach,
            rehearsal: Some(Box::new(results)),
            ..DeployOutput::new(application, started.version)
        })
    }
}
