//! Exports a database, also as a compressed backup.

use std::io::{self, Write as _};
use std::process::{Command, Stdio};

use flate2::Compression;
use flate2::write::GzEncoder;

use super::{Database, wait};
use crate::error::ToolError;
use crate::failed;

/// A query for the search path, if it was changed, because functions in indexes and constraints may need it; and for
/// the tables of extensions that the application may not read.
const POSTGRES_INFO_QUERY: &str = "SELECT 'path ' || quote_literal(setting) FROM pg_settings WHERE name = 'search_path' AND setting <> boot_val \
    UNION ALL SELECT 'table ' || format('%I.%I', nspname, relname) FROM pg_depend \
    JOIN pg_class c ON classid = 'pg_class'::regclass AND objid = c.oid JOIN pg_namespace n ON n.oid = relnamespace \
    WHERE deptype = 'e' AND relkind = 'r' \
    AND NOT (has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT'))";
/// Options that only some versions of `mysqldump` have. Without the first, it writes statements for replicas that need more rights
/// than an application has. The second adds the old rows of tables `WITH SYSTEM VERSIONING`.
const MYSQL_OPTIONS: [(&str, &str); 2] = [
    ("--set-gtid-purged", "--set-gtid-purged=OFF"),
    ("--dump-history", "--dump-history"),
];

/// How to make a dump.
struct Export {
    /// SQL that precedes what the program writes.
    first: String,
    program: Command,
}

impl Export {
    fn of(database: &Database) -> Result<Self, ToolError> {
        let words = database.kind.client.export;
        let mut program = database.command(words);
        let mut first = String::new();
        if database.protocol == "mysql" {
            let help = Command::new(words[0]).arg("--help").output();
            let help = help.map_err(|error| database.spawn_error(words[0], &error))?;
            let help = String::from_utf8_lossy(&help.stdout).into_owned();
            let known = MYSQL_OPTIONS.iter().filter(|(name, _)| help.contains(name));
            program.args(known.map(|(_, option)| option));
        } else {
            for fact in database.query(POSTGRES_INFO_QUERY)?.lines() {
                match fact.split_once(' ') {
                    Some(("path", path)) => {
                        first = format!(
                            "SELECT pg_catalog.set_config('search_path', {path}, false);\n"
                        );
                    }
                    Some(("table", name)) => {
                        program.arg(format!("--exclude-table={name}"));
                    }
                    _ => {}
                }
            }
        }
        Ok(Self { first, program })
    }
}

/// Writes a dump to standard output.
pub(crate) fn export(database: &Database) -> Result<(), ToolError> {
    let Export { first, program } = Export::of(database)?;
    let mut output = io::stdout().lock();
    let written = output
        .write_all(first.as_bytes())
        .and_then(|()| output.flush());
    written.map_err(|error| write_error(&error))?;
    Err(database.exec(program))
}

/// Writes a compressed dump to standard output.
pub(crate) fn back_up(database: &Database) -> Result<(), ToolError> {
    let Export { first, mut program } = Export::of(database)?;
    let mut child = database.spawn(program.stdout(Stdio::piped()))?;
    let dump = child.stdout.take();
    let mut dump = dump.ok_or_else(|| failed("the program has no output"))?;
    let mut encoder = GzEncoder::new(io::stdout().lock(), Compression::fast());
    let copied = encoder
        .write_all(first.as_bytes())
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
