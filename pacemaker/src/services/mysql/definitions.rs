//! Definitions that cannot move to another database together with tables: triggers, views, procedures, functions,
//! events, foreign keys between databases, and the defaults of columns that use a sequence.
//!
//! A swap writes the statements that create them into a table, drops them, moves the tables, and creates them again.
//! They keep their definers, so no account gets new rights.

use std::collections::BTreeMap;
use std::io;

use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, Error, Row, params};

use super::io_error;

const STASH_SCHEMA: &str = "(kind varchar(20), name varchar(64), parent varchar(64), \
    statement longtext, mode text, collation varchar(64), time_zone varchar(64), PRIMARY KEY (kind, name, parent)) \
    ENGINE InnoDB CHARACTER SET utf8mb4 COLLATE utf8mb4_bin";

const DEFINITIONS_QUERY: &str = "\
    SELECT routine_type, routine_name, '', 0 FROM information_schema.routines WHERE routine_schema = :database \
    UNION ALL SELECT 'VIEW', table_name, table_name, 0 FROM information_schema.views WHERE table_schema = :database \
    UNION ALL SELECT 'TRIGGER', trigger_name, event_object_table, action_order FROM information_schema.triggers \
    WHERE trigger_schema = :database \
    UNION ALL SELECT 'EVENT', event_name, '', 0 FROM information_schema.events WHERE event_schema = :database \
    ORDER BY 1, 2";

/// The kind for the character set and collation of a database. It sorts before the routines, which depend on them.
const DEFAULTS_KIND: &str = "DEFAULTS";
const FOREIGN_KEY: &str = "FOREIGN KEY";
const FOREIGN_KEYS: &str = "\
    SELECT DISTINCT constraint_name, table_name, referenced_table_schema FROM information_schema.key_column_usage \
    WHERE table_schema = ? AND referenced_table_schema IN (?, ?)";

const COLUMN_DEFAULTS_KIND: &str = "COLUMN DEFAULTS";
/// A query for the defaults that contain some text, and are not strings.
const COLUMN_DEFAULTS: &str = "SELECT table_name, column_name, column_default FROM information_schema.columns \
    WHERE table_schema = ? AND LOCATE(?, column_default) > 0 AND LEFT(column_default, 1) <> ''''";

/// A table with definitions. It must be in a database that applications cannot write to, because its statements run
/// with an administrator's rights.
#[derive(Clone, Copy, Debug)]
pub(super) struct DefinitionsTable<'a> {
    pub(super) database: &'a str,
    pub(super) table: &'a str,
}

/// Something that a statement creates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Definition {
    /// `VIEW`, `TRIGGER` and so on, as in statements.
    pub(super) kind: String,
    pub(super) name: String,
    /// The table of a trigger or a foreign key, or a view's own name.
    pub(super) table: String,
    pub(super) statement: String,
    /// The settings of the session that created the definition.
    pub(super) mode: String,
    pub(super) collation: String,
    time_zone: String,
}

impl Definition {
    /// The definition that gives a database these [`defaults`].
    pub(super) fn of_defaults(defaults: &str) -> Self {
        Self { kind: DEFAULTS_KIND.to_owned(), statement: format!("ALTER DATABASE {defaults}"), ..Self::default() }
    }

    /// True for procedures and functions, and for packages of them.
    pub(super) fn is_routine(&self) -> bool {
        !["VIEW", "TRIGGER", "EVENT", FOREIGN_KEY].contains(&self.kind.as_str())
    }

    /// The statement that drops this definition.
    fn drop(&self) -> String {
        let Self { kind, name, table, .. } = self;
        match kind.as_str() {
            DEFAULTS_KIND | COLUMN_DEFAULTS_KIND => "DO 0".to_owned(),
            FOREIGN_KEY => {
                let table = quoted(table);
                let name = quoted(name);
                format!("ALTER TABLE {table} DROP FOREIGN KEY {name}")
            }
            _ => format!("DROP {kind} IF EXISTS {}", quoted(name)),
        }
    }
}

/// Makes a database the session's default, so that statements need not name it.
async fn use_database(connection: &mut Conn, database: &str) -> io::Result<()> {
    let session = format!("SET sql_mode = '', foreign_key_checks = 0; USE `{database}`");
    connection.query_drop(session).await.map_err(io_error)
}

