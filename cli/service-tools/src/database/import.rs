//! Imports a dump by letting the database's own client execute it. With PostgreSQL, an import changes the live
//! data in one transaction, but a restore into an empty database has many.

mod cleaner;
mod parallel;
mod postgres;
mod report;

use std::io::{self, BufRead, BufReader, BufWriter, Cursor, Read, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::thread::{self, JoinHandle};

use common::api::backups::TestDepth;
use serde_json::Value;

pub(crate) use self::postgres::BackupMoment;
use self::postgres::PostgresLoad;
use self::report::RestoreReport;
use super::{Database, print_notice};
use crate::dump::mysql::{self, BAD_STRING_ERROR, Mysql};
use crate::dump::postgres::Author;
use crate::dump::{self, CopyError, LoadPurpose, Rules, SchemaOnly};
use crate::error::ToolError;
use crate::failed;
use crate::failure::ClientFailure;
use crate::input::{self, DumpFile};

/// Converts an archive of `pg_dump` into SQL.
const UNPACK_COMMAND: &[&str] = &["pg_restore", "--no-owner", "--no-privileges", "--clean", "--if-exists", "--file=-"];
/// Removes everything before a backup is restored.
const EMPTY_POSTGRES: &str = "DROP OWNED BY CURRENT_USER CASCADE; CREATE SCHEMA IF NOT EXISTS public";
/// A query that returns the statements which empty a MySQL database. Triggers are dropped with their tables.
const EMPTY_MYSQL: &str = "SELECT 'SET FOREIGN_KEY_CHECKS = 0, lock_wait_timeout = 60;' \
     UNION ALL SELECT CONCAT('DROP ', IF(table_type IN ('VIEW', 'SEQUENCE'), table_type, 'TABLE'), \
     ' IF EXISTS `', REPLACE(table_name, '`', '``'), '`;') \
     FROM information_schema.tables WHERE table_schema = DATABASE() \
     UNION ALL SELECT CONCAT('DROP ', routine_type, ' IF EXISTS `', REPLACE(routine_name, '`', '``'), '`;') \
     FROM information_schema.routines WHERE routine_schema = DATABASE() \
     UNION ALL SELECT CONCAT('DROP EVENT IF EXISTS `', REPLACE(event_name, '`', '``'), '`;') \
     FROM information_schema.events WHERE event_schema = DATABASE()";
/// The beginning of lines in which MySQL's client adds details about a statement.
const WARNING_PREFIXES: [&str; 3] = ["Error (Code ", "Note (Code ", "Warning (Code "];
/// The beginning of the line about a value that is too long, or is not a member of its `ENUM`.
const CUT_VALUE_WARNING: &str = "Warning (Code 1265)";
/// The most tables that one statement analyzes. It is a program's argument, which is limited to 128 KiB.
const ANALYZED_TABLES_MAX: usize = 200;

/// Adds the data from standard input to the database.
pub(crate) fn import(database: &Database) -> Result<(), ToolError> {
    load(database, "", LoadPurpose::Import).map(drop)
}

/// Replaces everything in the database with the data from standard input.
pub(crate) fn restore(database: &Database) -> Result<(), ToolError> {
    let preamble = match database.protocol {
        _ if !database.is_live => String::new(),
        "mysql" => database.query(EMPTY_MYSQL)?.replace('\n', " "),
        _ => EMPTY_POSTGRES.to_owned(),
    };
    load(database, &preamble, LoadPurpose::Restore).map(drop)
}

/// Executes the SQL from standard input, after the statements in `preamble`. The report has only warnings.
pub(crate) fn load(database: &Database, preamble: &str, purpose: LoadPurpose) -> Result<RestoreReport, ToolError> {
    let protocol = database.protocol;
    let input = input::open(io::stdin(), protocol).map_err(|error| refused(error.to_string()))?;
    let sql = match input {
        DumpFile::Sql(sql) => sql,
        DumpFile::Archive(archive) => Box::new(unpack(database, database.command(UNPACK_COMMAND), archive)?),
    };

    if protocol == "mysql" {
        load_mysql(database, preamble, purpose, sql)?;
        return Ok(RestoreReport::default());
    }

    let (head, sql) = input::peek(sql).map_err(|error| refused(error.to_string()))?;
    let load = PostgresLoad::new(database, Author::of(&head))?;
    match purpose {
        LoadPurpose::Import => load.import(sql).map(|()| RestoreReport::default()),
        LoadPurpose::Restore | LoadPurpose::Test(_) => load.restore(preamble, purpose, sql),
    }
}

/// Imports a dump of MySQL.
pub(super) fn import_mysql(database: &Database, sql: impl Read) -> Result<(), ToolError> {
    load_mysql(database, "", LoadPurpose::Import, sql)
}

/// Imports a directory that `pg_dump` has written, after `preamble`, if its tables get these numbers of rows.
pub(super) fn import_directory(
    database: &Database,
    directory: &Path,
    preamble: String,
    row_counts: &Value,
) -> Result<(), ToolError> {
    let load = PostgresLoad::new(database, Author::PgDump)?.expecting_rows(row_counts);

    let mut pg_restore = database.command(UNPACK_COMMAND);
    pg_restore.arg(directory);
    let sql = Cursor::new(preamble).chain(unpack(database, pg_restore, io::empty())?);
    load.import(sql)
}

fn load_mysql(database: &Database, preamble: &str, purpose: LoadPurpose, sql: impl Read) -> Result<(), ToolError> {
    let mut rules = Mysql::new(&database.query(mysql::INFO_QUERY)?);
    let client = Client { database, program: database.command(database.kind.client.import), preamble, purpose };
    client.execute(&mut rules, sql)?;

    // Tables that are about to go live need statistics. The server would gather them only some time after the load.
    if !database.is_live && !matches!(purpose, LoadPurpose::Test(_)) {
        let tables = database.query(database.kind.client.tables)?;
        for chunk in tables.lines().collect::<Vec<_>>().chunks(ANALYZED_TABLES_MAX) {
            database.query(&format!("ANALYZE TABLE {}", chunk.join(", ")))?;
        }
    }
    Ok(())
}

/// A database's own client, and the statements that it executes before the dump.
struct Client<'a> {
    database: &'a Database,
    program: Command,
    preamble: &'a str,
    purpose: LoadPurpose,
}

