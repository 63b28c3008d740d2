//! Writes a dump of MySQL, in the format of `mysqldump`.
//!
//! ```text
//! read the tables ─► begin a snapshot ─► mysqldump: everything but rows ─► insert the rows ─► read the tables again
//! ```
//! `mysqldump` cannot be trusted with rows: it rounds `FLOAT`, converts text, and writes generated columns. So [`rows`]
//! reads them in one transaction of a [`session`], and they go where `mysqldump` would have put them.

mod layout;
mod literals;
pub(super) mod reader;
mod rows;
mod session;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader, Seek as _, Write};
use std::process::Command;

use common::api::backups::BackupWarning;

use self::layout::Layout;
use self::literals::Literals;
use self::session::Session;
use super::{Database, DumpKind, write_error};
use crate::database::{print_notice, wait};
use crate::error::ToolError;
use crate::failed;

/// The options that leave out all rows, but mark their places. A locked table could not use its sequence.
const WITHOUT_ROWS: [&str; 5] = ["--where=0", "--disable-keys", "--quote-names", "--comments", "--skip-add-locks"];
/// The comment that the first of these options adds to each table.
const WHERE_COMMENT: &[u8] = b"-- WHERE:  0\n";
/// The text around a table's name in the statement before its rows, and the end of the statement after them.
const MARK_START: &[u8] = b"/*!40000 ALTER TABLE ";
const MARK_END: &[u8] = b" DISABLE KEYS */;\n";
const CLOSING_MARK_END: &[u8] = b" ENABLE KEYS */;\n";
/// Only MySQL's own `mysqldump` has this option. Without it, that writes statements for replicas that need more rights
/// than an application has.
const REPLICATION_OPTION: &str = "--set-gtid-purged";
/// A query for the statement that gives a database the defaults of this one.
const DEFAULTS_QUERY: &str = "SELECT CONCAT('/*!40101 ALTER DATABASE CHARACTER SET ', @@character_set_database, \
    ' COLLATE ', @@collation_database, ' */;')";
/// A query for the views whose tables are gone. A single one would make `mysqldump` fail.
const BROKEN_VIEWS: &str = "SELECT table_name FROM information_schema.views \
     WHERE table_schema = DATABASE() AND BINARY table_name NOT IN \
     (SELECT BINARY table_name FROM information_schema.columns WHERE table_schema = DATABASE())";
/// The most tables or views that a warning names.
const NAMED_MAX: usize = 3;

/// Writes the dump, and returns how it differs from the database. A backup begins with the database's own settings.
pub(super) fn write(
    database: &Database,
    kind: DumpKind,
    tables: Option<&[String]>,
    output: &mut dyn Write,
) -> Result<Vec<BackupWarning>, ToolError> {
    if kind == DumpKind::Backup {
        output.write_all(database.query(DEFAULTS_QUERY)?.as_bytes()).map_err(|error| write_error(&error))?;
    }

    write_snapshot(database, &mut Session::open(database)?, tables, output)
}

/// Writes the dump from a new snapshot of this session.
fn write_snapshot(
    database: &Database,
    session: &mut Session,
    tables: Option<&[String]>,
    output: &mut dyn Write,
) -> Result<Vec<BackupWarning>, ToolError> {
    let broken_views: Vec<String> = session.query(BROKEN_VIEWS)?.into_iter().flatten().collect();
    let mut layout = Layout::read(session)?;
    let mut ignored = broken_views.clone();
    if let Some(tables) = tables {
        ignored.extend(layout.keep_only(tables));
    }
    let literals = Literals::read(session)?;

    // Sequences and counters are not part of a snapshot. They are read after it has begun, so they are never behind.
    session.begin_snapshot()?;
    let definitions = dump_definitions(database, &ignored)?;
    let definitions = literals.repair(BufReader::new(definitions)).map_err(|error| write_error(&error))?;
    let new_tables = insert_rows(BufReader::new(definitions), &layout, session, output)?;

    let later = Layout::read(session)?;
    let changed_tables = layout.changed_in(&later).chain(new_tables).collect();
    Ok(warnings(&layout, broken_views, changed_tables))
}

