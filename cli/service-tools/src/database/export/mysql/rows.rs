//! Writes the rows of a MySQL table as `INSERT` statements.

use std::io::Write;

use super::layout::{Column, History, Table, ValueFormat};
use super::session::Session;
use crate::database::export::write_error;
use crate::error::ToolError;
use crate::failed;

/// The longest statement with several rows. Every server accepts that.
const STATEMENT_MAX_BYTES: usize = 512 * 1024;
/// The statements around rows that come with their times.
const BEGIN_HISTORY: &[u8] = b"/*M!101100 SET system_versioning_insert_history = 1 */;\n";
const END_HISTORY: &[u8] = b"/*M!101100 SET system_versioning_insert_history = DEFAULT */;\n";

pub(super) fn write(session: &mut Session, table: &Table, output: &mut dyn Write) -> Result<(), ToolError> {
    let mut emit = |bytes: &[u8]| output.write_all(bytes).map_err(|error| write_error(&error));
    let names: Vec<&str> = table.columns.iter().map(|column| column.name.as_str()).collect();
    let insert = format!("INSERT INTO {} ({}) VALUES\n", table.name, names.join(", "));
    if table.history == History::Included {
        emit(BEGIN_HISTORY)?;
    }

    let mut values = Vec::new();
    let mut statement_bytes = 0;
    session.read_snapshot(&select(table), |row| {
        values.clear();
        push_row(row, &table.columns, &mut values)
            .ok_or_else(|| failed(format!("could not read a row of the table {}", table.name)))?;

        if statement_bytes > 0 && statement_bytes + values.len() > STATEMENT_MAX_BYTES {
            emit(b";\n")?;
            statement_bytes = 0;
        }
        let before = if statement_bytes == 0 { insert.as_str() } else { ",\n" };
        statement_bytes += before.len() + values.len();
        emit(before.as_bytes())?;
        emit(&values)
    })?;

    if statement_bytes > 0 {
        emit(b";\n")?;
    }
    if table.history == History::Included {
        emit(END_HISTORY)?;
    }
    Ok(())
}

/// The query for all rows. The client prints `NULL` like the text "NULL", so the first value has a digit for each
/// column, which is 1 for `NULL`.
fn select(table: &Table) -> String {
    let mut nulls = vec!["''".to_owned()];
    let mut values = Vec::new();
    for Column { name, format } in &table.columns {
        // `IS NULL` is also true for the date 0000-00-00.
        nulls.push(format!("{name} <=> NULL"));
        values.push(match format {
            ValueFormat::Float => format!(", {name} * 1e0"),
            ValueFormat::Bits => format!(", CAST({name} AS UNSIGNED)"),
            ValueFormat::UnconvertedText => format!(", CONVERT({name} USING binary)"),
            ValueFormat::Number | ValueFormat::Text | ValueFormat::Bytes => format!(", {name}"),
        });
    }

    let versions = if table.history == History::Included { " FOR SYSTEM_TIME ALL" } else { "" };
    // `pm why` recognizes the queries of backups by the comment.
    format!(
        "SELECT /*!40001 SQL_NO_CACHE */ CONCAT({}){} FROM {}{versions}",
        nulls.join(", "),
        values.concat(),
        table.name
    )
}

/// Converts a line of the client into `(value,…)`. None if it does not have these columns.
fn push_row(row: &[u8], columns: &[Column], sql: &mut Vec<u8>) -> Option<()> {
    let mut values = row.split(|byte| *byte == b'\t');
    let nulls = values.next().filter(|nulls| nulls.len() == columns.len())?;

    sql.push(b'(');
    for (index, (column, null)) in columns.iter().zip(nulls).enumerate() {
        if index > 0 {
            sql.push(b',');
        }
        let value = values.next()?;
        match column.format {
            _ if *null == b'1' => sql.extend_from_slice(b"NULL"),
            ValueFormat::Number | ValueFormat::Float | ValueFormat::Bits => sql.extend_from_slice(value),
            ValueFormat::Text => push_string(value, sql),
            ValueFormat::UnconvertedText | ValueFormat::Bytes => {
                sql.extend_from_slice(b"_binary ");
                push_string(value, sql);
            }
        }
    }
    sql.push(b')');

    values.next().is_none().then_some(())
}

/// The client's escapes mean the same in SQL, so only a few more are needed.
fn push_string(value: &[u8], sql: &mut Vec<u8>) {
    sql.push(b'\'');
    for byte in value {
        match byte {
            b'\'' => sql.extend_from_slice(br"\'"),
            b'\r' => sql.extend_from_slice(br"\r"),
            // On Windows, this byte ends a file.
            0x1a => sql.extend_from_slice(br"\Z"),
            _ => sql.push(*byte),
        }
    }
    sql.push(b'\'');
}
