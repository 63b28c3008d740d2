//! PostgreSQL: a restore loads a new database, and renames it and the live one in one transaction.

use std::io;
use std::pin::pin;
use std::time::Duration;

use tokio_postgres::Client;

use super::{ServiceRequest, connect, connect_to, create_database, io_error};
use crate::services::account::Account;
use crate::services::beside::{SideDatabase, Swap};

/// The time between two attempts to end the sessions of a database. The server waits 5 s for the last one.
const SESSIONS_INTERVAL: Duration = Duration::from_millis(100);

/// Statements that give a database the connection limit, privileges and settings of another one. Lists have to be taken
/// apart, because a quoted list would be a single name.
const COPY_SETTINGS: &str = r#"
WITH live AS (SELECT * FROM pg_database WHERE datname = $1),
settings AS (
    SELECT setrole, split_part(setting, '=', 1) AS name, substr(setting, strpos(setting, '=') + 1) AS value
    FROM pg_db_role_setting, unnest(setconfig) AS setting WHERE setdatabase = (SELECT oid FROM live))
SELECT format('ALTER DATABASE %I CONNECTION LIMIT %s', $2::text, datconnlimit) FROM live
UNION ALL SELECT format('GRANT %s ON DATABASE %I TO %s%s', privilege_type, $2::text,
    CASE grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(grantee)) END,
    CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END)
    FROM live, aclexplode(datacl) WHERE grantee <> datdba
UNION ALL SELECT format('ALTER %s SET %I TO %s',
    CASE setrole WHEN 0 THEN format('DATABASE %I', $2::text)
        ELSE format('ROLE %I IN DATABASE %I', pg_get_userbyid(setrole), $2::text) END,
    name,
    CASE WHEN name IN ('search_path', 'temp_tablespaces', 'local_preload_libraries', 'session_preload_libraries')
        THEN (SELECT string_agg(quote_literal(replace(coalesce(part[1], part[2]), '""', '"')), ', ')
            FROM regexp_matches(value, '"((?:[^"]|"")*)"|([^", ]+)', 'g') AS part)
        ELSE quote_literal(value) END)
    FROM settings"#;

/// Statements that only an administrator can run in a new database. Before PostgreSQL 15, `public` belongs to another
/// role, and some extensions of the live database were installed for the application.
const PREPARE: &str = "\
SELECT statement FROM (\
    SELECT 0::oid AS place, format('ALTER SCHEMA public OWNER TO %I', $1::text) AS statement \
    WHERE current_setting('server_version_num')::int < 150000 \
    UNION ALL SELECT pg_extension.oid, \
        format('CREATE SCHEMA IF NOT EXISTS %1$I; CREATE EXTENSION IF NOT EXISTS %2$I SCHEMA %1$I', nspname, extname) \
    FROM pg_extension JOIN pg_namespace ON pg_namespace.oid = extnamespace \
    WHERE pg_get_userbyid(extowner) <> $1::text AND extname <> 'plpgsql') AS statements ORDER BY place";

/// Creates an empty database; none if data with this number is already live.
pub(super) async fn prepare(request: &ServiceRequest, number: u64) -> io::Result<Option<String>> {
    let account = Account::for_request(request)?;
    let client = connect(request).await?;
    let databases = databases(&client).await?;
    if databases.contains(&account.side_name(SideDatabase::Kept(number))) {
        return Ok(None);
    }
    for leftover in account.leftovers(databases, number) {
        drop_database(&client, &leftover).await?;
    }
    let loaded = account.side_name(SideDatabase::Loaded(number));
    create_database(&client, &loaded, &account.name)
        .await
        .map_err(|error| io_error(&error))?;
    prepare_as_administrator(request, &account.name, &loaded).await?;
    Ok(Some(loaded))
}

