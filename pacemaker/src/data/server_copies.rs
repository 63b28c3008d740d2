//! The copies of a managed PostgreSQL, each of which is a server of its own, next to the live one.
//!
//! ```text
//! the archive, or a running server ─► `recovery` ─┐
//! a dump ──────────────────────────► `loading` ───┴─► a copy ─► `swap` ─► it is live, and the old files are a copy
//! ```
//! Tasks in the server's sandbox do the work (`common::server_copies`). `upkeep` keeps copies with their primary, and
//! bases up to date.

mod loading;
mod recovery;
mod swap;
pub(super) mod upkeep;

use std::io;

use common::api::runs::RunEnd;
use common::server_copies::{
    CopyAccess, CopyDatabase, CopyList, CopyPurpose, CopyReport, CopyScript, CopyTask, EXIT_NEEDS_DUMP, EXIT_NO_SPACE,
    NewCopy, SideDatabase,
};
use futures_util::{StreamExt as _, stream};
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::records::backups::Backup;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_views::data::server_copies::{self, CopyHost};
use serde::de::DeserializeOwned;

use super::client::{InputFailure, not_started, result};
use super::{Attempt, BackupRunner};
use crate::nodes::one_off::PreparedInstance;
use crate::nodes::task::{RunningTask, TaskEvent, append_tail};
use crate::services::{Content, ServiceError, Transfer};

/// The most that a task prints: a list of all copies, or warnings about the statements of a script.
const OUTPUT_MAX_BYTES: usize = 64 << 10;
/// The access of a task that works on the files of copies, without the base of any server.
const FILES: CopyAccess = CopyAccess::Files { base_of: None };

/// The copy that an order or a test makes.
#[derive(Clone, Copy)]
pub(super) struct WantedCopy<'a> {
    pub(super) host: CopyHost,
    pub(super) source: &'a Backup,
    pub(super) purpose: CopyPurpose,
    /// True for a test that leaves out the rows.
    pub(super) is_schema_only: bool,
}

/// A client's instance and its arguments for `pm`.
pub(crate) struct CopyClient {
    pub(crate) instance: PreparedInstance,
    pub(crate) arguments: Vec<String>,
}

/// The leader's work on the copies of managed PostgreSQL servers.
#[derive(Clone, Copy)]
pub(crate) struct ServerCopies<'a> {
    runner: &'a BackupRunner,
}

impl BackupRunner {
    /// The primary of an order's service, if its copies are servers of their own.
    pub(super) fn copy_host(&self, due: &DueOrder) -> Option<CopyHost> {
        self.context.read(|state| server_copies::host_of(state, due.application, &due.service))
    }

    pub(crate) const fn server_copies(&self) -> ServerCopies<'_> {
        ServerCopies { runner: self }
    }
}