/// Lets `mysqldump` write everything but the rows. In a pipe, it would keep a table locked while it waits for us.
fn dump_definitions(database: &Database, ignored: &[String]) -> Result<File, ToolError> {
    let words = database.kind.client.export;
    let mut program = database.command(words);
    program.args(WITHOUT_ROWS);
    program.args(ignored.iter().map(|name| format!("--ignore-table={}.{name}", database.text("database"))));

    if database.source_variables.is_some() {
        // No pacemaker can add the routines of another provider's database.
        program.arg("--routines");
        if let Err(error) = database.query("SHOW EVENTS") {
            print_notice(&format!("left out the events of the source: {}", error.reason));
            program.arg("--skip-events");
        }
    }

    let help = Command::new(words[0]).arg("--help").output().map_err(|error| database.spawn_error(words[0], &error))?;
    if String::from_utf8_lossy(&help.stdout).contains(REPLICATION_OPTION) {
        program.arg(format!("{REPLICATION_OPTION}=OFF"));
    }

    let mut file = tempfile::tempfile().map_err(|error| write_error(&error))?;
    program.stdout(file.try_clone().map_err(|error| write_error(&error))?);
    wait(words[0], &mut database.spawn(&mut program)?)?;
    file.rewind().map_err(|error| write_error(&error))?;
    Ok(file)
}

/// Copies the definitions, with the rows of each table. Returns the tables that were created too late to be in the
/// layout, which stay empty.
fn insert_rows(
    mut definitions: impl BufRead,
    layout: &Layout,
    session: &mut Session,
    output: &mut dyn Write,
) -> Result<Vec<String>, ToolError> {
    let mut unwritten: BTreeSet<&str> = layout.names(layout::Table::has_own_rows).collect();
    let mut new_tables = Vec::new();
    let mut line = Vec::new();

    while definitions.read_until(b'\n', &mut line).map_err(|error| write_error(&error))? > 0 {
        let is_split_by_name =
            line.starts_with(MARK_START) && !line.ends_with(MARK_END) && !line.ends_with(CLOSING_MARK_END);
        if is_split_by_name {
            continue;
        }
        if line != WHERE_COMMENT {
            output.write_all(&line).map_err(|error| write_error(&error))?;
        }

        if let Some(name) = line.strip_prefix(MARK_START).and_then(|rest| rest.strip_suffix(MARK_END)) {
            let name = String::from_utf8_lossy(name);
            match layout.table(&name) {
                Some(table) => rows::write(session, table, output)?,
                None => new_tables.push(name.clone().into_owned()),
            }
            unwritten.remove(&*name);
        }
        line.clear();
    }

    match unwritten.first() {
        Some(table) => Err(failed(format!("the table {table} was dropped or renamed while the dump began"))),
        None => Ok(new_tables),
    }
}

fn warnings(layout: &Layout, broken_views: Vec<String>, changed_tables: Vec<String>) -> Vec<BackupWarning> {
    let tables = |is_affected: fn(&layout::Table) -> bool| layout.names(is_affected).map(str::to_owned).collect();
    let findings: [(&str, Vec<String>); 4] = [
        (
            "The rows are not of one moment, because these tables do not use InnoDB",
            tables(|table| table.has_own_rows() && !table.has_snapshots),
        ),
        ("The rows may not be of one moment, because these tables were altered meanwhile", changed_tables),
        (
            "The server cannot load the history of these tables, so only their current rows are included",
            tables(|table| table.history == layout::History::LeftOut),
        ),
        (
            "These views no longer work, and are left out",
            broken_views.into_iter().map(|view| layout::quoted(&view)).collect(),
        ),
    ];

    findings
        .into_iter()
        .filter(|(_, names)| !names.is_empty())
        .map(|(finding, names)| BackupWarning::new(format!("{finding}: {}.", abbreviate(&names))))
        .collect()
}

/// The first names of a list, and the number of the others.
fn abbreviate(names: &[String]) -> String {
    match names.split_at_checked(NAMED_MAX) {
        Some((named, others)) if !others.is_empty() => format!("{} and {} more", named.join(", "), others.len()),
        _ => names.join(", "),
    }
}
