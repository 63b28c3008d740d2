//! Builds the indexes, constraints and statistics of a PostgreSQL on several connections.
//!
//! This is only a first attempt. The load's own session runs every task that has not succeeded here, and reports its
//! error. So a refused connection or a deadlock costs nothing but time.

use std::io::{self, BufRead as _, BufReader, Write};
use std::num::NonZero;
use std::process::{Child, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Mutex, PoisonError};
use std::thread;

use serde::Deserialize;

use crate::database::Database;
use crate::dump::CopyError;

/// The least memory in which each connection sorts, in KiB. PostgreSQL accepts no less.
const MEMORY_MIN_KIB: usize = 1024;

/// The result of `pm_parallel_tasks` in `tasks.sql`.
#[derive(Debug, Deserialize)]
struct TaskList {
    /// The number of cores that the server grants to such work.
    connections_max: usize,
    /// The memory that all connections share.
    memory_kib: usize,
    /// The statement that gives a connection the settings of the load's session.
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

impl TaskList {
    fn connections(&self) -> usize {
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        cores.min(self.connections_max).min(self.tasks.len())
    }
}

/// The session that has loaded the rows, and knows the tasks.
pub(super) struct LoadSession<'a> {
    pub(super) database: &'a Database,
    pub(super) input: &'a mut dyn Write,
    /// The lines that it prints.
    pub(super) results: &'a Receiver<Vec<u8>>,
}

impl LoadSession<'_> {
    pub(super) fn send(&mut self, statements: &[u8]) -> Result<(), CopyError> {
        self.input.write_all(b"\n")?;
        Ok(self.input.write_all(statements)?)
    }

    /// True if several connections would work on a stage.
    pub(super) fn has_parallel_work(&mut self, stage: &str) -> Result<bool, CopyError> {
        Ok(self.tasks_of(stage)?.connections() > 1)
    }

    /// Tries the tasks of a stage on other connections, which only see what the session has committed.
    pub(super) fn run_stage(&mut self, stage: &str) -> Result<(), CopyError> {
        let list = self.tasks_of(stage)?;
        let connections = list.connections();
        if connections < 2 {
            return Ok(());
        }

        let database = self.database;
        let idle = Mutex::new(Vec::new());
        let idle_connections = || idle.lock().unwrap_or_else(PoisonError::into_inner);
        let try_task = |task: &ParallelTask| {
            let reused = idle_connections().pop();
            let mut connection = reused.map_or_else(|| TaskConnection::open(database, &list), Ok)?;
            connection.execute(&task.statement)?;
            idle_connections().push(connection);
            io::Result::Ok(())
        };

        let succeeds = |task: &ParallelTask| try_task(task).is_ok();
        for id in run_all(&list.tasks, connections, &succeeds) {
            writeln!(self.input, "DELETE FROM pg_temp.pm_tasks WHERE id = {id};")?;
        }
        Ok(())
    }

    /// Waits until the session has executed all earlier statements, and returns the open tasks of a stage.
    fn tasks_of(&mut self, stage: &str) -> Result<TaskList, CopyError> {
        self.send(&print_result(&format!("SELECT pg_temp.pm_parallel_tasks('{stage}')")))?;
        self.input.flush()?;

        let line = self.results.recv().map_err(|_| CopyError::ClientEnded)?;
        serde_json::from_slice(&line)
            .map_err(|error| CopyError::Refused(format!("could not read the server's list of tasks: {error}")))
    }
}

/// The commands that let `psql` print the bare result of a query.
fn print_result(query: &str) -> Vec<u8> {
    let commands = format!(
        r"SET client_encoding = 'UTF8';
        \pset format unaligned \pset tuples_only on \out
        {query};
        \out /dev/null
        "
    );
    commands.into_bytes()
}

/// A `psql` that runs one task after another, because connecting takes as long as a small task. An error ends it.
struct TaskConnection(Child);

impl TaskConnection {
    fn open(database: &Database, list: &TaskList) -> io::Result<Self> {
        let memory = (list.memory_kib / list.connections()).max(MEMORY_MIN_KIB);
        let own_settings = format!("SET lock_timeout = 0; SET maintenance_work_mem = {memory}");

        let mut psql = database.command(database.kind.client.import);
        psql.args([&list.settings, &own_settings, r"\out"].map(|command| format!("--command={command}")));
        psql.arg("--file=-").env("PGCLIENTENCODING", "UTF8");
        psql.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().map(Self)
    }

    fn execute(&mut self, statement: &str) -> io::Result<()> {
        let (Some(input), Some(output)) = (&mut self.0.stdin, &mut self.0.stdout) else {
            return Err(io::ErrorKind::BrokenPipe.into());
        };

        // Tasks print nothing, so the next line is the confirmation.
        input.write_all(format!("{statement};\n\\qecho done\n").as_bytes())?;
        BufReader::new(output).lines().next().ok_or(io::ErrorKind::UnexpectedEof)?.map(drop)
    }
}

impl Drop for TaskConnection {
    fn drop(&mut self) {
        // This closes its input first, which ends it. The outcome of each task is known already.
        self.0.wait().ok();
    }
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
