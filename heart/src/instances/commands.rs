//! Runs the commands of crons: one-off commands that the assignment names, and whose output goes to a log.
//!
//! ```text
//! assignment ──► Commands ──► a task per command (`task`) ──► record on disk
//!                   └──► the ends of commands ──► reports
//! ```
//! No caller waits for these commands, so they continue while the agent restarts, and the next heart follows them.
//! A command that is no longer assigned is stopped.

mod task;

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fs, io};

use common::assignment::{AssignedCommand, CommandEnd};
use common::id::InstanceId;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use self::task::CommandTask;
use super::execute::Executor;
use crate::cluster::follow::Assignments;
use crate::machine::directories::Directories;

/// How long the record of an ended command is kept at least. After a power cut, the heart may start with the previous
/// assignment, which still names the command.
const RECORD_RETENTION: Duration = Duration::from_secs(10 * 60);

/// How each assigned command has ended, for reports.
pub(crate) type EndedCommands = BTreeMap<InstanceId, CommandEnd>;

/// Starts, follows and stops the commands in the assignment.
#[derive(Debug)]
pub(crate) struct Commands {
    pub(crate) executor: Executor,
    pub(crate) assignments: Assignments,
    pub(crate) boot_id: String,
    /// Once this is canceled, no command starts.
    pub(crate) pause: CancellationToken,
    pub(crate) ended: watch::Sender<EndedCommands>,
}

/// The tasks of the commands that have not ended.
#[derive(Default)]
struct CommandTasks {
    running: JoinSet<(InstanceId, Option<CommandEnd>)>,
    /// The token that stops each command.
    aborts: BTreeMap<InstanceId, CancellationToken>,
}

impl Commands {
    /// Runs until the heart shuts down. Commands keep running.
    pub(crate) async fn run(mut self) {
        let shutdown = self.executor.shutdown.clone();
        let mut tasks = CommandTasks::default();
        self.resume(&mut tasks).await;

        while !shutdown.is_cancelled() {
            self.reconcile(&mut tasks);
            tokio::select! {
                () = shutdown.cancelled() => {}
                Ok(()) = self.assignments.changed() => self.remove_old_records(&tasks).await,
                Some(finished) = tasks.running.join_next() => match finished {
                    Ok((id, end)) => {
                        tasks.aborts.remove(&id);
                        self.ended.send_modify(|ended| ended.extend(end.map(|end| (id, end))));
                    }
                    Err(error) => tracing::error!(%error, "could not follow the command of a cron"),
                },
            }
        }

        while tasks.running.join_next().await.is_some() {}
    }

    /// Follows the commands that an earlier heart has recorded.
    async fn resume(&self, tasks: &mut CommandTasks) {
        let directories = self.executor.directories.clone();
        match host::blocking(move || recorded_commands(&directories)).await {
            Ok(recorded) => {
                for id in recorded {
                    self.spawn(tasks, id, None);
                }
            }
            Err(error) => tracing::error!(%error, "could not list the commands of an earlier heart"),
        }
    }

    /// Starts the commands that are newly assigned, and stops the commands that are no longer assigned.
    fn reconcile(&self, tasks: &mut CommandTasks) {
        let Some(assignment) = self.assignments.borrow().clone() else {
            return;
        };
        let is_assigned = |id: &InstanceId| assignment.commands.iter().any(|command| command.instance.id == *id);

        for (id, aborted) in &tasks.aborts {
            if !is_assigned(id) {
                aborted.cancel();
            }
        }
        self.ended.send_modify(|ended| ended.retain(|id, _| is_assigned(id)));

        if self.pause.is_cancelled() {
            return;
        }
        for command in &assignment.commands {
            let id = command.instance.id;
            let is_known = tasks.aborts.contains_key(&id) || self.ended.borrow().contains_key(&id);
            if !is_known {
                self.spawn(tasks, id, Some(command.clone()));
            }
        }
    }

    fn spawn(&self, tasks: &mut CommandTasks, id: InstanceId, assigned: Option<AssignedCommand>) {
        let aborted = CancellationToken::new();
        tasks.aborts.insert(id, aborted.clone());

        let task = CommandTask { executor: self.executor.clone(), id, boot_id: self.boot_id.clone(), aborted };
        tasks.running.spawn(Box::pin(async move { (id, task.run(assigned).await) }));
    }

    /// Removes the records that no assignment can name any more. The assignment must have just arrived.
    async fn remove_old_records(&self, tasks: &CommandTasks) {
        let mut needed: Vec<InstanceId> = tasks.aborts.keys().copied().collect();
        if let Some(assignment) = self.assignments.borrow().as_deref() {
            needed.extend(assignment.commands.iter().map(|command| command.instance.id));
        }

        let directories = self.executor.directories.clone();
        if let Err(error) = host::blocking(move || remove_expired(&directories, &needed)).await {
            tracing::warn!(%error, "could not remove the records of ended commands");
        }
    }
}

fn recorded_commands(directories: &Directories) -> io::Result<Vec<InstanceId>> {
    let paths = logs::list(&directories.command_records())?;
    Ok(paths.iter().filter_map(|path| path.file_name()?.to_str()?.parse().ok()).collect())
}

fn remove_expired(directories: &Directories, needed: &[InstanceId]) -> io::Result<()> {
    for id in recorded_commands(directories)?.into_iter().filter(|id| !needed.contains(id)) {
        let path = directories.command_record(id);
        let age = fs::metadata(&path)?.modified()?.elapsed();
        if age.is_ok_and(|age| age > RECORD_RETENTION) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}