/// The character set and collation of a database, as in a statement. A missing database counts as new.
pub(super) async fn defaults(connection: &mut Conn, database: &str) -> io::Result<String> {
    let query = "SELECT CONCAT(default_character_set_name, ' COLLATE ', default_collation_name) \
                 FROM information_schema.schemata WHERE schema_name = ?";
    let names: Option<String> = connection.exec_first(query, (database,)).await.map_err(io_error)?;
    Ok(format!("CHARACTER SET {}", names.as_deref().unwrap_or("utf8mb4")))
}

/// Reads the definitions of a database from the server.
pub(super) async fn read(connection: &mut Conn, database: &str) -> io::Result<Vec<Definition>> {
    use_database(connection, database).await?;
    let rows: Vec<(String, String, String, u64)> =
        connection.exec(DEFINITIONS_QUERY, params! { "database" => database }).await.map_err(io_error)?;

    let mut definitions = Vec::new();
    for (kind, name, table, position) in rows {
        let show = format!("SHOW CREATE {kind} {}", quoted(&name));
        let row: Option<Row> = connection.query_first(show).await.map_err(io_error)?;
        let column = |index: usize| row.as_ref()?.get_opt::<String, _>(index)?.ok();
        let statement_column = match kind.as_str() {
            "VIEW" => 1,
            "EVENT" => 3,
            _ => 2,
        };
        let Some((mut statement, collation)) = column(statement_column).zip(column(statement_column + 2)) else {
            let reason = format!("the server does not show the definition of {kind} {}", quoted(&name));
            return Err(io::Error::other(reason));
        };

        if kind == "TRIGGER" {
            // Triggers run in the order of their creation, and are sorted by this comment.
            statement.insert_str(0, &format!("/* {position:06} */ "));
        }

        // The settings come before the statement: a view has none, and only an event has a time zone.
        let mode = if statement_column > 1 { column(1).unwrap_or_default() } else { String::new() };
        let time_zone = if statement_column > 2 { column(2).unwrap_or_default() } else { String::new() };
        definitions.push(Definition { kind, name, table, statement, mode, collation, time_zone });
    }

    Ok(definitions)
}

/// Writes definitions into a table, then drops them from `origin`. Rows that are already in the table stay: they come
/// from an interrupted attempt.
pub(super) async fn stash_and_drop(
    connection: &mut Conn,
    origin: &str,
    stash: DefinitionsTable<'_>,
    definitions: &[Definition],
) -> io::Result<()> {
    let DefinitionsTable { database, table } = stash;
    let create = format!("CREATE TABLE IF NOT EXISTS `{database}`.{table} {STASH_SCHEMA}");
    connection.query_drop(create).await.map_err(io_error)?;

    let insert = format!("INSERT IGNORE INTO `{database}`.{table} VALUES (?, ?, ?, ?, ?, ?, ?)");
    let rows = definitions.iter().map(|Definition { kind, name, table, statement, mode, collation, time_zone }| {
        (kind, name, table, statement, mode, collation, time_zone)
    });
    connection.exec_batch(insert, rows).await.map_err(io_error)?;

    use_database(connection, origin).await?;
    for definition in definitions {
        connection.query_drop(definition.drop()).await.map_err(io_error)?;
    }
    Ok(())
}

/// Reads definitions from a table.
pub(super) async fn read_stashed(connection: &mut Conn, stash: DefinitionsTable<'_>) -> io::Result<Vec<Definition>> {
    let DefinitionsTable { database, table } = stash;
    let select = format!("SELECT * FROM `{database}`.{table} ORDER BY kind, LEFT(statement, 12), name");
    let from_row = |(kind, name, table, statement, mode, collation, time_zone)| Definition {
        kind,
        name,
        table,
        statement,
        mode,
        collation,
        time_zone,
    };
    connection.query_map(select, from_row).await.map_err(io_error)
}

