//! Reads the tables and columns of the SQLite databases in an application's directories, for a rehearsal.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use common::schema::{ColumnNeed, Schema, SchemaDepth, Schemas, TableSchema};
use rusqlite::{Connection, ErrorCode, OpenFlags};

use super::part::Part;
use super::sqlite::{TRANSACTION_TIMEOUT, databases_of};
use crate::error::ToolError;
use crate::failed;

/// A query for the tables and views, and whether each has rows of its own. A virtual table keeps them in others.
const TABLES_QUERY: &str = r"SELECT name, type = 'table' FROM pragma_table_list
    WHERE schema = 'main' AND type <> 'shadow' AND name NOT LIKE 'sqlite\_%' ESCAPE '\'";

/// A query for the columns of a table, and whether each is required. SQLite fills a lone `INTEGER PRIMARY KEY`.
const COLUMNS_QUERY: &str = r#"SELECT lower(name), "notnull" AND dflt_value IS NULL AND hidden = 0
        AND NOT (pk = 1 AND upper(type) = 'INTEGER' AND max(pk) OVER () = 1)
    FROM pragma_table_xinfo(?1)"#;

/// Prints the schemas as JSON. `directories` has the name and the path of each service.
pub(crate) fn print(directories: &[(String, PathBuf)], depth: SchemaDepth) -> Result<(), ToolError> {
    let schemas = read_all(directories, depth)?;
    serde_json::to_writer(io::stdout().lock(), &schemas).map_err(|error| failed(error.to_string()))
}

fn read_all(directories: &[(String, PathBuf)], depth: SchemaDepth) -> Result<Schemas, ToolError> {
    let mut schemas = Schemas::new();
    for (service, directory) in directories {
        for file in databases_of(&Part::all_of(directory)) {
            let name = Path::new(service).join(file.strip_prefix(".").unwrap_or(&file)).display().to_string();
            match read(&directory.join(file), depth) {
                Ok(schema) => drop(schemas.insert(name, schema)),
                // It may be an upload. If the migration has damaged it, all its tables count as gone.
                Err(error)
                    if matches!(
                        error.sqlite_error_code(),
                        Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase)
                    ) => {}
                Err(error) => return Err(failed(format!("could not read `{name}`: {error}"))),
            }
        }
    }
    Ok(schemas)
}

fn read(path: &Path, depth: SchemaDepth) -> rusqlite::Result<Schema> {
    // A reader must be able to roll an interrupted transaction back.
    let connection = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
    connection.busy_timeout(TRANSACTION_TIMEOUT)?;

    let mut query = connection.prepare(TABLES_QUERY)?;
    let tables: Vec<(String, bool)> = query.query_map([], |row| row.try_into())?.collect::<Result<_, _>>()?;

    let mut schema = Schema::new();
    for (name, has_rows) in tables {
        let columns = match read_columns(&connection, &name) {
            Ok(columns) => columns,
            // A view or a virtual table may need a function or a module that only the application has.
            Err(_) if !has_rows => BTreeMap::new(),
            Err(error) => return Err(error),
        };
        let rows = if has_rows && depth == SchemaDepth::Rows { count_rows(&connection, &name)? } else { None };
        schema.insert(name.to_lowercase(), TableSchema { columns, rows });
    }
    Ok(schema)
}

fn read_columns(connection: &Connection, table: &str) -> rusqlite::Result<BTreeMap<String, ColumnNeed>> {
    let mut query = connection.prepare(COLUMNS_QUERY)?;
    query.query_map([table], |row| Ok((row.get(0)?, ColumnNeed::from(row.get::<_, bool>(1)?))))?.collect()
}

/// An index may need a collation that only the application has, so this uses none. None if the table itself needs one.
fn count_rows(connection: &Connection, table: &str) -> rusqlite::Result<Option<u64>> {
    let query = format!("SELECT count(*) FROM \"{}\" NOT INDEXED", table.replace('"', "\"\""));
    let Ok(mut query) = connection.prepare(&query) else {
        return Ok(None);
    };
    query.query_row([], |row| row.get(0)).map(|rows: i64| Some(rows.unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_columns_that_an_insert_must_name_are_required() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("data")).unwrap();
        fs::write(directory.path().join("upload"), [b"SQLite format 3\0".as_slice(), &[7; 496]].concat()).unwrap();
        let statements = r#"
            CREATE TABLE "my ""orders" (id INTEGER NOT NULL PRIMARY KEY, Email TEXT NOT NULL, note TEXT,
                cents INT NOT NULL DEFAULT 0, twice INT NOT NULL AS (cents * 2));
            INSERT INTO "my ""orders" (email) VALUES ('a'), ('b');
            CREATE TABLE pairs (a INTEGER NOT NULL, b INTEGER NOT NULL, PRIMARY KEY (a, b));
            CREATE VIEW needs_extension AS SELECT unknown_function(a) FROM pairs"#;
        Connection::open(directory.path().join("data/shop.db")).unwrap().execute_batch(statements).unwrap();

        let schemas = read_all(&[("kept".to_owned(), directory.path().to_owned())], SchemaDepth::Rows).unwrap();

        assert_eq!(Vec::from_iter(schemas.keys()), ["kept/data/shop.db"]);
        let tables = &schemas["kept/data/shop.db"];
        let columns = tables.values().flat_map(|table| &table.columns);
        let required = columns.filter(|(_, need)| **need == ColumnNeed::Required).map(|(name, _)| name);
        assert_eq!(Vec::from_iter(required), ["email", "a", "b"]);
        assert_eq!(Vec::from_iter(tables.values().map(|table| table.rows)), [Some(2), None, Some(0)]);
    }
}
