//! Prepares a dump of PostgreSQL. A backup also has the privileges, and begins with the database's own settings.

use common::manifest::service::{POSTGRES_BACKUP_START, POSTGRES_SETTINGS};
use serde::Deserialize;

use super::{Database, DumpKind, Export};
use crate::dump::postgres::IMPORT_SCHEMAS;
use crate::dump::tables::postgres::QualifiedName;
use crate::error::ToolError;
use crate::failed;

/// The most objects that an error names.
const LISTED_MAX: usize = 10;

/// A query for the schema and the name of each table, and of its root: the table itself, unless it is a partition.
const TABLES_QUERY: &str = "SELECT json_build_array(n.nspname, c.relname, root_schema.nspname, root.relname) \
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
    JOIN pg_class root ON root.oid = coalesce(pg_partition_root(c.oid)::oid, c.oid) \
    JOIN pg_namespace root_schema ON root_schema.oid = root.relnamespace \
    WHERE c.relkind = 'r' AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'";

/// A row of `postgres.sql`.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Fact {
    /// The owner of the database, as a literal.
    Owner(String),
    /// The search path, as a literal. Functions in indexes and constraints may need it.
    Path(String),
    /// A statement that gives the current database a property of this one.
    Property(String),
    /// A table of an extension that this account may not read.
    Skipped(String),
    /// Other data that this account may not read, with the reason.
    Unreadable(String),
}

pub(super) fn prepare(database: &Database, kind: DumpKind) -> Result<Export, ToolError> {
    let mut program = database.command(database.kind.client.export);
    program.args(IMPORT_SCHEMAS.map(|pattern| format!("--exclude-schema={pattern}")));
    let mut preamble = String::new();
    let mut unreadable = Vec::new();

    let query = format!("WITH settings AS ({POSTGRES_SETTINGS})\n{}", include_str!("postgres.sql"));
    for row in database.query(&query)?.lines() {
        let fact = serde_json::from_str(row)
            .map_err(|error| failed(format!("could not read the server's answer: {error}")))?;
        match (fact, kind) {
            (Fact::Owner(_) | Fact::Property(_), DumpKind::Export) => {}
            (Fact::Owner(owner), _) => {
                preamble.insert_str(0, &format!("{POSTGRES_BACKUP_START}{owner};"));
            }
            (Fact::Property(statement), _) => preamble += &statement,
            (Fact::Path(path), _) => {
                preamble.extend(["SELECT pg_catalog.set_config('search_path', ", &path, ", false);"]);
            }
            (Fact::Skipped(table), _) => {
                program.arg(format!("--exclude-table={table}"));
            }
            (Fact::Unreadable(object), _) => unreadable.push(object),
        }
    }

    if !unreadable.is_empty() {
        return Err(refuse(unreadable, &database.text("username")));
    }

    if kind == DumpKind::Export {
        program.arg("--no-privileges");
    }
    if !preamble.is_empty() {
        preamble.push('\n');
    }

    Ok(Export { preamble, program })
}

/// The options that leave out the rows of all other tables. Their definitions stay, because they may refer to these.
pub(super) fn options_for_tables(database: &Database, tables: &[String]) -> Result<Vec<String>, ToolError> {
    let mut options = Vec::new();
    for row in database.query(TABLES_QUERY)?.lines() {
        let [schema, name, root_schema, root_name]: [String; 4] = serde_json::from_str(row)
            .map_err(|error| failed(format!("could not read the server's answer: {error}")))?;

        let root = QualifiedName { schema: root_schema, name: root_name };
        if !tables.iter().any(|wanted| root.is_called(wanted)) {
            let table = QualifiedName { schema, name };
            options.push(format!("--exclude-table-data={}", table.to_sql()));
        }
    }
    Ok(options)
}

fn refuse(mut unreadable: Vec<String>, account: &str) -> ToolError {
    let omitted = unreadable.len().saturating_sub(LISTED_MAX);
    if omitted > 0 {
        unreadable.truncate(LISTED_MAX);
        unreadable.push(format!("and {omitted} more"));
    }

    failed(format!("the account `{account}` cannot read all of {}", unreadable.join(", "))).next(
        "grant it `SELECT`, and do not force row-level security; \
         on a managed server, `pm service backup` reads everything",
    )
}
