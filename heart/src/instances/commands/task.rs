//! One command of a cron, from its start to its end, across restarts of the agent.
//!
//! A record reaches the disk before the command starts, and later says how it ended. So a heart that finds a record
//! never starts the command again, unless it can prove that no process was started.

use std::io;

use common::api::runs::RunEnd;
use common::assignment::{AssignedCommand, CommandEnd};
use common::id::{ApplicationId, InstanceId};
use common::instance::Failure;
use common::time::Span;
use host::{error_chain, remove_if_present};
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::instances::adopt::{EarlierRun, end_run, find_run};
use crate::instances::execute::{Executor, OneOff};
use crate::instances::one_off::{end_of, make_room, remove_files, standalone_launch};
use crate::machine::clock::BootTime;
use crate::output::instance_logs;
use crate::process::kind::ProcessKind;
use crate::process::runs;
use crate::process::shim::{ExitRecord, ProcessRecord};
use crate::records;

/// How often to try to kill what a command left behind after its shim was killed.
const KILL_TRIES: usize = 3;

const MACHINE_RESTARTED: &str = "its machine restarted while it ran";
const STOPPED_ON_NODE: &str = "it was stopped on its node, for example because the machine shut down";

/// What a heart knows about a command that it has begun.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct CommandRecord {
    application: ApplicationId,
    /// The boot in which the command began.
    boot_id: String,
    /// When its timeout expires, in milliseconds since that boot.
    deadline: u64,
    /// None until it has ended.
    end: Option<CommandEnd>,
}

impl CommandRecord {
    fn time_left(&self) -> Span {
        Span(self.deadline.saturating_sub(BootTime::now().0))
    }

    fn is_overdue(&self) -> bool {
        self.time_left() == Span(0)
    }
}

/// The task that runs one command.
#[derive(Debug)]
pub(super) struct CommandTask {
    pub(super) executor: Executor,
    pub(super) id: InstanceId,
    pub(super) boot_id: String,
    /// Stops the command.
    pub(super) aborted: CancellationToken,
}

impl CommandTask {
    /// Starts the command unless it was started before, and returns how it ended. Returns none if the heart shuts down
    /// first, or if an earlier heart never got to start it.
    pub(super) async fn run(&self, assigned: Option<AssignedCommand>) -> Option<CommandEnd> {
        let (mut record, end) = match self.read_record().await {
            Ok(Some(record)) => {
                let end = self.resume(&record).await?;
                (record, end)
            }
            Ok(None) => {
                let assigned = assigned?;
                let record = CommandRecord {
                    application: assigned.instance.subject.application_id,
                    boot_id: self.boot_id.clone(),
                    deadline: BootTime::now().after(assigned.timeout).0,
                    end: None,
                };
                let end = self.start(assigned, &record).await?;
                (record, end)
            }
            Err(error) => return Some(failed(format!("could not tell whether it has already run: {error}"))),
        };

        if record.end.is_none() {
            record.end = Some(end.clone());
            if let Err(error) = self.write_record(&record).await {
                // The files stay, because they are now the only proof that the command has run.
                tracing::error!(instance = %self.id, %error, "could not record how the command of a cron ended");
                return Some(end);
            }
        }
        self.clean_up(record.application).await;
        Some(end)
    }

    async fn start(&self, assigned: AssignedCommand, record: &CommandRecord) -> Option<CommandEnd> {
        make_room(&self.executor).await;
        if let Err(error) = self.write_record(record).await {
            return Some(failed(format!("could not record that it starts: {error}")));
        }

        let cancelled = self.executor.shutdown.child_token();
        let mut launching = Box::pin(self.launch(assigned, &cancelled));
        let launched = tokio::select! {
            launched = &mut launching => launched,
            () = self.stop_is_due(record) => {
                cancelled.cancel();
                launching.await
            }
        };

        match launched {
            Ok(process) => self.follow(&process, record).await,
            Err(_) if self.executor.shutdown.is_cancelled() => None,
            Err(_) if record.is_overdue() => Some(CommandEnd::TimedOut),
            Err(failure) => Some(failed(failure.message)),
        }
    }

    async fn launch(&self, assigned: AssignedCommand, cancelled: &CancellationToken) -> Result<ProcessRecord, Failure> {
        let AssignedCommand { instance, arguments, .. } = assigned;
        self.executor.make_directory(&instance, cancelled).await?;
        instance_logs::describe_command(&self.executor.directories, &instance);

        let one_off = OneOff { command: arguments, streams: None, kind: ProcessKind::OneOff };
        self.executor.start(standalone_launch(instance, one_off, cancelled)).await
    }

