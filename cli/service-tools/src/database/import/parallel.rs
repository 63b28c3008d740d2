//! Builds the indexes, constraints and statistics of a PostgreSQL restore on several connections.
//!
//! This is only a first attempt. The restore's own session runs every task that has not succeeded here, and reports its
//! error. So a refused connection or a deadlock costs nothing but time.

use std::io::Write;
use std::num::NonZero;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;

use serde::Deserialize;

use crate::database::Database;
use crate::dump::CopyError;
use crate::dump::postgres::restore::{PARALLEL_STAGES, begin_stage};

/// The least memory in which each connection sorts, in KiB. PostgreSQL accepts no less.
const MEMORY_MIN_KIB: usize = 1024;

/// The result of `pm_parallel_tasks` in `tasks.sql`.
#[derive(Debug, Deserialize)]
struct TaskList {
    /// The number of cores that the server grants to such work.
    connections_max: usize,
    /// The memory that all connections share.
    memory_kib: usize,
    /// The statement that gives a connection the settings of the restore's session.
    settings: String,
    /// The tasks of the largest tables come first.
    tasks: Vec<ParallelTask>,
}

#[derive(Debug, Deserialize)]
struct ParallelTask {
    id: u64,
    statement: String,
    /// The tables that it locks.
    tables: Vec<u64>,
    /// True if other such tasks can work on the same tables meanwhile.
    shares_tables: bool,
}

impl ParallelTask {
    fn would_wait_for(&self, other: &Self) -> bool {
        let both_share = self.shares_tables && other.shares_tables;
        !both_share && self.tables.iter().any(|table| other.tables.contains(table))
    }
}

/// Leads the restore's `session` through the stages that follow the rows. `results` has the lines that it prints.
pub(super) fn run_stages(
    database: &Database,
    session: &mut dyn Write,
    results: &Receiver<Vec<u8>>,
) -> Result<(), CopyError> {
    for stage in PARALLEL_STAGES {
        session.write_all(begin_stage(stage).as_bytes())?;
        session.flush()?;
        let line = results.recv().map_err(|_| CopyError::ClientEnded)?;
        let list: TaskList = serde_json::from_slice(&line)
            .map_err(|error| CopyError::Refused(format!("could not read the server's list of tasks: {error}")))?;

        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        let connections = cores.min(list.connections_max).min(list.tasks.len());
        if connections < 2 {
            continue;
        }

        let succeeds = |task: &ParallelTask| {
            command(database, &list, connections, task).status().is_ok_and(|status| status.success())
        };
        for id in run_all(&list.tasks, connections, &succeeds) {
            writeln!(session, "DELETE FROM pg_temp.pm_tasks WHERE id = {id};")?;
        }
    }
    Ok(())
}

fn command(database: &Database, list: &TaskList, connections: usize, task: &ParallelTask) -> Command {
    let memory = (list.memory_kib / connections).max(MEMORY_MIN_KIB);
    let own_settings = format!("SET lock_timeout = 0; SET maintenance_work_mem = {memory}");

    let mut psql = database.command(database.kind.client.import);
    psql.args([&list.settings, &own_settings, &task.statement].map(|sql| format!("--command={sql}")));
    psql.env("PGCLIENTENCODING", "UTF8").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    psql
}

/// Runs each task once, as soon as a connection is free and no running task locks its tables. Returns the IDs of the
/// tasks that have succeeded.
fn run_all(tasks: &[ParallelTask], connections: usize, succeeds: &(impl Fn(&ParallelTask) -> bool + Sync)) -> Vec<u64> {
    let mut waiting: Vec<&ParallelTask> = tasks.iter().collect();
    let mut running: Vec<&ParallelTask> = Vec::new();
    let mut succeeded = Vec::new();
    let (sender, outcomes) = mpsc::channel();

    thread::scope(|scope| {
        while !waiting.is_empty() || !running.is_empty() {
            let next = waiting.iter().position(|task| !running.iter().any(|other| task.would_wait_for(other)));
            if let Some(position) = next
                && running.len() < connections
            {
                let task = waiting.remove(position);
                running.push(task);
                let sender = sender.clone();
                scope.spawn(move || sender.send((task.id, succeeds(task))));
            } else if let Ok((id, has_succeeded)) = outcomes.recv() {
                running.retain(|task| task.id != id);
                succeeded.extend(has_succeeded.then_some(id));
            }
        }
    });
    succeeded
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, Mutex};

    use super::*;

    fn task(id: u64, tables: &[u64], shares_tables: bool) -> ParallelTask {
        ParallelTask { id, statement: String::new(), tables: tables.to_vec(), shares_tables }
    }

    #[test]
    fn indexes_of_one_table_are_built_together_and_failures_are_left_to_the_session() {
        let tasks = [task(1, &[7], true), task(2, &[7], true)];
        let both_running = Barrier::new(2);

        let succeeded = run_all(&tasks, 2, &|task: &ParallelTask| {
            both_running.wait();
            task.id == 2
        });

        assert_eq!(succeeded, [2]);
    }

    #[test]
    fn task_whose_table_is_locked_lets_a_later_task_go_first() {
        let tasks = [task(1, &[7], false), task(2, &[8, 7], false), task(3, &[9], false)];
        let first_and_last = Barrier::new(2);
        let started = Mutex::new(Vec::new());

        let succeeded = run_all(&tasks, 2, &|task: &ParallelTask| {
            started.lock().unwrap().push(task.id);
            if task.id != 2 {
                first_and_last.wait();
            }
            true
        });

        assert_eq!(succeeded.len(), 3);
        assert_eq!(started.lock().unwrap().last(), Some(&2));
    }
}
