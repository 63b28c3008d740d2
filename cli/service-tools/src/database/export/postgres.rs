//! Prepares a dump of PostgreSQL. A backup also has the privileges, and begins with the database's own settings.

use common::manifest::service::{POSTGRES_BACKUP_START, POSTGRES_SETTINGS};
use serde::Deserialize;

use super::{Database, DumpKind, Export};
use crate::error::ToolError;
use crate::failed;

/// The most objects that an error names.
const LISTED_MAX: usize = 10;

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