    /// Continues with a command that an earlier heart has begun.
    async fn resume(&self, record: &CommandRecord) -> Option<CommandEnd> {
        if record.end.is_some() {
            return record.end.clone();
        }
        if record.boot_id != self.boot_id {
            return Some(failed(MACHINE_RESTARTED));
        }

        let id = self.id;
        let directory = self.executor.directories.instance(id);
        let earlier_run = host::blocking(move || {
            end_run(&directory.keep_run(), id);
            end_run(&directory.startup(), id);
            find_run(&directory.run(), id).map_err(io::Error::other)
        });

        match earlier_run.await {
            Ok(EarlierRun::Alive(process) | EarlierRun::Unclear(process)) => self.follow(&process, record).await,
            Ok(EarlierRun::Ended) => Some(self.read_end(record).await),
            Ok(EarlierRun::Nothing) => self.forget().await,
            Err(error) => {
                self.kill().await;
                Some(failed(format!("its exit code is unknown: {}", error_chain(&error))))
            }
        }
    }

    /// Removes the traces of a command that never started, so that it can start now.
    async fn forget(&self) -> Option<CommandEnd> {
        remove_files(&self.executor, self.id).await;

        let path = self.executor.directories.command_record(self.id);
        let error = host::blocking(move || remove_if_present(&path)).await.err()?;
        Some(failed(format!("could not start it after a restart of the agent: {error}")))
    }

    /// Waits until the process has ended, and stops it when that is due. Returns none if the heart shuts down first.
    async fn follow(&self, process: &ProcessRecord, record: &CommandRecord) -> Option<CommandEnd> {
        let ending = async {
            tokio::select! {
                biased;
                () = runs::wait(&process.shim) => {}
                () = self.stop_is_due(record) => {
                    runs::request_stop(process);
                    runs::wait(&process.shim).await;
                }
            }
        };

        self.executor.shutdown.run_until_cancelled(ending).await?;
        Some(self.read_end(record).await)
    }

    /// Resolves when the command is aborted, or its timeout expires.
    async fn stop_is_due(&self, record: &CommandRecord) {
        // The timer and the deadline use different clocks, so the timer may expire a moment early.
        while !record.is_overdue() && !self.aborted.is_cancelled() {
            self.aborted.run_until_cancelled(host::delay(record.time_left().duration())).await;
        }
    }

    /// How the command ended. A command that was stopped has not succeeded, whatever its exit code is.
    async fn read_end(&self, record: &CommandRecord) -> CommandEnd {
        let run_directory = self.executor.directories.instance(self.id).run();
        match records::read_with(&run_directory, ExitRecord::read) {
            Ok(Some(exit)) if exit.stop_requested && record.is_overdue() => return CommandEnd::TimedOut,
            Ok(Some(exit)) if exit.stop_requested => return failed(STOPPED_ON_NODE),
            Ok(Some(_)) => {}
            Ok(None) | Err(_) => self.kill().await,
        }
        CommandEnd::Ended(end_of(&run_directory))
    }

    async fn kill(&self) {
        runs::ensure_killed(&self.executor.directories.instance(self.id).run(), self.id, KILL_TRIES).await;
    }

    /// Keeps the command's log, and removes its other files.
    async fn clean_up(&self, application: ApplicationId) {
        let id = self.id;
        let directories = self.executor.directories.clone();
        let keep_log = move || directories.kept_logs().keep(application, id, &directories.instance(id).log());
        if let Err(error) = host::blocking(keep_log).await {
            tracing::warn!(instance = %id, %error, "could not keep the log of a cron's command");
        }

        remove_files(&self.executor, id).await;
    }

    async fn read_record(&self) -> io::Result<Option<CommandRecord>> {
        let path = self.executor.directories.command_record(self.id);
        match host::blocking(move || records::read(&path)).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            record => record.map(Some),
        }
    }

    /// Writes the record; it survives a power cut after this returns.
    async fn write_record(&self, record: &CommandRecord) -> io::Result<()> {
        let path = self.executor.directories.command_record(self.id);
        let bytes = serde_json::to_vec(record)?;
        host::blocking(move || host::write_private(&path, &bytes)).await
    }
}

fn failed(reason: impl Into<String>) -> CommandEnd {
    CommandEnd::Ended(RunEnd::failed(reason))
}
