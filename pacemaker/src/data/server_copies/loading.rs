//! Makes a copy from a dump. The dump's statements run with the application's account, in a sandbox without the
//! server's files and password.

use std::io;

use common::server_copies::{CopyAccess, CopyPurpose, CopyReport, CopyTask, NewCopy};
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_views::data::server_copies::CopyHost;

use super::task_result;
use crate::data::BackupRunner;
use crate::data::client::InputFailure;
use crate::data::gzip::peek_dump;
use crate::nodes::task::TaskResult;
use crate::services::{Content, LiveServer, ServiceError, Transfer};

/// The longest wait for a copy's server to say why it has ended, after its client has failed.
const CAUSE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

/// The load of one dump.
pub(super) struct DumpLoad<'a> {
    pub(super) runner: &'a BackupRunner,
    pub(super) due: &'a DueOrder,
    pub(super) host: CopyHost,
    pub(super) new: NewCopy,
    pub(super) is_schema_only: bool,
}

impl DumpLoad<'_> {
    /// Loads a dump, and then runs `last_statements`. A copy that has all rows is completed even if the load fails.
    pub(super) async fn run(&self, dump: Content, last_statements: Vec<String>) -> io::Result<CopyReport> {
        let Self { runner, due, host, new, .. } = self;
        let (head, dump) = peek_dump(dump).await;

        let live = self.live_server().await?;
        let create = CopyTask::Create { new: new.clone(), locale: live.locale_options().await? };
        runner.server_copies().script_task(due, *host, &create, &live.script_before_load(&head).await?).await?;
        // The live server may restart during the load.
        let mut script = live.script_after_load(&head).await?;
        script.required.extend(last_statements);
        drop(live);

        let loaded = self.feed_client(dump).await.map_err(ServiceError::from);
        if new.purpose == CopyPurpose::Test {
            let contents = String::from_utf8_lossy(&loaded?).lines().next_back().map(str::to_owned);
            return Ok(CopyReport { bytes: 0, contents });
        }
        if !matches!(loaded, Ok(_) | Err(ServiceError::Incomplete(_))) {
            return Ok(loaded.map(|_| CopyReport::default())?);
        }

        let report = runner
            .server_copies()
            .script_task(due, *host, &CopyTask::Finish(new.target.clone()), &script)
            .await?
            .parse()?;
        Ok(loaded.map(|_| report)?)
    }

    async fn live_server(&self) -> io::Result<LiveServer> {
        Transfer::new(self.due.application, &self.due.service, &self.runner.context)?.live_server().await
    }

    /// Runs the copy and its client. Returns what the client has printed.
    async fn feed_client(&self, dump: Content) -> io::Result<Vec<u8>> {
        let Self { runner, due, host, new, .. } = self;
        let words: &[&str] = match new.purpose {
            CopyPurpose::Test if self.is_schema_only => &["test", "--schema"],
            CopyPurpose::Test => &["test"],
            CopyPurpose::Swap | CopyPurpose::Inspection => &["restore"],
        };
        let task =
            CopyTask::Client { target: new.target.clone(), arguments: words.iter().map(ToString::to_string).collect() };

        // The next task stops the server cleanly, so it must outlive this function.
        let server = host::spawn(runner.server_copies().serve_copy(*host, &new.target).await?.finish());
        let input_failure = InputFailure::default();
        let client =
            runner.server_copies().start_task(*host, CopyAccess::Sockets, &task, input_failure.watch(dump)).await?;
        let loaded =
            input_failure.explain("the backup", runner.finish_client(due, client).await).map_err(ServiceError::from);

        // The client only sees that its connection has ended.
        if matches!(loaded, Err(ServiceError::Other(_)))
            && let Ok(Ok(TaskResult { end, errors, .. })) = tokio::time::timeout(CAUSE_TIMEOUT, server).await
        {
            task_result(&end, &errors)?;
        }
        Ok(loaded?)
    }
}