/// Does in a new database what the application may not do. If that fails, whatever needs it cannot be loaded, and the
/// client reports that.
async fn prepare_as_administrator(
    request: &ServiceRequest,
    live: &str,
    loaded: &str,
) -> io::Result<()> {
    let client = connect_to(live, request).await?;
    let statements = client.query(PREPARE, &[&live]).await;
    let statements = statements.map_err(|error| io_error(&error))?;
    let client = connect_to(loaded, request).await?;
    for statement in statements {
        if let Err(error) = client.batch_execute(statement.get(0)).await {
            let error = io_error(&error);
            tracing::warn!(database = live, %error, "could not prepare a database for a restore");
        }
    }
    Ok(())
}

/// Renames both databases, and returns the size of the replaced one.
pub(super) async fn swap(request: &ServiceRequest, swap: Swap) -> io::Result<Option<u64>> {
    let account = Account::for_request(request)?;
    let client = connect(request).await?;
    let [from, replaced] =
        [swap.from, SideDatabase::Kept(swap.keep)].map(|one| account.side_name(one));
    let databases = databases(&client).await?;
    if databases.contains(&from) {
        if matches!(swap.from, SideDatabase::Loaded(_)) {
            copy_settings(&client, &account.name, &from).await?;
        }
        let other = connect(request).await?;
        rename(&client, &other, [&account.name, &from, &replaced]).await?;
    } else if !databases.contains(&replaced) {
        let reason = format!("the database `{from}` is missing on the server");
        return Err(io::Error::new(io::ErrorKind::NotFound, reason));
    }
    super::size(&client, &replaced).await
}

async fn copy_settings(client: &Client, live: &str, loaded: &str) -> io::Result<()> {
    let copy = async {
        for statement in client.query(COPY_SETTINGS, &[&live, &loaded]).await? {
            client.batch_execute(statement.get(0)).await?;
        }
        Ok(())
    };
    copy.await.map_err(|error| io_error(&error))
}

/// The first `RENAME` locks the live database. From then on, new sessions wait for the end of the transaction. It
/// waits for the present sessions, which the other connection ends in the meantime. If this process dies, the server
/// rolls back.
async fn rename(client: &Client, other: &Client, names: [&str; 3]) -> io::Result<()> {
    let [live, from, replaced] = names;
    let statements = format!(
        "BEGIN; ALTER DATABASE \"{live}\" RENAME TO \"{replaced}\"; \
         ALTER DATABASE \"{from}\" RENAME TO \"{live}\"; COMMIT"
    );
    let mut renaming = pin!(client.batch_execute(&statements));
    let end = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = ANY($1)";
    let names = vec![live, from];
    let mut attempts = tokio::time::interval(SESSIONS_INTERVAL);
    loop {
        tokio::select! {
            renamed = &mut renaming => return renamed.map_err(|error| {
                let refused = error.as_db_error().is_some_and(|error| error.severity() == "ERROR");
                let kind = if refused { io::ErrorKind::Other } else { io::ErrorKind::Interrupted };
                io::Error::new(kind, io_error(&error))
            }),
            _ = attempts.tick() => {
                // If a session cannot be ended, the error of the other statement names it.
                if let Err(error) = other.execute(end, &[&names]).await {
                    tracing::debug!(%error, "could not end the sessions of a database");
                }
            }
        }
    }
}

/// Deletes a database next to the live one.
pub(super) async fn discard(request: &ServiceRequest, data: SideDatabase) -> io::Result<()> {
    let account = Account::for_request(request)?;
    let client = connect(request).await?;
    drop_database(&client, &account.side_name(data)).await
}

/// Deletes all databases next to the live one.
pub(super) async fn discard_all(client: &Client, account: &Account) -> io::Result<()> {
    for database in account.side_names(databases(client).await?) {
        drop_database(client, &database).await?;
    }
    Ok(())
}

async fn drop_database(client: &Client, name: &str) -> io::Result<()> {
    // There may still be sessions.
    let drop = format!("DROP DATABASE IF EXISTS \"{name}\" WITH (FORCE)");
    let dropped = client.batch_execute(&drop).await;
    dropped.map_err(|error| io_error(&error))
}

async fn databases(client: &Client) -> io::Result<Vec<String>> {
    let rows = client
        .query("SELECT datname::text FROM pg_database", &[])
        .await;
    let rows = rows.map_err(|error| io_error(&error))?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}
