//! The tables of a MySQL database and their columns, as far as reading their rows depends on them.

use std::collections::BTreeMap;

use super::session::Session;
use crate::dump::tables::mysql::is_wanted;
use crate::dump::tables::unquoted;
use crate::error::ToolError;
use crate::failed;

const TABLES_QUERY: &str = "SELECT table_name, table_type, UPPER(engine), \
    engine IN (SELECT engine FROM information_schema.engines WHERE transactions = 'YES' AND savepoints = 'YES'), \
    create_time FROM information_schema.tables \
    WHERE table_schema = DATABASE() AND table_type NOT IN ('VIEW', 'SEQUENCE')";
const COLUMNS_QUERY: &str = "SELECT table_name, column_name, LOWER(data_type), COALESCE(character_set_name, ''), \
    COALESCE(generation_expression, '') FROM information_schema.columns \
    WHERE table_schema = DATABASE() ORDER BY ordinal_position";
/// Has a row if the server can load the history of versioned tables, as MariaDB can since 10.11.
const HISTORY_QUERY: &str = "SHOW VARIABLES LIKE 'system_versioning_insert_history'";

/// The engines whose tables show rows that are stored elsewhere.
const PROXY_ENGINES: [&str; 7] = ["CONNECT", "FEDERATED", "MRG_ISAM", "MRG_MYISAM", "OQGRAPH", "SPIDER", "VP"];
/// The text that a server shows instead of an expression for the two times of a versioned row.
const PERIOD_EXPRESSIONS: [&str; 2] = ["ROW START", "ROW END"];
/// The names of these columns if the table does not declare them.
const IMPLICIT_PERIOD: [&str; 2] = ["row_start", "row_end"];
const NUMBER_TYPES: [&str; 7] = ["bigint", "decimal", "double", "int", "mediumint", "smallint", "tinyint"];
/// The types without a character set whose values are text. All others are bytes, such as blobs, shapes and vectors.
const TEXT_TYPES: [&str; 9] = ["date", "datetime", "inet4", "inet6", "json", "time", "timestamp", "uuid", "year"];
/// The character sets whose text is the same after a conversion to UTF-8 and back.
const CONVERTIBLE_CHARACTER_SETS: [&str; 4] = ["latin1", "utf8", "utf8mb3", "utf8mb4"];

/// The encoding that keeps the values of a column exact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueFormat {
    Number,
    /// A server prints only six digits of a `FLOAT`, so it is read as a `DOUBLE`.
    Float,
    Bits,
    Text,
    /// Text that is read in its own character set.
    UnconvertedText,
    Bytes,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Column {
    /// With quotes.
    pub(super) name: String,
    pub(super) format: ValueFormat,
}

/// The treatment of the earlier versions of a table's rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum History {
    /// The table has none.
    Absent,
    Included,
    /// The server is too old, or the versions have the numbers of transactions instead of times.
    LeftOut,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Table {
    /// With quotes.
    pub(super) name: String,
    /// The columns that are not generated.
    pub(super) columns: Vec<Column>,
    pub(super) history: History,
    /// The declared columns with the times of a versioned row.
    period: Vec<String>,
    /// True if its engine can show the rows of an earlier moment.
    pub(super) has_snapshots: bool,
    engine: String,
    /// Changes when the table is altered or replaced.
    created: String,
}

/// The tables, by their names with quotes.
pub(super) struct Layout(BTreeMap<String, Table>);

impl Layout {
    pub(super) fn read(session: &mut Session) -> Result<Self, ToolError> {
        let can_load_history = !session.query(HISTORY_QUERY)?.is_empty();

        let mut tables = BTreeMap::new();
        for row in session.query(TABLES_QUERY)? {
            let [name, kind, engine, has_snapshots, created] = fields(row)?;
            let history = match kind.as_str() {
                "SYSTEM VERSIONED" if can_load_history => History::Included,
                "SYSTEM VERSIONED" => History::LeftOut,
                _ => History::Absent,
            };
            let table = Table {
                name: quoted(&name),
                columns: Vec::new(),
                history,
                period: Vec::new(),
                has_snapshots: has_snapshots == "1",
                engine,
                created,
            };
            tables.insert(table.name.clone(), table);
        }

        for row in session.query(COLUMNS_QUERY)? {
            let [table, name, data_type, character_set, expression] = fields(row)?;
            let Some(table) = tables.get_mut(&quoted(&table)) else { continue };

            if expression.is_empty() {
                table.columns.push(Column { name: quoted(&name), format: ValueFormat::of(&data_type, &character_set) });
            } else if PERIOD_EXPRESSIONS.contains(&expression.as_str()) {
                table.period.push(quoted(&name));
                if data_type != "timestamp" {
                    table.history = History::LeftOut;
                }
            }
        }

        tables.values_mut().for_each(Table::add_period);
        Ok(Self(tables))
    }

    /// Removes all other tables, and returns their names without quotes.
    pub(super) fn keep_only(&mut self, wanted: &[String]) -> Vec<String> {
        let others = self.0.keys().map(|name| unquoted(name)).filter(|name| !is_wanted(name, wanted)).collect();
        self.0.retain(|name, _| is_wanted(&unquoted(name), wanted));
        others
    }

    pub(super) fn table(&self, name: &str) -> Option<&Table> {
        self.0.get(name)
    }

    /// The names of the tables that satisfy a condition.
    pub(super) fn names(&self, condition: fn(&Table) -> bool) -> impl Iterator<Item = &str> {
        self.0.values().filter(move |table| condition(table)).map(|table| table.name.as_str())
    }

    /// The names of the tables that are missing or different in a later layout.
    pub(super) fn changed_in(&self, later: &Self) -> impl Iterator<Item = String> {
        self.0.values().filter(|table| later.table(&table.name) != Some(*table)).map(|table| table.name.clone())
    }
}

impl Table {
    pub(super) fn has_own_rows(&self) -> bool {
        !PROXY_ENGINES.contains(&self.engine.as_str())
    }

    /// Adds the times of versioned rows to the columns, if the history is included.
    fn add_period(&mut self) {
        if self.history != History::Included {
            return;
        }
        if self.period.is_empty() {
            self.period = IMPLICIT_PERIOD.map(str::to_owned).into();
        }
        self.columns.extend(self.period.iter().map(|name| Column { name: name.clone(), format: ValueFormat::Text }));
    }
}

impl ValueFormat {
    fn of(data_type: &str, character_set: &str) -> Self {
        match data_type {
            "float" => Self::Float,
            "bit" => Self::Bits,
            // The server compares these values with the names in the table's definition, which is in UTF-8.
            "enum" | "set" => Self::Text,
            _ if NUMBER_TYPES.contains(&data_type) => Self::Number,
            _ if TEXT_TYPES.contains(&data_type) || CONVERTIBLE_CHARACTER_SETS.contains(&character_set) => Self::Text,
            _ if character_set.is_empty() => Self::Bytes,
            _ => Self::UnconvertedText,
        }
    }
}

/// The values in a row of a query with five columns.
pub(super) fn fields(row: Vec<String>) -> Result<[String; 5], ToolError> {
    row.try_into().map_err(|_| failed("could not read the server's list of tables"))
}

pub(super) fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}
