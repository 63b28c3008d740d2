//! Imports a live database of another provider, as `pm service import --from` does.
//!
//! ```text
//! the URL ─► a snapshot of the source ─► an ordinary import ─► compare the rows ─► look for later writes
//! ```
//! The URL arrives on standard input, so neither the cluster nor the list of processes has it. The source is only read.

mod mysql;
mod postgres;
mod url;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _};
use std::path::Path;

use self::url::SourceUrl;
use super::{Database, print_notice};
use crate::error::ToolError;

/// The most bytes of a URL.
const URL_MAX_BYTES: u64 = 8 * 1024;
/// The authorities that verify a certificate unless the URL names others, in Debian's and in Red Hat's place.
const SYSTEM_AUTHORITIES: [&str; 2] = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];
/// The most tables that a note names.
const NAMED_MAX: usize = 10;

/// The state of each table of a source, by its name.
type TableStates = BTreeMap<String, TableState>;

#[derive(Debug, PartialEq, Eq)]
struct TableState {
    rows: u64,
    /// A value that changes when a row is written.
    version: String,
}

/// Imports the database whose URL is on standard input.
pub(crate) fn import(target: &Database) -> Result<(), ToolError> {
    if !matches!(target.protocol, "mysql" | "pgsql") {
        return Err(source_error("only a PostgreSQL or a MySQL can be copied from a URL"));
    }

    let mut text = String::new();
    io::stdin()
        .take(URL_MAX_BYTES)
        .read_to_string(&mut text)
        .map_err(|error| source_error(format!("could not read the URL: {error}")))?;
    let url = SourceUrl::parse(text.trim(), target.protocol)?;

    if target.protocol == "mysql" { mysql::import(target, &url) } else { postgres::import(target, &url) }
}

fn source_error(reason: impl Into<String>) -> ToolError {
    ToolError::new("read the source", reason)
}

fn system_authorities() -> Option<&'static str> {
    SYSTEM_AUTHORITIES.into_iter().find(|path| Path::new(path).exists())
}

/// Tells the user what was copied, and whether the source has changed since. `changed` names the tables that differ.
fn report(copied: &TableStates, changed: Result<Vec<String>, ToolError>) {
    let rows: u64 = copied.values().map(|table| table.rows).sum();
    let contents = super::test_restore::describe_contents(&[(copied.len() as u64, "table"), (rows, "row")]);
    print_notice(&format!("copied {contents}; each table has as many rows as in the source"));

    match changed {
        Ok(tables) if tables.is_empty() => print_notice("the source was not written to meanwhile"),
        Ok(tables) => print_notice(&describe_writes(&tables)),
        // The copy is complete, so this is not a failure of the import.
        Err(error) => print_notice(&format!("could not check whether the source was written to: {}", error.reason)),
    }
}

/// The tables that were written to, created or dropped between two moments.
fn changed_tables(before: &TableStates, after: &TableStates) -> Vec<String> {
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    names.into_iter().filter(|name| before.get(*name) != after.get(*name)).cloned().collect()
}

fn describe_writes(tables: &[String]) -> String {
    let named = tables[..tables.len().min(NAMED_MAX)].join(", ");
    let others = match tables.len().saturating_sub(NAMED_MAX) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    format!(
        "the source was written to meanwhile, and the copy lacks these changes to {named}{others}. \
         For a move, stop everything that writes there, and import again"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn states(tables: &[(&str, u64, &str)]) -> TableStates {
        let state = |rows: u64, version: &str| TableState { rows, version: version.to_owned() };
        tables.iter().map(|(name, rows, version)| ((*name).to_owned(), state(*rows, version))).collect()
    }

    #[test]
    fn updates_deletions_and_new_tables_count_as_writes() {
        let before = states(&[("deleted", 2, "a"), ("dropped", 0, ""), ("same", 1, "a"), ("updated", 1, "a")]);
        let after = states(&[("created", 0, ""), ("deleted", 1, "a"), ("same", 1, "a"), ("updated", 1, "b")]);

        assert_eq!(changed_tables(&before, &after), ["created", "deleted", "dropped", "updated"]);
    }
}
