//! Imports a dump by letting the database's own client execute it. With PostgreSQL, this is one transaction.

use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::thread::{self, JoinHandle};

use common::api::backups::TestDepth;

use super::{Database, print_notice};
use crate::dump::mysql::{self, BAD_STRING_ERROR, Mysql};
use crate::dump::postgres::{self, Postgres};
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

/// Adds the data from standard input to the database.
pub(crate) fn import(database: &Database) -> Result<(), ToolError> {
    load(database, "", LoadPurpose::Import)
}

/// Replaces everything in the database with the data from standard input.
pub(crate) fn restore(database: &Database) -> Result<(), ToolError> {
    if !database.is_live {
        return load(database, "", LoadPurpose::Restore);
    }

    match database.protocol {
        "mysql" => load(database, &database.query(EMPTY_MYSQL)?.replace('\n', " "), LoadPurpose::Restore),
        _ => load(database, EMPTY_POSTGRES, LoadPurpose::Restore),
    }
}

/// Executes the SQL from standard input, after the statements in `preamble`.
pub(crate) fn load(database: &Database, preamble: &str, purpose: LoadPurpose) -> Result<(), ToolError> {
    let protocol = database.protocol;
    let input = input::open(io::stdin(), protocol).map_err(|error| refused(error.to_string()))?;
    let sql = match input {
        DumpFile::Sql(sql) => sql,
        DumpFile::Archive(archive) => Box::new(unpack(database, archive)?),
    };

    let mut program = database.command(database.kind.client.import);
    if protocol == "mysql" {
        let rules = Mysql::new(&database.query(mysql::INFO_QUERY)?);
        let client = Client { database, program, preamble, purpose };
        return client.run(rules, sql);
    }

    let rules = Postgres::new(&database.query(postgres::INFO_QUERY)?, purpose);
    // As arguments, these statements do not change the line numbers of the dump.
    let begin = format!("{}{preamble}", postgres::BEGIN_IMPORT);
    let begin = [&begin, postgres::FUNCTIONS].map(|statements| format!("--command={statements}"));
    program.args(begin).arg("--file=-");
    let client = Client { database, program, preamble: "", purpose };
    client.run(rules, sql)
}

/// A database's own client, and the statements that it executes before the dump.
struct Client<'a> {
    database: &'a Database,
    program: Command,
    preamble: &'a str,
    purpose: LoadPurpose,
}

impl Client<'_> {
    fn run(mut self, mut rules: impl Rules, sql: impl Read) -> Result<(), ToolError> {
        self.program.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = self.database.spawn(&mut self.program)?;
        let pipes = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (Some(input), Some(output), Some(errors)) = pipes else {
            return Err(failed("the client has no input or output"));
        };
        let output = thread::spawn(move || forward_output(BufReader::new(output)));
        let errors = thread::spawn(move || ClientFailure::read(BufReader::new(errors), print_notice));

        let mut input = BufWriter::new(input);
        let copied = self.copy(sql, &mut rules, &mut input);
        if let Err(CopyError::Refused(_)) = copied {
            // At the end of its input, the client would execute an incomplete last statement.
            child.kill().map_err(|error| io_error(&error))?;
        }
        drop(input);
        let status = child.wait().map_err(|error| io_error(&error))?;
        let warning = join_thread(output)?;
        let failure = join_thread(errors)?;

        if let Err(CopyError::Refused(reason)) = copied {
            return Err(refused(reason));
        }
        if status.success() && copied.is_ok() && warning.is_none() {
            for notice in rules.notices() {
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

    fn copy(&self, sql: impl Read, rules: &mut impl Rules, input: &mut impl Write) -> Result<(), CopyError> {
        input.write_all(self.preamble.as_bytes())?;
        if self.purpose == LoadPurpose::Test(TestDepth::Schema) {
            dump::copy(sql, &mut SchemaOnly(rules), input)?;
        } else {
            dump::copy(sql, rules, input)?;
        }
        input.write_all(&rules.last_statements())?;
        Ok(input.flush()?)
    }
}

/// Copies the results of queries to standard output, without warnings. Returns the first warning about a string that
/// the server changed.
fn forward_output(mut from: impl BufRead) -> io::Result<Option<String>> {
    let mut output = io::stdout().lock();
    let mut line = Vec::new();
    let mut has_cut_value = false;

    while from.read_until(b'\n', &mut line)? > 0 {
        let is_warning = WARNING_PREFIXES.iter().any(|prefix| line.starts_with(prefix.as_bytes()));
        let text = String::from_utf8_lossy(&line);
        if is_warning && text.contains(BAD_STRING_ERROR) {
            return Ok(Some(text.trim_end().to_owned()));
        }
        if text.starts_with(CUT_VALUE_WARNING) && !has_cut_value {
            has_cut_value = true;
            print_notice(&format!("a value did not fit its column, and there may be more: {}", text.trim_end()));
        }
        if !is_warning {
            output.write_all(&line)?;
        }
        line.clear();
    }

    output.flush()?;
    Ok(None)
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
fn unpack(database: &Database, mut archive: impl Read + Send + 'static) -> Result<UnpackedArchive, ToolError> {
    let mut program = database.command(UNPACK_COMMAND);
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