impl Client<'_> {
    /// Executes a dump, and prints the results of its queries.
    fn execute(self, rules: &mut impl Rules, sql: impl Read) -> Result<(), ToolError> {
        self.run(rules, sql, |line| io::stdout().write_all(line), |_, _| Ok(()))
    }

    /// Executes a dump. `take_result` gets each line that its queries print, and `after_dump` may send more statements
    /// before the last ones.
    fn run<R: Rules>(
        mut self,
        rules: &mut R,
        sql: impl Read,
        take_result: impl FnMut(&[u8]) -> io::Result<()> + Send + 'static,
        after_dump: impl FnOnce(&mut R, &mut dyn Write) -> Result<(), CopyError>,
    ) -> Result<(), ToolError> {
        self.program.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = self.database.spawn(&mut self.program)?;
        let pipes = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (Some(input), Some(output), Some(errors)) = pipes else {
            return Err(failed("the client has no input or output"));
        };
        let output = thread::spawn(move || forward_output(BufReader::new(output), take_result));
        let errors = thread::spawn(move || ClientFailure::read(BufReader::new(errors), print_notice));

        let mut input = BufWriter::new(input);
        let copied = self.copy(sql, rules, &mut input, after_dump);
        if let Err(CopyError::Refused(_)) = copied {
            // At the end of its input, the client would execute an incomplete last statement.
            child.kill().map_err(|error| io_error(&error))?;
        }
        drop(input);
        let status = child.wait().map_err(|error| io_error(&error))?;
        let ValueWarnings { bad_string: warning, cut_value } = join_thread(output)?;
        let failure = join_thread(errors)?;

        if let Err(CopyError::Refused(reason)) = copied {
            return Err(refused(reason));
        }
        if status.success() && copied.is_ok() && warning.is_none() {
            let cut_value =
                cut_value.map(|line| format!("a value did not fit its column, and there may be more: {line}"));
            for notice in rules.notices().into_iter().chain(cut_value) {
                print_notice(&notice);
            }
            return Ok(());
        }

        let reason = warning.unwrap_or_else(|| failure.to_string());
        Err(refused(match (rules.explain(&reason), reason.as_str()) {
            (Some(cause), _) => format!("{cause}\n{reason}"),
            (None, "") => format!("the database's client ended with {status}"),
            (None, _) => reason,
        }))
    }

    fn copy<R: Rules>(
        &self,
        sql: impl Read,
        rules: &mut R,
        input: &mut impl Write,
        after_dump: impl FnOnce(&mut R, &mut dyn Write) -> Result<(), CopyError>,
    ) -> Result<(), CopyError> {
        input.write_all(self.preamble.as_bytes())?;
        if self.purpose == LoadPurpose::Test(TestDepth::Schema) {
            dump::copy(sql, &mut SchemaOnly(&mut *rules), input)?;
        } else {
            dump::copy(sql, rules, input)?;
        }
        after_dump(&mut *rules, &mut *input)?;
        input.write_all(&rules.last_statements())?;
        Ok(input.flush()?)
    }
}

