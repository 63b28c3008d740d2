//! Keeps the databases and keys that a change would keep anyway before the change's point is made, so that the point
//! has them. `pacemaker_views::protection::unkept` decides which files these are.

use common::api::protection::describe_unkept;
use common::application::keep;
use common::id::{ApplicationId, JobId};
use pacemaker_core::State;
use pacemaker_core::command::{Command, KeepPaths, Outcome};
use pacemaker_core::records::backups::POINT_AUTHOR;
use pacemaker_core::records::users::Author;
use pacemaker_views::protection::unkept::{InheritedFiles, Replacement, keeping_job, reported_data};
use tokio::time::timeout;

use super::points::{BACKUP_WAIT, pending_failure};
use crate::auth::random::random_key;
use crate::http::Api;
use crate::http::error::{ApiResult, Failure};
use crate::http::written_files::check_space;
use crate::http::written_files::search::search_instances;

/// The files of a protected application that a request reaches, and that its point would lack.
#[derive(Debug)]
pub(super) struct UnkeptFiles {
    pub(super) application: ApplicationId,
    files: InheritedFiles,
}

impl UnkeptFiles {
    /// The files that the release of a request would get. `after` is the state after that request.
    pub(super) async fn of_release(api: &Api, after: &State, application: ApplicationId) -> Option<Self> {
        let replacement = api.read(|state| Replacement::between(state, after, application))?;
        let rule = replacement.rule();
        let results = search_instances(api, replacement.searched_instances(), rule.as_ref()).await;
        let reports = api.leader.node_reports().await.unwrap_or_default();

        let files = replacement.inherited_files(results, &reports);
        (!files.paths.is_empty()).then_some(Self { application, files })
    }

    /// The found files that a command can reach in a running instance. Keeping them would end that instance.
    pub(super) async fn of_instances(api: &Api, application: ApplicationId) -> Option<Self> {
        let reports = api.leader.node_reports().await.unwrap_or_default();
        let paths = api.read(|state| reported_data(state, application, &reports));
        (!paths.is_empty()).then_some(Self { application, files: InheritedFiles { paths, keep_first: None } })
    }

    /// Begins to keep the files if that is possible. The request is then refused, and its client repeats it.
    pub(super) async fn keep_first(&self, api: &Api) -> ApiResult<()> {
        let Some(command) = &self.files.keep_first else {
            return Ok(());
        };

        match begin_keeping(api, command).await {
            Ok(Outcome::Job { .. }) => {
                let paths = keep::describe(&command.paths);
                Err(pending_failure(&format!("keeping {paths} first, so that the point to return to has these files")))
            }
            // Another request may have been faster. Otherwise, the files are a gap of the point.
            Ok(_) | Err(_) => match api.read(|state| keeping_job(state, self.application)) {
                Some(job) => Err(await_keeping(api, job).await),
                None => Ok(()),
            },
        }
    }

    /// Names the files, and the command that keeps them.
    pub(super) fn describe(&self, api: &Api) -> String {
        describe_unkept(&self.files.paths, &api.read(|state| state.application_argument(self.application)))
    }
}

async fn begin_keeping(api: &Api, command: &KeepPaths) -> ApiResult<Outcome> {
    check_space(api, command.application).await?;

    let Some(key) = random_key() else {
        return Ok(Outcome::Done);
    };
    let author = Author { name: POINT_AUTHOR.to_owned(), address: None };
    api.propose(Command::KeepPaths(command.clone()).with_key(key).with_author(Some(author))).await
}

/// Waits briefly for a job that keeps files, and returns the refusal that makes the client repeat its request. That is
/// needed even if the job has ended, because it has changed what the request would do.
pub(super) async fn await_keeping(api: &Api, job: JobId) -> Failure {
    let has_ended = |state: &State| state.job(job).is_none_or(|job| job.state.is_final()).then_some(());
    timeout(BACKUP_WAIT, api.replica.wait_for(has_ended)).await.unwrap_or_default();

    pending_failure(&format!("waiting for job {job}, which keeps files for the point to return to"))
}
