//! The tables and columns of a database, as a rehearsal reads them before and after a migration.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The schemas of an application's databases, by their service. For SQLite, the path of the file follows that name.
pub type Schemas = BTreeMap<String, Schema>;

/// The tables and views of a database, by name.
pub type Schema = BTreeMap<String, TableSchema>;

/// The part of a database that is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaDepth {
    /// Only the catalog, which is quick.
    Columns,
    /// Also the number of rows in each table.
    Rows,
}

/// A table or a view.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableSchema {
    /// The columns, by name.
    pub columns: BTreeMap<String, ColumnNeed>,
    /// The number of rows; none for a view, and with [`SchemaDepth::Columns`].
    pub rows: Option<u64>,
}

/// Whether an `INSERT` must give a column a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ColumnNeed {
    /// It accepts `NULL`, or the database fills it.
    Optional,
    /// It is `NOT NULL`, and has no default.
    Required,
}

impl From<bool> for ColumnNeed {
    fn from(is_required: bool) -> Self {
        if is_required { Self::Required } else { Self::Optional }
    }
}

/// The name of a table, or of one of its columns. It is displayed as `orders` or `orders.coupon`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SchemaName {
    /// The table or view. In PostgreSQL, it begins with its schema, unless that is `public`.
    pub table: String,
    /// The column; omitted for the whole table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<String>,
}

impl fmt::Display for SchemaName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.column {
            Some(column) => write!(f, "{}.{column}", self.table),
            None => f.write_str(&self.table),
        }
    }
}

/// True if two readings have the same tables and columns, whatever their rows.
pub fn have_same_columns(first: &Schemas, second: &Schemas) -> bool {
    fn columns(schemas: &Schemas) -> impl Iterator<Item = (&String, &String, &BTreeMap<String, ColumnNeed>)> {
        schemas
            .iter()
            .flat_map(|(database, schema)| schema.iter().map(move |(name, table)| (database, name, &table.columns)))
    }

    columns(first).eq(columns(second))
}
