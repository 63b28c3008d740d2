//! The effects that a migration has had on the databases of a rehearsal's copy.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema::SchemaName;
use crate::time::Span;

/// The result of comparing the databases before and after a migration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MigrationEffects {
    /// The number of tables and views that were compared.
    pub tables: u64,
    /// The changes that can harm the current release or the data, with the problems first; at most 50.
    pub changes: Vec<SchemaChange>,
    /// The number of production's statements that were tried before and after the migration.
    pub statements: u64,
    /// The number of these statements that fail afterwards.
    pub statements_broken: u64,
    /// The most frequent of the statements that fail.
    pub broken: Vec<BrokenStatement>,
}

impl MigrationEffects {
    /// True if the migration breaks the current release, or loses rows.
    pub fn has_problem(&self) -> bool {
        self.statements_broken > 0 || self.changes.iter().any(|change| change.is_problem)
    }

    /// The things that were compared, and the changes that are no problem, in words.
    pub fn describe(&self) -> Vec<String> {
        if self.tables == 0 {
            return Vec::new();
        }

        let mut summary = format!("compared {}", count(self.tables, "table"));
        if self.statements > 0 {
            summary = format!("{summary}, and tried {} of production", count(self.statements, "statement"));
        }
        let harmless = self.changes.iter().filter(|change| !change.is_problem).map(|change| {
            let reason =
                if change.is_accepted { "as you have accepted" } else { "and the running source lacks its name" };
            format!("{}, {reason}", change.describe())
        });
        [summary].into_iter().chain(harmless).collect()
    }
}

/// A change of a table or a column.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SchemaChange {
    /// The service. For SQLite, a slash and the path of the file follow.
    pub database: String,
    /// The table or the column.
    pub name: SchemaName,
    /// The kind of change.
    pub kind: SchemaChangeKind,
    /// The table's rows before and after, if it has lost some.
    pub rows: Option<[u64; 2]>,
    /// The file and line in which the current release names what was removed.
    pub named_in: Option<String>,
    /// True if the user has named it in `accepted`.
    pub is_accepted: bool,
    /// True if it fails the rehearsal.
    pub is_problem: bool,
}

/// The kinds of changes that can do harm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SchemaChangeKind {
    /// The table or column is gone, or has another name.
    Removed,
    /// The column is `NOT NULL` without a default, and was optional or did not exist.
    Required,
    /// The table is empty, or has lost more than a few rows.
    LostRows,
}

impl SchemaChange {
    /// The name of the service that has the database.
    pub fn service(&self) -> &str {
        self.database.split('/').next().unwrap_or_default()
    }

    /// The change in words.
    pub fn describe(&self) -> String {
        let noun = if self.name.column.is_some() { "column" } else { "table" };
        let change = match (self.kind, self.rows.unwrap_or_default()) {
            (SchemaChangeKind::Removed, _) => "is gone or renamed".to_owned(),
            (SchemaChangeKind::Required, _) => "is newly required without a default".to_owned(),
            (SchemaChangeKind::LostRows, [before, 0]) => format!("had {}, and is now empty", count(before, "row")),
            (SchemaChangeKind::LostRows, [before, after]) => {
                format!("has lost {} of its {before} rows", before.saturating_sub(after))
            }
        };
        format!("the {noun} `{}` {change}", self.name)
    }
}

/// A statement of production that PostgreSQL accepts before the migration, and refuses afterwards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BrokenStatement {
    /// The statement, without its values. A long statement lacks its middle.
    pub statement: String,
    /// The number of times that production has run it.
    pub calls: u64,
    /// The time in which these calls were counted.
    pub period: Span,
    /// The server's error.
    pub error: String,
}

impl BrokenStatement {
    /// Describes the frequency of the statement, such as `12 times in 3h`.
    pub fn describe_frequency(&self) -> String {
        format!("{} in {}", count(self.calls, "time"), self.period.rounded())
    }
}

fn count(number: u64, noun: &str) -> String {
    let ending = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{ending}")
}
