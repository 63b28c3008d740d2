//! Leads the `psql` of an import or a restore through its steps.

use std::io::{self, Read, Write as _};
use std::sync::mpsc;

use serde_json::Value;

use super::Client;
use super::cleaner::StagingCleaner;
use super::parallel::LoadSession;
use super::report::RestoreReport;
use crate::database::{Database, print_notice};
use crate::dump::postgres::restore::{BEGIN_RESTORE, PARALLEL_STAGES, RowsFirst};
use crate::dump::postgres::{Author, DROP_STAGED, IMPORT_FUNCTIONS, INFO_QUERY, PREPARE_SESSION, Postgres};
use crate::dump::{CopyError, LoadPurpose, Rules as _};
use crate::error::ToolError;
use crate::failed;

/// The options of `psql` that print a line if an import has kept overwritten rows.
const REPORT_OVERWRITTEN: [&str; 4] = [
    "--command=SET client_encoding = 'UTF8'",
    r"--command=\out",
    r"--command=\pset tuples_only on",
    "--command=SELECT pg_temp.pm_describe_overwritten()",
];

/// The oldest transaction that was running when a backup began. The backup has the writes of all earlier ones.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BackupMoment(u64);

impl BackupMoment {
    pub(crate) fn now(database: &Database) -> Result<Self, ToolError> {
        let oldest = database.query("SELECT pg_catalog.txid_snapshot_xmin(pg_catalog.txid_current_snapshot())")?;
        oldest.trim().parse().map(Self).map_err(|error| failed(format!("could not read the server's answer: {error}")))
    }
}

/// The load of one dump into a PostgreSQL.
pub(super) struct PostgresLoad<'a> {
    database: &'a Database,
    author: Author,
    /// The result of [`INFO_QUERY`].
    info: String,
    rules: Postgres,
}

impl<'a> PostgresLoad<'a> {
    pub(super) fn new(database: &'a Database, author: Author) -> Result<Self, ToolError> {
        let info = database.query(INFO_QUERY)?;
        Ok(Self { database, author, rules: Postgres::new(&info, author), info })
    }

    /// Lets an import fail unless its tables get these numbers of rows.
    pub(super) fn expecting_rows(mut self, counts: &Value) -> Self {
        self.rules.expect_rows(&counts.to_string());
        self
    }

    /// Adds a dump to the database: all of it, or nothing.
    pub(super) fn import(self, sql: impl Read) -> Result<(), ToolError> {
        let Self { database, mut rules, info, .. } = self;
        rules.prepare_tables(&info);

        let moment = database.backup_moment.map_or_else(|| "NULL".to_owned(), |moment| moment.0.to_string());
        let begin = format!("BEGIN; UPDATE pg_temp.pm_import SET backup_began = {moment}");
        let commands = [&IMPORT_FUNCTIONS[..], &[DROP_STAGED, "SELECT pg_temp.pm_drop_replaced()", &begin]].concat();
        let mut client = psql(database, &commands, LoadPurpose::Import);
        client.program.args(REPORT_OVERWRITTEN);

        let (sender, results) = mpsc::channel();
        let collect = move |line: &[u8]| sender.send(line.to_vec()).map_err(io::Error::other);
        let mut cleaner = None;
        let imported = client.run(&mut rules, sql, collect, |rules, input| {
            build_indexes(rules, &mut LoadSession { database, input, results: &results }, &mut cleaner)
        });

        if let Some(cleaner) = cleaner {
            cleaner.wait();
        }
        for line in results.iter().filter(|line| !line.trim_ascii().is_empty()) {
            print_notice(String::from_utf8_lossy(&line).trim());
        }
        imported
    }

    /// Makes a dump the whole database. `preamble` empties a live database.
    pub(super) fn restore(
        self,
        preamble: &str,
        purpose: LoadPurpose,
        sql: impl Read,
    ) -> Result<RestoreReport, ToolError> {
        let Self { database, author, mut rules, .. } = self;
        if !database.is_live && author == Author::PgDump {
            let client = psql(database, &[&IMPORT_FUNCTIONS[..], &BEGIN_RESTORE].concat(), purpose);
            return restore_rows_first(client, RowsFirst::new(rules, purpose), sql);
        }

        // The preamble would drop the functions too.
        let begin = format!("BEGIN; {preamble}");
        psql(database, &[&[begin.as_str()], &IMPORT_FUNCTIONS[..]].concat(), purpose).execute(&mut rules, sql)?;
        Ok(RestoreReport::default())
    }
}

/// `psql`, with the commands that precede the dump. As arguments, they do not change its line numbers.
fn psql<'a>(database: &'a Database, commands: &[&str], purpose: LoadPurpose) -> Client<'a> {
    let mut program = database.command(database.kind.client.import);
    for command in [PREPARE_SESSION].iter().chain(commands) {
        program.arg(format!("--command={command}"));
    }
    program.arg("--file=-");
    Client { database, program, preamble: "", purpose }
}

/// Commits the staged tables of an import, and lets several connections build their indexes and constraints. Without
/// large tables, or without a connection for the `cleaner`, the import stays in its transaction.
fn build_indexes(
    rules: &mut Postgres,
    session: &mut LoadSession<'_>,
    cleaner: &mut Option<StagingCleaner>,
) -> Result<(), CopyError> {
    if !rules.is_preparing() {
        return Ok(());
    }

    session.send(&rules.take_comparison())?;
    if !session.has_parallel_work("indexes")? {
        return Ok(());
    }
    *cleaner = StagingCleaner::start(session.database);
    if cleaner.is_none() {
        return Ok(());
    }

    session.send(b"COMMIT;")?;
    session.run_stage("indexes")?;
    // A large table may refer to the key of a small table.
    session.send(b"SELECT pg_temp.pm_try_indexes();")?;
    session.run_stage("rules")?;
    session.send(b"BEGIN;")
}

/// Loads a dump into an empty database. If it is incomplete, this fails, and prints a report for the leader.
fn restore_rows_first(client: Client<'_>, mut rules: RowsFirst, sql: impl Read) -> Result<RestoreReport, ToolError> {
    let database = client.database;
    let (sender, results) = mpsc::channel();
    let collect = move |line: &[u8]| sender.send(line.to_vec()).map_err(io::Error::other);
    client.run(&mut rules, sql, collect, |rules, input| {
        if !rules.has_open_stages() {
            return Ok(());
        }

        let mut session = LoadSession { database, input, results: &results };
        for stage in PARALLEL_STAGES {
            session.send(format!("CALL pg_temp.pm_before_{stage}();").as_bytes())?;
            session.run_stage(stage)?;
        }
        Ok(())
    })?;

    let output: Vec<u8> = results.iter().flatten().collect();
    let report: RestoreReport = serde_json::from_slice(&output)
        .map_err(|error| failed(format!("could not read the server's report: {error}")))?;

    if let Some(incomplete) = report.incomplete(rules.notices()) {
        let json = serde_json::to_string(&incomplete).map_err(|error| failed(error.to_string()))?;
        writeln!(io::stdout(), "{json}").map_err(|error| failed(format!("could not print the report: {error}")))?;
        return Err(ToolError::new("restore the whole dump", incomplete.summary));
    }

    for warning in report.details() {
        // A closed standard error does not stop a restore.
        writeln!(io::stderr(), "{warning}").ok();
    }
    Ok(report)
}
