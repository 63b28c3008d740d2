//! Tests a backup by restoring it into an empty database and counting the restored contents.

use std::io::{self, Write as _};

use common::api::backups::TestDepth;

use super::{Database, import};
use crate::dump::LoadPurpose;
use crate::error::ToolError;
use crate::failed;

/// The most tables whose rows one query counts. The query is a program's argument, which is limited to 128 KiB.
const TABLES_PER_QUERY: usize = 200;

/// Restores standard input, and prints the contents.
pub(crate) fn restore(database: &Database, depth: TestDepth) -> Result<(), ToolError> {
    if database.is_live {
        return Err(failed("a test needs an empty database: give `--database`"));
    }

    let report = import::load(database, "", LoadPurpose::Test(depth))?;

    let tables = database.query(database.kind.client.tables)?;
    let tables: Vec<&str> = tables.lines().collect();
    let mut counts = vec![(tables.len() as u64, "table")];
    if depth == TestDepth::Full {
        let rows = tables.chunks(TABLES_PER_QUERY).map(|chunk| count_rows(database, chunk));
        counts.push((rows.sum::<Result<u64, ToolError>>()?, "row"));
    }

    let contents = describe_contents(&counts);
    match report.describe_not_valid() {
        Some(warning) => print_line(&format!("{contents}; {warning}")),
        None => print_line(&contents),
    }
}

fn count_rows(database: &Database, tables: &[&str]) -> Result<u64, ToolError> {
    let counts = tables.iter().map(|table| format!("(SELECT count(*) FROM {table})"));
    let sum = database.query(&format!("SELECT {}", counts.collect::<Vec<_>>().join(" + ")))?;
    let sum = sum.trim();
    sum.parse().map_err(|_| failed(format!("could not count the rows: the server answered `{sum}`")))
}

/// Prints the line that the leader records: `12 tables, 1 row`.
pub(crate) fn print_contents(counts: &[(u64, &str)]) -> Result<(), ToolError> {
    print_line(&describe_contents(counts))
}

pub(super) fn describe_contents(counts: &[(u64, &str)]) -> String {
    let parts = counts.iter().map(|(count, noun)| {
        let plural = if *count == 1 { "" } else { "s" };
        format!("{count} {noun}{plural}")
    });
    parts.collect::<Vec<_>>().join(", ")
}

fn print_line(line: &str) -> Result<(), ToolError> {
    writeln!(io::stdout(), "{line}").map_err(|error| failed(format!("could not print the contents: {error}")))
}
