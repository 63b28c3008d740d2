//! PostgreSQL: reads the tables and columns of a database, and counts their rows.

use std::collections::BTreeMap;

use common::schema::{ColumnNeed, Schema, SchemaDepth};
use tokio_postgres::{Client, Error};

/// A query for each column of the application's tables and views: the table's name, its name for a statement if its
/// rows can be counted, the column, and whether that is required. A partition counts as a part of its table,
/// and the schemas of imports are left out.
const COLUMNS_QUERY: &str = r"SELECT CASE nspname WHEN 'public' THEN '' ELSE nspname || '.' END || relname,
        CASE WHEN relkind IN ('r', 'p') AND has_schema_privilege(n.oid, 'USAGE')
            AND has_table_privilege(c.oid, 'SELECT') AND NOT row_security_active(c.oid) THEN format('%I.%I', nspname, relname) END,
        attname::text, attnotnull AND NOT atthasdef AND attidentity = '' AND typdefault IS NULL
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
        JOIN pg_catalog.pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped
        JOIN pg_catalog.pg_type t ON t.oid = atttypid
    WHERE relkind IN ('r', 'p', 'v', 'm', 'f') AND NOT relispartition
        AND nspname !~ '^(pg_.*|information_schema|pm_(staged|replaced)_[0-9]+|pm_overwritten)$'";

pub(super) async fn read(client: &Client, depth: SchemaDepth) -> Result<Schema, Error> {
    let mut schema = Schema::new();
    let mut countable = BTreeMap::<String, String>::new();
    for row in client.query(COLUMNS_QUERY, &[]).await? {
        let table: String = row.try_get(0)?;
        if let Some(quoted) = row.try_get(1)? {
            countable.insert(table.clone(), quoted);
        }
        let is_required: bool = row.try_get(3)?;
        schema.entry(table).or_default().columns.insert(row.try_get(2)?, ColumnNeed::from(is_required));
    }

    if depth == SchemaDepth::Rows {
        for (table, quoted) in countable {
            let rows: i64 = client.query_one(&format!("SELECT count(*) FROM {quoted}"), &[]).await?.try_get(0)?;
            schema.entry(table).or_default().rows = Some(rows.unsigned_abs());
        }
    }
    Ok(schema)
}