impl ServerCopies<'_> {
    /// Makes the copy of an order, from files if its source has them.
    pub(super) async fn make_copy(&self, attempt: &Attempt<'_>, wanted: WantedCopy<'_>) -> io::Result<CopyReport> {
        let due = attempt.due;
        let live = Transfer::new(due.application, &due.service, &self.runner.context)?.live_server().await?;
        let source = wanted.source;
        let new = NewCopy {
            target: CopyDatabase { copy: SideDatabase::Loaded(due.order.order), database: live.database().to_owned() },
            bytes: if wanted.is_schema_only { 0 } else { source.restored_size.unwrap_or(source.content.size) },
            purpose: wanted.purpose,
        };

        if let Some(origin) = self.runner.context.read(|state| server_copies::origin_of(state, due, source)) {
            let recovery =
                recovery::FileRecovery { runner: self.runner, due, wanted, origin, major: live.major().await? };
            match Box::pin(recovery.run(&new)).await {
                Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                    self.runner.log(due, &format!("copying the data as a dump, because {error}")).await;
                }
                recovered => return recovered,
            }
        }

        let dump = self.runner.open_dump(attempt, source).await?;
        let load = loading::DumpLoad {
            runner: self.runner,
            due,
            host: wanted.host,
            new,
            is_schema_only: wanted.is_schema_only,
        };
        Box::pin(load.run(dump, Vec::new())).await
    }

    /// Starts a listed copy of a service, and prepares its shell. None if the copy is inside the live server.
    pub(crate) async fn open_copy(
        &self,
        service: &ServiceReference,
        number: u64,
        arguments: Vec<String>,
    ) -> io::Result<Option<CopyClient>> {
        let ServiceReference { application, service: name } = service;
        let copy = SideDatabase::Loaded(number);
        let host = self.runner.context.read(|state| {
            let is_listed = server_copies::listed_numbers(state, *application, name).contains(&number);
            if is_listed { server_copies::host_of(state, *application, name) } else { None }
        });
        let Some(host) = host else {
            return Ok(None);
        };
        if !self.list_with(service, host, copy).await?.has(copy) {
            return Ok(None);
        }

        let database = Transfer::new(*application, name, &self.runner.context)?.address()?.name;
        let target = CopyDatabase { copy, database };
        let server = self.serve_copy(host, &target).await?;
        // The copy stops by itself when it is idle.
        host::spawn(server.finish());

        let instance = self.runner.one_offs.prepare_for_copies(host, CopyAccess::Sockets).map_err(not_started)?;
        let arguments = arguments_of(&CopyTask::Client { target, arguments })?;
        Ok(Some(CopyClient { instance, arguments }))
    }

    /// Deletes a copy on the primary, and on the servers that may have been the primary.
    pub(super) async fn discard_copy(&self, primary: CopyHost, copy: SideDatabase) -> io::Result<()> {
        let partners = self.runner.context.read(|state| server_copies::partners(state, primary));
        for host in std::iter::once(primary).chain(partners) {
            self.copy_task(host, &CopyTask::Discard(copy)).await?;
        }

        match self.runner.context.read(|state| server_copies::silent_partner(state, primary)) {
            Some(node) => {
                Err(ServiceError::NotReady(format!("node {node} may have it too, and does not respond")).into())
            }
            None => Ok(()),
        }
    }

    /// Puts all copies of a server into its own directory, before that moves to another node.
    pub(super) async fn prepare_copies_for_move(&self, due: &DueOrder) -> io::Result<()> {
        let host = self.runner.context.read(|state| {
            let served = state.applications().get(&due.application)?.serves.as_ref()?;
            let has_copies = !server_copies::listed_numbers(state, served.application, &served.service).is_empty();
            if has_copies { server_copies::host_of(state, served.application, &served.service) } else { None }
        });
        match host {
            Some(host) => self.copy_task(host, &CopyTask::LeaveRoom).await.map(drop),
            None => Ok(()),
        }
    }

    /// Starts a copy, and returns its task once it accepts clients.
    async fn serve_copy(&self, host: CopyHost, target: &CopyDatabase) -> io::Result<RunningTask> {
        let mut task = self.start_task(host, FILES, &CopyTask::Serve(target.clone()), no_input()).await?;
        let mut errors = Vec::new();
        loop {
            match task.next().await {
                TaskEvent::Output(_) => return Ok(task),
                TaskEvent::Errors(bytes) => append_tail(&mut errors, &bytes),
                TaskEvent::End(end) => {
                    return task_result(&end, &errors).and_then(|()| Err(io::Error::other("the copy did not start")));
                }
            }
        }
    }

    async fn list_copies(&self, host: CopyHost) -> io::Result<CopyList> {
        self.copy_task(host, &CopyTask::List).await?.parse()
    }

    /// Runs a task that reads nothing.
    async fn copy_task(&self, host: CopyHost, task: &CopyTask) -> io::Result<TaskOutput> {
        self.feed_task(host, FILES, task, no_input()).await
    }

    /// Runs a task that reads a script, and adds its warnings to the log of an order.
    async fn script_task(
        &self,
        due: &DueOrder,
        host: CopyHost,
        task: &CopyTask,
        script: &CopyScript,
    ) -> io::Result<TaskOutput> {
        let input = stream::iter([Ok(serde_json::to_vec(script)?.into())]).boxed();
        let output = self.feed_task(host, FILES, task, input).await?;
        if !output.warnings.is_empty() {
            self.runner.log(due, output.warnings.trim_end()).await;
        }
        Ok(output)
    }

    async fn feed_task(
        &self,
        host: CopyHost,
        access: CopyAccess,
        task: &CopyTask,
        input: Content,
    ) -> io::Result<TaskOutput> {
        let input_failure = InputFailure::default();
        let running = self.start_task(host, access, task, input_failure.watch(input)).await?;
        let outcome = running.finish_with_tail(OUTPUT_MAX_BYTES).await;

        input_failure.explain("the data", task_result(&outcome.end, &outcome.errors))?;
        Ok(TaskOutput { json: outcome.output, warnings: String::from_utf8_lossy(&outcome.errors).into_owned() })
    }

    async fn start_task(
        &self,
        host: CopyHost,
        access: CopyAccess,
        task: &CopyTask,
        input: Content,
    ) -> io::Result<RunningTask> {
        let instance = self.runner.one_offs.prepare_for_copies(host, access).map_err(not_started)?;
        self.runner.one_offs.run_prepared(instance, arguments_of(task)?, input).await.map_err(not_started)
    }
}

/// The output of a task.
struct TaskOutput {
    json: Vec<u8>,
    warnings: String,
}

impl TaskOutput {
    fn parse<T: DeserializeOwned>(&self) -> io::Result<T> {
        Ok(serde_json::from_slice(&self.json)?)
    }
}

fn arguments_of(task: &CopyTask) -> io::Result<Vec<String>> {
    Ok(vec!["server".to_owned(), "copy".to_owned(), serde_json::to_string(task)?])
}

fn no_input() -> Content {
    stream::empty().boxed()
}

/// Whether a task has succeeded. Its error is `Unsupported` if the data must come as a dump.
fn task_result(end: &RunEnd, errors: &[u8]) -> io::Result<()> {
    result(end, errors).map_err(|error| match end.code {
        Some(EXIT_NO_SPACE) => {
            let remedy = "free some, or delete a copy or what a restore replaced (`pm service backup --delete`)";
            ServiceError::NoSpace(format!("{error}: {remedy}")).into()
        }
        Some(EXIT_NEEDS_DUMP) => needs_dump(error.to_string()),
        _ => error,
    })
}

/// The error of a recovery that cannot use the files of its origin.
fn needs_dump(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, reason.into())
}
