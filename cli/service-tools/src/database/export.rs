//! Exports a database, also as a compressed backup.

mod mysql;
mod postgres;
pub(crate) mod tables;

use std::io::{self, BufWriter, Write};
use std::process::{Command, Stdio};

use common::api::backups::{BackupReport, BackupWarning};
use flate2::Compression;
use flate2::write::GzEncoder;

pub(super) use self::mysql::reader::MysqlReader;
use super::{Database, print_notice, wait};
use crate::error::ToolError;
use crate::{failed, report};

/// The most that is collected before it is compressed or written.
const CHUNK_BYTES: usize = 256 * 1024;

/// The purpose of a dump.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DumpKind {
    /// An export can be added to any database, so it leaves out what concerns accounts or the database as a whole.
    Export,
    /// A backup replaces a whole database.
    Backup,
}

/// A program that writes a whole dump.
struct Export {
    /// SQL that precedes what the program writes.
    preamble: String,
    program: Command,
}

impl Export {
    fn write(mut self, database: &Database, output: &mut dyn Write) -> Result<(), ToolError> {
        let mut child = database.spawn(self.program.stdout(Stdio::piped()))?;
        let mut dump = child.stdout.take().ok_or_else(|| failed("the program has no output"))?;
        let copied = output.write_all(self.preamble.as_bytes()).and_then(|()| io::copy(&mut dump, output));

        // The program ends when it can no longer write.
        drop(dump);
        wait(database.kind.client.export[0], &mut child)?;
        copied.map(drop).map_err(|error| write_error(&error))
    }
}

/// Writes a dump to standard output.
pub(crate) fn export(database: &Database) -> Result<(), ToolError> {
    for warning in write(database, DumpKind::Export, None, io::stdout().lock())? {
        print_notice(&warning.message);
    }
    Ok(())
}

/// The `pg_dump` of an export, and the SQL that must precede its output. Fails unless the account can read all rows.
pub(super) fn prepare_postgres(database: &Database) -> Result<(String, Command), ToolError> {
    let Export { preamble, program } = postgres::prepare(database, DumpKind::Export)?;
    Ok((preamble, program))
}

/// Writes a compressed dump to standard output.
pub(crate) fn back_up(database: &Database) -> Result<(), ToolError> {
    let mut encoder = GzEncoder::new(io::stdout().lock(), Compression::fast());
    let warnings = write(database, DumpKind::Backup, None, &mut encoder)?;
    encoder.finish().and_then(|mut output| output.flush()).map_err(|error| write_error(&error))?;

    report::print(BackupReport { consistency: None, warnings })
}

/// Writes a dump, and returns how it differs from the database. With `tables`, it has the rows of these tables only.
fn write(
    database: &Database,
    kind: DumpKind,
    tables: Option<&[String]>,
    output: impl Write,
) -> Result<Vec<BackupWarning>, ToolError> {
    let mut output = BufWriter::with_capacity(CHUNK_BYTES, output);
    let warnings = if database.protocol == "mysql" {
        mysql::write(database, kind, tables, &mut output)?
    } else {
        let mut export = postgres::prepare(database, kind)?;
        if let Some(tables) = tables {
            export.program.args(postgres::options_for_tables(database, tables)?);
        }
        export.write(database, &mut output)?;
        Vec::new()
    };

    output.flush().map_err(|error| write_error(&error))?;
    Ok(warnings)
}

fn write_error(error: &io::Error) -> ToolError {
    failed(format!("could not write the dump: {error}"))
}