/// The first warnings of MySQL about values that it has changed.
struct ValueWarnings {
    /// A string is not in its character set, which fails the import.
    bad_string: Option<String>,
    cut_value: Option<String>,
}

/// Passes on the results of queries, without warnings.
fn forward_output(
    mut from: impl BufRead,
    mut take_result: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<ValueWarnings> {
    let mut line = Vec::new();
    let mut cut_value = None;

    while from.read_until(b'\n', &mut line)? > 0 {
        let is_warning = WARNING_PREFIXES.iter().any(|prefix| line.starts_with(prefix.as_bytes()));
        let text = String::from_utf8_lossy(&line);
        if is_warning && text.contains(BAD_STRING_ERROR) {
            return Ok(ValueWarnings { bad_string: Some(text.trim_end().to_owned()), cut_value });
        }
        if text.starts_with(CUT_VALUE_WARNING) && cut_value.is_none() {
            cut_value = Some(text.trim_end().to_owned());
        }
        if !is_warning {
            take_result(&line)?;
        }
        line.clear();
    }

    Ok(ValueWarnings { bad_string: None, cut_value })
}

fn join_thread<T>(thread: JoinHandle<io::Result<T>>) -> Result<T, ToolError> {
    thread.join().map_err(|_| failed("a thread panicked"))?.map_err(|error| io_error(&error))
}

fn refused(reason: impl Into<String>) -> ToolError {
    ToolError::new("import the dump", reason)
}

fn io_error(error: &io::Error) -> ToolError {
    refused(format!("lost the connection to the database's client: {error}"))
}

/// Starts `pg_restore`, which converts the archive to a stream of SQL.
fn unpack(
    database: &Database,
    mut program: Command,
    mut archive: impl Read + Send + 'static,
) -> Result<UnpackedArchive, ToolError> {
    program.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut program = database.spawn(&mut program)?;
    let pipes = (program.stdin.take(), program.stdout.take(), program.stderr.take());
    let (Some(mut pipe), Some(sql), Some(errors)) = pipes else {
        return Err(failed("pg_restore has no input or output"));
    };

    // If the archive is incomplete, the program reports what is missing.
    thread::spawn(move || io::copy(&mut archive, &mut pipe));
    let errors = thread::spawn(move || ClientFailure::read(BufReader::new(errors), print_notice));
    Ok(UnpackedArchive { program, sql, errors: Some(errors) })
}

/// The SQL that `pg_restore` writes.
struct UnpackedArchive {
    program: Child,
    sql: ChildStdout,
    errors: Option<JoinHandle<io::Result<ClientFailure>>>,
}

impl Read for UnpackedArchive {
    /// If `pg_restore` failed, the last read fails, because part of the SQL is missing.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.sql.read(buffer)?;
        if count == 0 && !buffer.is_empty() && !self.program.wait()?.success() {
            let stderr = self.errors.take().and_then(|errors| errors.join().ok()?.ok());
            return Err(io::Error::other(stderr.unwrap_or_default().to_string()));
        }
        Ok(count)
    }
}
