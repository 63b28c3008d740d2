//! MySQL: reads the tables and columns of a database, and counts their rows.

use std::collections::BTreeSet;

use common::schema::{ColumnNeed, Schema, SchemaDepth};
use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, Error};

/// A query for each column of a database's tables and views, and whether it is required. Its case does not matter.
const COLUMNS_QUERY: &str = "SELECT table_name, lower(column_name), \
        is_nullable = 'NO' AND column_default IS NULL AND data_type <> 'enum' \
            AND extra NOT LIKE '%auto_increment%' AND extra NOT LIKE '%GENERATED%' \
    FROM information_schema.columns WHERE table_schema = ?";

/// A query for the tables that have rows of their own.
const TABLES_QUERY: &str = "SELECT table_name FROM information_schema.tables \
    WHERE table_schema = ? AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED')";

pub(super) async fn read(connection: &mut Conn, database: &str, depth: SchemaDepth) -> Result<Schema, Error> {
    let tables: BTreeSet<String> = connection.exec(TABLES_QUERY, (database,)).await?.into_iter().collect();
    let columns: Vec<(String, String, bool)> = connection.exec(COLUMNS_QUERY, (database,)).await?;

    let mut schema = Schema::new();
    for (table, column, is_required) in columns {
        // The columns of a view are reported like those of its tables.
        let need = ColumnNeed::from(is_required && tables.contains(&table));
        schema.entry(table).or_default().columns.insert(column, need);
    }

    if depth == SchemaDepth::Rows {
        for table in tables {
            let query = format!("SELECT count(*) FROM `{database}`.`{}`", table.replace('`', "``"));
            schema.entry(table).or_default().rows = connection.query_first(query).await?;
        }
    }
    Ok(schema)
}
