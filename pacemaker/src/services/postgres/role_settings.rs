//! PostgreSQL: the settings of an application's role (`ALTER ROLE … SET`) come and go with its data.
//!
//! They apply to all databases of the server, so a restore must not change them before its swap. Instead, each database
//! next to the live one has them as settings of the role *in that database*. The swap then resets whatever the new
//! database does not have, and leaves it with the replaced one, so that swapping back restores it.

use common::manifest::service::POSTGRES_SETTINGS;
use postgres_protocol::escape::escape_literal;
use tokio_postgres::{Client, Error};

/// Defines `own`, the settings that the role `$1` can change itself, and `bound`, its settings in single databases.
/// This continues a `WITH` that defines `settings`.
const DEFINITIONS: &str = ", of_role AS (
    SELECT * FROM settings WHERE pg_get_userbyid(setrole) = $1::text
), own AS (
    SELECT * FROM of_role WHERE setdatabase = 0 AND name <> 'client_connection_check_interval'
        AND name IN (SELECT name FROM pg_settings WHERE context = 'user')
), bound AS (
    SELECT datname::text, of_role.* FROM of_role JOIN pg_database ON pg_database.oid = setdatabase
) ";

/// A backup gives a database only those settings of its role that the role lacks. This is the condition of such a
/// setting, as it is quoted in the backup's preamble.
const QUOTED_CONDITION: &str =
    r"replace(replace(format('%L = ANY (rolconfig)', name || '=' || value), '\', '\\'), '''', '''''')";

/// Binds the role's settings to the live database, which has the role's name. Where the new database `$2` has the same
/// value, the setting stays with the role; otherwise it is reset.
const SWAP_QUERY: &str = "SELECT format('ALTER ROLE %1$I IN DATABASE %1$I %2$s', $1::text, clause) FROM own
    WHERE name NOT IN (SELECT name FROM bound WHERE datname = $1::text)
UNION ALL SELECT format('ALTER ROLE %I %s RESET %I', $1::text,
    CASE WHEN (name, value) IN (SELECT name, value FROM bound WHERE datname = $2::text)
        THEN format('IN DATABASE %I', $2::text) END, name) FROM own";

/// The end of a backup's preamble.
const PREAMBLE_END: &str = "\n--\n-- PostgreSQL database dump";

/// The statements that prepare a new database for a backup that begins with `head`.
pub(super) async fn before_load(client: &Client, role: &str, loaded: &str, head: &str) -> Result<Vec<String>, Error> {
    // The settings that the role has already are bound to the database.
    let query = format!(
        "WITH settings AS ({POSTGRES_SETTINGS}){DEFINITIONS} \
         SELECT format('ALTER ROLE %I IN DATABASE %I %s', $1::text, $2::text, clause) FROM own \
         WHERE strpos($3::text, {QUOTED_CONDITION}) > 0"
    );
    let rows = client.query(&query, &[&role, &loaded, &preamble_of(head)]).await?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}

/// A query for the statements that give a role its settings back, after a backup that begins with `head` has bound
/// them to the database in a server of its own.
pub(super) fn unbind_query(role: &str, head: &str) -> String {
    let role = escape_literal(role);
    let preamble = escape_literal(&preamble_of(head));
    format!(
        "WITH settings AS ({POSTGRES_SETTINGS}) \
         SELECT format('ALTER ROLE %1$I %2$s; ALTER ROLE %1$I IN DATABASE %1$I RESET %3$I', {role}, clause, name) \
         FROM settings WHERE pg_get_userbyid(setrole) = {role} AND setdatabase <> 0 \
         AND strpos({preamble}, {QUOTED_CONDITION}) > 0"
    )
}

/// The statements that reset the settings which a dump of another database has only got from the live role.
pub(super) async fn after_conversion(client: &Client, role: &str, database: &str) -> Result<Vec<String>, Error> {
    let query = format!(
        "WITH settings AS ({POSTGRES_SETTINGS}){DEFINITIONS} SELECT format('ALTER ROLE %I RESET %I', $1::text, name) \
         FROM own WHERE (name, value) NOT IN (SELECT name, value FROM bound WHERE datname = $2::text)"
    );
    let rows = client.query(&query, &[&role, &database]).await?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}

fn preamble_of(head: &str) -> String {
    // Users can upload any file as a backup, but text has no zero bytes.
    head.split(PREAMBLE_END).next().unwrap_or_default().replace('\0', "")
}

/// The statements that precede the renaming of the live database, and of a database that has all its settings.
pub(super) async fn before_swap(client: &Client, role: &str, from: &str) -> Result<Vec<String>, Error> {
    let query = format!("WITH settings AS ({POSTGRES_SETTINGS}){DEFINITIONS}{SWAP_QUERY}");
    let rows = client.query(&query, &[&role, &from]).await?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}
