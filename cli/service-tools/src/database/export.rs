//! Exports a database, also as a compressed backup.

mod mysql;
mod postgres;

use std::io::{self, Write as _};
use std::process::{Command, Stdio};

use flate2::Compression;
use flate2::write::GzEncoder;

use super::{Database, wait};
use crate::error::ToolError;
use crate::failed;

/// The purpose of a dump.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DumpKind {
    /// An export can be added to any database, so it leaves out what concerns accounts or the database as a whole.
    Export,
    /// A backup replaces a whole database.
    Backup,
}

/// How to make a dump.
struct Export {
    /// SQL that precedes what the program writes.
    preamble: String,
    program: Command,
}

impl Export {
    fn of(database: &Database, kind: DumpKind) -> Result<Self, ToolError> {
        match database.protocol {
            "mysql" => mysql::prepare(database, kind),
            _ => postgres::prepare(database, kind),
        }
    }
}

/// Writes a dump to standard output.
pub(crate) fn export(database: &Database) -> Result<(), ToolError> {
    let Export { preamble, program } = Export::of(database, DumpKind::Export)?;
    let mut output = io::stdout().lock();
    output.write_all(preamble.as_bytes()).and_then(|()| output.flush()).map_err(|error| write_error(&error))?;
    Err(database.exec(program))
}

/// Writes a compressed dump to standard output.
pub(crate) fn back_up(database: &Database) -> Result<(), ToolError> {
    let Export { preamble, mut program } = Export::of(database, DumpKind::Backup)?;
    let mut child = database.spawn(program.stdout(Stdio::piped()))?;
    let mut dump = child.stdout.take().ok_or_else(|| failed("the program has no output"))?;

    let mut encoder = GzEncoder::new(io::stdout().lock(), Compression::fast());
    let copied = encoder
        .write_all(preamble.as_bytes())
        .and_then(|()| io::copy(&mut dump, &mut encoder))
        .and_then(|_| encoder.finish()?.flush());

    // The program ends when it can no longer write.
    drop(dump);
    wait(database.kind.client.export[0], &mut child)?;
    copied.map_err(|error| write_error(&error))
}

fn write_error(error: &io::Error) -> ToolError {
    failed(format!("could not write the dump: {error}"))
}