/// Creates the stashed definitions in a database, and removes them from the stash. A view may need another view, so
/// failed definitions are tried again as long as others succeed. Returns the server's refusals.
pub(super) async fn define(
    connection: &mut Conn,
    database: &str,
    stash: DefinitionsTable<'_>,
) -> io::Result<Vec<String>> {
    let DefinitionsTable { database: stash_database, table } = stash;
    let delete = format!("DELETE FROM `{stash_database}`.{table} WHERE kind = ? AND name = ? AND parent = ?");

    loop {
        use_database(connection, database).await?;
        let definitions = read_stashed(connection, stash).await?;
        let count = definitions.len();

        let mut refused = Vec::new();
        for definition in definitions {
            match define_one(connection, &definition).await {
                Ok(()) => {
                    let names = (&definition.kind, &definition.name, &definition.table);
                    connection.exec_drop(&delete, names).await.map_err(io_error)?;
                }
                Err(Error::Server(error)) => {
                    refused.push(format!("{} {}: {}", definition.kind, definition.name, error.message));
                }
                Err(error) => return Err(io_error(error)),
            }
        }

        if refused.len() == count {
            return Ok(refused);
        }
    }
}

async fn define_one(connection: &mut Conn, definition: &Definition) -> Result<(), Error> {
    let Definition { mode, collation, time_zone, .. } = definition;
    if definition.kind != FOREIGN_KEY {
        connection.query_drop(definition.drop()).await?;
    }

    let session = "SET sql_mode = ?, collation_connection = COALESCE(NULLIF(?, ''), @@collation_connection), \
                   time_zone = COALESCE(NULLIF(?, ''), 'SYSTEM')";
    connection.exec_drop(session, (mode, collation, time_zone)).await?;
    connection.query_drop(&definition.statement).await
}

/// The foreign keys of a database that refer to one of two others, changed to refer to tables of their own database.
pub(super) async fn foreign_keys(
    connection: &mut Conn,
    database: &str,
    others: [&str; 2],
) -> io::Result<Vec<Definition>> {
    use_database(connection, database).await?;
    let params = (database, others[0], others[1]);
    let rows: Vec<(String, String, String)> = connection.exec(FOREIGN_KEYS, params).await.map_err(io_error)?;

    let mut keys = Vec::new();
    for (name, table, referenced_database) in rows {
        let show = format!("SHOW CREATE TABLE {}", quoted(&table));
        let row: Option<(String, String)> = connection.query_first(show).await.map_err(io_error)?;
        let prefix = format!("CONSTRAINT {} FOREIGN KEY ", quoted(&name));
        let line = row
            .iter()
            .flat_map(|(_, statement)| statement.lines())
            .map(|line| line.trim().trim_end_matches(','))
            .find(|line| line.starts_with(&prefix))
            .ok_or_else(|| io::Error::other(format!("the server does not show foreign key {}", quoted(&name))))?;

        let unqualified = line.replacen(&format!(" REFERENCES `{referenced_database}`."), " REFERENCES ", 1);
        keys.push(Definition {
            kind: FOREIGN_KEY.to_owned(),
            statement: format!("ALTER TABLE {} ADD {unqualified}", quoted(&table)),
            name,
            table,
            ..Definition::default()
        });
    }

    Ok(keys)
}

/// The defaults of a database's columns that use a sequence of `origin`, changed to use the database's own sequence. A
/// moved table still names the database in which it was created.
pub(super) async fn column_defaults(
    connection: &mut Conn,
    database: &str,
    origin: &str,
) -> io::Result<Vec<Definition>> {
    use_database(connection, database).await?;
    // The end of `nextval`, `lastval` and `setval`.
    let call = format!("val(`{origin}`.");
    let rows: Vec<(String, String, String)> =
        connection.exec(COLUMN_DEFAULTS, (database, &call)).await.map_err(io_error)?;

    let mut changes: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (table, column, default) in rows {
        let change = format!("ALTER COLUMN {} SET DEFAULT ({})", quoted(&column), default.replace(&call, "val("));
        changes.entry(table).or_default().push(change);
    }

    let definitions = changes.into_iter().map(|(table, changes)| Definition {
        kind: COLUMN_DEFAULTS_KIND.to_owned(),
        statement: format!(
            "SET STATEMENT system_versioning_alter_history = KEEP FOR ALTER TABLE {} {}",
            quoted(&table),
            changes.join(", ")
        ),
        table,
        ..Definition::default()
    });
    Ok(definitions.collect())
}

pub(super) fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}
