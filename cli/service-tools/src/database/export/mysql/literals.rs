//! Repairs the definitions of columns with emoji, or other characters of four bytes. A server shows those as `?` in the
//! members of an `ENUM` or a `SET`, and in defaults, so the restored column would refuse its own values.
//!
//! A temporary table with a copy of the column reveals the real text, which is then written in hexadecimal.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufWriter, Seek as _, Write as _};

use super::layout::{fields, quoted};
use super::session::Session;
use crate::error::ToolError;

/// A query for the columns whose definitions have a `?`, and for whether it is in a default that is not an expression.
/// MariaDB begins such a default with a quote, whose code is 39.
const SUSPECTS_QUERY: &str = "SELECT * FROM (SELECT table_name, column_name, LOWER(data_type), column_type, \
    column_default LIKE '%?%' AND extra NOT LIKE '%GENERATED%' \
    AND (ASCII(column_default) = 39 OR VERSION() NOT LIKE '%MariaDB%') AS has_default \
    FROM information_schema.columns WHERE table_schema = DATABASE() AND character_set_name = 'utf8mb4' \
    AND data_type IN ('char', 'varchar', 'enum', 'set')) AS suspects WHERE has_default OR column_type LIKE '%?%'";
const BROKEN_DEFAULT: &str = " DEFAULT '";

/// The real literals of a column, if the server cannot show them.
struct ColumnLiterals {
    /// The beginning of the column's line in the definition of its table.
    line_start: String,
    members: Option<String>,
    default: Option<String>,
}

/// The columns to repair, by the first line of their table's definition.
pub(super) struct Literals(BTreeMap<Vec<u8>, Vec<ColumnLiterals>>);

impl Literals {
    pub(super) fn read(session: &mut Session) -> Result<Self, ToolError> {
        let mut tables: BTreeMap<Vec<u8>, Vec<ColumnLiterals>> = BTreeMap::new();
        for row in session.query(SUSPECTS_QUERY)? {
            let [table, column, data_type, column_type, has_default] = fields(row)?;
            let [table, column] = [table, column].map(|name| quoted(&name));

            // Too high a count does no harm, because numbers without a member become 0.
            let count = column_type.matches("','").count() + 1;
            let numbers: Vec<String> = match data_type.as_str() {
                "enum" => (1..=count).map(|index| format!("({index})")).collect(),
                "set" => (0..count).map(|bit| format!("(1 << {bit})")).collect(),
                _ => Vec::new(),
            };

            let mut reveal = |rows: &str, condition: &str| -> Result<Option<String>, ToolError> {
                let values = session.query(&format!(
                    "CREATE TEMPORARY TABLE paasmaker_literals SELECT {column} AS value FROM {table} LIMIT 0; \
                     INSERT INTO paasmaker_literals VALUES {rows}; \
                     SELECT value, HEX(CONCAT(value)) FROM paasmaker_literals {condition}; \
                     DROP TEMPORARY TABLE paasmaker_literals"
                ))?;
                Ok(to_hexadecimal(&values))
            };
            let in_order = "WHERE value + 0 <> 0 ORDER BY CAST(value AS UNSIGNED)";
            let members = if numbers.is_empty() { None } else { reveal(&numbers.join(", "), in_order)? };
            let default = if has_default == "1" { reveal("(DEFAULT)", "")? } else { None };

            let literals = ColumnLiterals { line_start: format!("  {column} "), members, default };
            tables.entry(format!("CREATE TABLE {table} (\n").into_bytes()).or_default().push(literals);
        }
        Ok(Self(tables))
    }

    /// Copies the output of `mysqldump` to a temporary file, with the real literals.
    pub(super) fn repair(&self, mut definitions: impl BufRead) -> io::Result<File> {
        let mut output = BufWriter::new(tempfile::tempfile()?);
        let mut columns: &[ColumnLiterals] = &[];
        let mut line = Vec::new();

        while definitions.read_until(b'\n', &mut line)? > 0 {
            if !line.starts_with(b"  ") {
                columns = self.0.get(&line).map(Vec::as_slice).unwrap_or_default();
            }
            let repaired = columns.iter().find_map(|column| column.repair(str::from_utf8(&line).ok()?));
            output.write_all(repaired.as_ref().map_or(line.as_slice(), String::as_bytes))?;
            line.clear();
        }

        let mut file = output.into_inner()?;
        file.rewind()?;
        Ok(file)
    }
}

impl ColumnLiterals {
    /// None for the line of another column.
    fn repair(&self, line: &str) -> Option<String> {
        let definition = line.strip_prefix(&self.line_start)?;
        let mut column_type_end = find_unquoted(definition, &[')'])?;
        let mut definition = definition.to_owned();

        if let Some(members) = &self.members {
            let start = definition.find('(')? + 1;
            definition.replace_range(start..column_type_end, members);
            column_type_end = start + members.len();
        }
        if let Some(default) = &self.default
            && let Some(offset) = definition[column_type_end..].find(BROKEN_DEFAULT)
        {
            let start = column_type_end + offset + BROKEN_DEFAULT.len() - 1;
            let length = find_unquoted(&definition[start..], &[' ', ',', '\n'])?;
            definition.replace_range(start..start + length, default);
        }

        Some(format!("{}{definition}", self.line_start))
    }
}

/// A list of literals for rows with a value and its bytes. None if no value has a character of four bytes.
fn to_hexadecimal(rows: &[Vec<String>]) -> Option<String> {
    let has_long_character = rows.iter().flatten().any(|text| text.chars().any(|character| character.len_utf8() == 4));
    let literals: Vec<String> = rows.iter().filter_map(|row| row.last()).map(|bytes| format!("x'{bytes}'")).collect();
    has_long_character.then(|| literals.join(","))
}

/// The position of the first of these characters that is not in a string.
fn find_unquoted(text: &str, wanted: &[char]) -> Option<usize> {
    let mut is_quoted = false;
    text.find(|character: char| {
        is_quoted ^= character == '\'';
        !is_quoted && wanted.contains(&character)
    })
}
