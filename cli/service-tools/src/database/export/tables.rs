//! Exports some tables of a database, or of a backup.
//!
//! Both go through the same filter. For a database, the dump that it reads has no rows of other tables.

use std::io::{self, BufWriter, Read, Write as _};
use std::thread;

use super::{CHUNK_BYTES, Database, DumpKind, print_notice, write, write_error};
use crate::dump::tables::{mysql, postgres, refused};
use crate::error::ToolError;
use crate::input::{self, DumpFile};

/// Writes a dump of these tables to standard output.
pub(crate) fn from_database(database: &Database, tables: &[String]) -> Result<(), ToolError> {
    let protocol = database.protocol;
    let (mut reader, writer) = io::pipe().map_err(|error| write_error(&error))?;

    let (dumped, extracted) = thread::scope(|scope| {
        let filter = scope.spawn(move || {
            let extracted = extract(protocol, &mut reader, tables);
            // With a closed pipe, the dump would fail too, and its error would hide the cause.
            let drained = io::copy(&mut reader, &mut io::sink());
            extracted.and_then(|()| drained.map(drop).map_err(|error| write_error(&error)))
        });
        (write(database, DumpKind::Export, Some(tables), writer), filter.join())
    });

    let warnings = dumped?;
    extracted.map_err(|_| refused("a thread panicked"))??;
    for warning in warnings {
        print_notice(&warning.message);
    }
    Ok(())
}

/// Like [`from_database`], for the backup on standard input.
pub(crate) fn from_backup(database: &Database, tables: &[String]) -> Result<(), ToolError> {
    let backup = input::open(io::stdin(), database.protocol).map_err(|error| refused(error.to_string()))?;
    let DumpFile::Sql(sql) = backup else {
        return Err(refused("this backup is an uploaded archive of pg_dump")
            .next("restore it as a copy with `--into`, and export the tables of that copy"));
    };
    extract(database.protocol, sql, tables)
}

fn extract(protocol: &str, dump: impl Read, tables: &[String]) -> Result<(), ToolError> {
    let mut output = BufWriter::with_capacity(CHUNK_BYTES, io::stdout().lock());
    if protocol == "mysql" {
        mysql::extract(dump, tables, &mut output)?;
    } else {
        let dependents = postgres::extract(dump, tables, &mut output)?;
        if !dependents.is_empty() {
            let names = dependents.join(", ");
            print_notice(&format!("the dump also defines the views and functions that use these tables: {names}"));
        }
    }
    output.flush().map_err(|error| write_error(&error))
}
