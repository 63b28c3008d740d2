//! Crons and their runs.

use common::api::crons::{self, RunFilter};
use common::api::{CronRequest, CronRunView, CronView, NoQuery};
use common::id::{ApplicationId, RunId};

use crate::logs::{LogChunk, LogPosition};
use crate::{Client, Error};

impl Client {
    /// Lists the crons of an application's current version.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn crons(&self, application: ApplicationId) -> Result<Vec<CronView>, Error> {
        self.get(&crons::LIST, application, &NoQuery {}).await
    }

    /// Lists runs of an application's crons, newest first: those of `cron` (`TYPE/NAME`, or its name) if given, and
    /// those older than `before` if given.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn cron_runs(
        &self,
        application: ApplicationId,
        cron: Option<&str>,
        before: Option<RunId>,
        limit: u32,
    ) -> Result<Vec<CronRunView>, Error> {
        let filter = RunFilter { cron: cron.map(ToOwned::to_owned), before, limit: Some(limit.into()) };
        self.get(&crons::RUNS, application, &filter).await
    }

    /// Reads a run.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn cron_run(&self, run: RunId) -> Result<CronRunView, Error> {
        self.get(&crons::RUN, run, &NoQuery {}).await
    }

    /// Reads the output of a run from an offset. It comes from the node that sent the request or ran the command.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn cron_run_log(&self, run: RunId, after: u64) -> Result<LogChunk, Error> {
        let path = crons::RUN_LOG.path_to(&run);
        let position = LogPosition::After(after);
        self.read_log(crons::RUN_LOG.action, &path, position, false).await
    }

    /// Starts a cron now.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn start_cron_run(
        &self,
        application: ApplicationId,
        cron: &str,
        key: &str,
    ) -> Result<CronRunView, Error> {
        let body = CronRequest { cron: cron.to_owned() };
        self.change(&crons::START, application, &body, Some(key)).await
    }
}
