//! Copies a live PostgreSQL. One session exports a snapshot and counts its rows, while `pg_dump` reads that snapshot
//! on several connections into a temporary directory. That directory is then imported like any other dump.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::thread;
use std::time::Duration;

use common::size::ByteSize;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Map, Value};

use super::url::{SourceUrl, unknown_parameter};
use super::{TableState, TableStates, changed_tables, report, source_error, system_authorities};
use crate::database::{Database, export, import, wait};
use crate::error::ToolError;

/// The parameters of a URL, and the variables through which the programs get them.
const PARAMETERS: [(&str, &str); 7] = [
    ("application_name", "PGAPPNAME"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("options", "PGOPTIONS"),
    ("sslmode", "PGSSLMODE"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
];
/// The connections that read rows. They mostly wait for the network, and small plans allow only 20 in all.
const READERS: usize = 4;
/// The time between two looks at the disk and at `pg_dump`.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const PSQL: &[&str] = &["psql", "--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1"];
/// Begins a transaction that cannot write, that no timeout of the account ends, and from which no policy hides rows.
/// It keeps the account's search path: to plan a count, the server reads the functions of the table's indexes.
const BEGIN_SNAPSHOT: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; \
    SET LOCAL row_security = off; SET LOCAL lock_timeout = '60s'; \
    SELECT json_build_array(current_setting('server_version_num')::int / 10000, pg_export_snapshot(), \
    txid_current_snapshot()::text) \
    FROM (SELECT count(set_config(name, '0', true)) FROM pg_settings \
    WHERE name IN ('idle_in_transaction_session_timeout', 'statement_timeout', 'transaction_timeout')) AS changed;\n";
/// The line that follows the states of the tables.
const END: &str = "end";

pub(super) fn import(target: &Database, url: &SourceUrl) -> Result<(), ToolError> {
    let source = target.source(url.credentials.clone(), variables(url)?);
    let directory = tempfile::tempdir().map_err(|error| disk_error(&error))?;
    let dump = directory.path().join("dump");

    let mut snapshot = SourceSnapshot::begin(&source)?;
    check_version(&source, snapshot.major)?;
    let (preamble, mut pg_dump) = export::prepare_postgres(&source)?;
    pg_dump.args(["--format=directory", "--compress=0", "--no-sync", "--encoding=UTF8"]);
    pg_dump.args([format!("--jobs={READERS}"), format!("--snapshot={}", snapshot.id)]).arg("--file").arg(&dump);

    snapshot.request_tables()?;
    run_within_free_space(&source, pg_dump, directory.path())?;
    let copied = snapshot.read_tables()?;
    let transactions = snapshot.transactions.clone();
    drop(snapshot);

    let counts: Map<String, Value> =
        copied.iter().map(|(name, table)| (name.clone(), Value::from(table.rows))).collect();
    import::import_directory(target, &dump, preamble, &Value::Object(counts))?;

    report(&copied, later_writes(&source, &transactions, &copied));
    Ok(())
}

/// The variables for the parameters of a URL. Later ones override earlier ones.
fn variables(url: &SourceUrl) -> Result<Vec<(&'static str, String)>, ToolError> {
    let mut variables = vec![("PGCLIENTENCODING", "UTF8".to_owned()), ("PGCONNECT_TIMEOUT", "30".to_owned())];
    let verifies = url.parameters.iter().any(|(name, value)| name == "sslmode" && value.starts_with("verify"));
    if verifies && let Some(path) = system_authorities() {
        variables.push(("PGSSLROOTCERT", path.to_owned()));
    }

    for (name, value) in &url.parameters {
        let Some((_, variable)) = PARAMETERS.into_iter().find(|(known, _)| *known == name.as_str()) else {
            return Err(unknown_parameter(&PARAMETERS.map(|(known, _)| known)));
        };
        variables.push((variable, value.clone()));
    }
    Ok(variables)
}

/// Refuses a source that is too new for `pg_dump`, with the next step.
fn check_version(source: &Database, source_major: u32) -> Result<(), ToolError> {
    let output = source.command(&["pg_dump", "--version"]).output();
    let output = output.map_err(|error| source.spawn_error("pg_dump", &error))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let own_major = text.split(|letter: char| !letter.is_ascii_digit()).find_map(|word| word.parse::<u32>().ok());

    match own_major {
        Some(own_major) if own_major < source_major => Err(source_error(format!(
            "it runs PostgreSQL {source_major}, which the programs of PostgreSQL {own_major} cannot read"
        ))
        .next(format!(
            "upgrade a managed server to version {source_major} with `pm service upgrade`; \
             for an offered server, install postgresql-client-{source_major} on all nodes with a heart"
        ))),
        _ => Ok(()),
    }
}

/// Runs `pg_dump`, and stops it before its files would take the space that live databases need.
fn run_within_free_space(source: &Database, mut pg_dump: Command, directory: &Path) -> Result<(), ToolError> {
    // The rows need at least as much space again once they are loaded, which may be on the same disk.
    let reserve = host::free_bytes(directory).unwrap_or_default() / 2;
    let mut child = source.spawn(pg_dump.stdin(Stdio::null()))?;

    while child.try_wait().map_err(|error| disk_error(&error))?.is_none() {
        if host::free_bytes(directory).is_some_and(|free| free < reserve) {
            // Unlike a kill, this signal also ends the program's workers.
            kill_process(Pid::from_child(&child), Signal::TERM).map_err(|error| disk_error(&error.into()))?;
            child.wait().map_err(|error| disk_error(&error))?;
            let reason = format!("its rows need more than {}, half of the node's free disk space", ByteSize(reserve));
            return Err(source_error(reason).next("free some space, or import a dump, which needs no temporary copy"));
        }
        thread::park_timeout(POLL_INTERVAL);
    }
    wait("pg_dump", &mut child)
}

/// The tables that were written to since the copy's snapshot, which had these `transactions`.
fn later_writes(source: &Database, transactions: &str, copied: &TableStates) -> Result<Vec<String>, ToolError> {
    let mut snapshot = SourceSnapshot::begin(source)?;
    if snapshot.transactions == transactions {
        return Ok(Vec::new());
    }

    snapshot.request_tables()?;
    Ok(changed_tables(copied, &snapshot.read_tables()?))
}

fn disk_error(error: &io::Error) -> ToolError {
    source_error(format!("could not store its rows on the node: {error}"))
}

/// An open transaction in the source. Dropping this value ends it.
struct SourceSnapshot {
    psql: Child,
    output: BufReader<ChildStdout>,
    major: u32,
    /// The name under which other sessions can use the snapshot.
    id: String,
    /// The transactions that had ended, on the whole server. As long as this stays the same, nothing was written.
    transactions: String,
}

impl SourceSnapshot {
    fn begin(source: &Database) -> Result<Self, ToolError> {
        let mut psql = source.spawn(source.command(PSQL).stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let output = BufReader::new(psql.stdout.take().ok_or_else(psql_ended)?);
        let mut snapshot = Self { psql, output, major: 0, id: String::new(), transactions: String::new() };

        snapshot.send(BEGIN_SNAPSHOT)?;
        let line = snapshot.read_line()?;
        (snapshot.major, snapshot.id, snapshot.transactions) =
            serde_json::from_str::<(u32, String, String)>(&line).map_err(|error| unreadable(&error))?;
        Ok(snapshot)
    }

    /// Lets the server count the rows, without waiting for it.
    fn request_tables(&mut self) -> Result<(), ToolError> {
        self.send(&format!("{}SELECT '{END}';\n", include_str!("tables.sql")))
    }

    fn read_tables(&mut self) -> Result<TableStates, ToolError> {
        let mut tables = TableStates::new();
        loop {
            let line = self.read_line()?;
            if line.trim_end() == END {
                return Ok(tables);
            }
            let (name, rows, version): (String, u64, String) =
                serde_json::from_str(&line).map_err(|error| unreadable(&error))?;
            tables.insert(name, TableState { rows, version });
        }
    }

    fn send(&mut self, sql: &str) -> Result<(), ToolError> {
        let input = self.psql.stdin.as_mut().ok_or_else(psql_ended)?;
        input.write_all(sql.as_bytes()).map_err(|_| psql_ended())
    }

    fn read_line(&mut self) -> Result<String, ToolError> {
        let mut line = String::new();
        self.output.read_line(&mut line).map_err(|_| psql_ended())?;
        if line.is_empty() { Err(psql_ended()) } else { Ok(line) }
    }
}

impl Drop for SourceSnapshot {
    fn drop(&mut self) {
        // The client may still be counting, or may have ended already.
        self.psql.kill().ok();
        self.psql.wait().ok();
    }
}

fn psql_ended() -> ToolError {
    source_error("psql has ended; its own output says why")
}

fn unreadable(error: &serde_json::Error) -> ToolError {
    source_error(format!("could not read the server's answer: {error}"))
}
