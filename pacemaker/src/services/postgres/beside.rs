//! An offered PostgreSQL: a restore loads a new database, then renames it and the live database in one transaction.
//!
//! The live database may be missing or broken. If it works, it only contributes what an administrator has added to it,
//! and the settings that backups of earlier releases lack.

use std::io;
use std::pin::pin;
use std::time::Duration;

use common::manifest::service::{POSTGRES_BACKUP_START, POSTGRES_SETTINGS};
use tokio_postgres::{Client, Error};

use super::{
    ServiceRequest, connect, create_database, ensure_database, extensions, io_error, join_role, role_settings, wal,
};
use crate::services::ServiceError;
use crate::services::account::Account;
use crate::services::beside::{SideDatabase, Swap};
use crate::services::read_only::login_of;

/// The time between two attempts to end the sessions of a database. The server waits 5 s for the last session.
const SESSIONS_INTERVAL: Duration = Duration::from_millis(100);

/// A harmless setting of the administrator, which marks a loaded database whose backup has brought its settings.
const MARKER_SETTING: &str = "application_name";
/// The marker's value if the database also has all settings of its role. Earlier releases wrote another value.
const HAS_ROLE_SETTINGS: &str = "paasmaker with role settings";

/// A query for whether the administrator has a setting in the database `$1` that matches the pattern `$2`.
const IS_MARKED_QUERY: &str = "SELECT FROM pg_db_role_setting JOIN pg_database ON pg_database.oid = setdatabase, \
    unnest(setconfig) AS setting WHERE datname = $1::text AND pg_get_userbyid(setrole) = current_user AND setting LIKE $2";

/// A query for the statements that give a loaded database the limit, privileges and settings that it inherits from the
/// live database. The query continues a `WITH` that defines `settings`. The read-only account `$4` inherits nothing,
/// because it could still write there.
const INHERITANCE_QUERY: &str = ", live AS (SELECT *, $3::bool AS gives_all FROM pg_database WHERE datname = $1)
SELECT format('ALTER DATABASE %I CONNECTION LIMIT %s', $2::text, datconnlimit) FROM live WHERE gives_all AND datconnlimit > 0
UNION ALL SELECT format('GRANT %s ON DATABASE %I TO %s%s', privilege_type, $2::text,
    CASE grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(grantee)) END,
    CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END)
    FROM live, aclexplode(datacl) WHERE grantee <> datdba AND (gives_all OR grantee <> 0)
        AND pg_get_userbyid(grantee) <> $4::text
UNION ALL SELECT format('ALTER %s DATABASE %I %s',
    CASE WHEN setrole <> 0 THEN format('ROLE %I IN', pg_get_userbyid(setrole)) END, $2::text, clause)
    FROM live JOIN settings ON setdatabase = live.oid
    WHERE gives_all OR setrole NOT IN (0, datdba) OR name NOT IN (SELECT name FROM pg_settings WHERE context = 'user')";

/// Creates an empty database for a dump that begins with `head`; none if data with this number is already live.
pub(super) async fn prepare(request: &ServiceRequest, number: u64, head: &str) -> io::Result<Option<String>> {
    let account = Account::for_request(request)?;
    let client = connect(request).await?;
    let databases = list_databases(&client).await?;
    if databases.contains(&account.side_name(SideDatabase::Kept(number))) {
        return Ok(None);
    }

    for leftover in account.leftovers(databases, number) {
        drop_database(&client, &leftover).await?;
    }

    let loaded = account.side_name(SideDatabase::Loaded(number));
    // Until its extensions exist, the application must not add functions that their scripts might call.
    let create = async {
        join_role(&client, &account.name).await?;
        create_database(&client, &loaded, "ALLOW_CONNECTIONS false").await?;
        client.batch_execute(&format!("ALTER DATABASE \"{loaded}\" ALLOW_CONNECTIONS true")).await
    };
    create.await.map_err(|error| io_error(&error))?;
    extensions::prepare_restore(request, &loaded, head).await?;

    let mut statements = vec![format!("ALTER DATABASE \"{loaded}\" OWNER TO \"{}\"", account.name)];
    if head.starts_with(POSTGRES_BACKUP_START) {
        let bind = role_settings::before_load(&client, &account.name, &loaded, head);
        statements.extend(bind.await.map_err(|error| io_error(&error))?);
        statements.push(mark(&loaded));
    }
    client.batch_execute(&statements.join("; ")).await.map_err(|error| io_error(&error))?;
    Ok(Some(loaded))
}

/// Renames both databases, and returns the size of the replaced one.
pub(super) async fn swap(request: &ServiceRequest, swap: Swap) -> Result<Option<u64>, ServiceError> {
    let account = Account::for_request(request)?;
    let client = connect(request).await?;
    let from = account.side_name(swap.from);
    let replaced = account.side_name(SideDatabase::Kept(swap.keep));
    let databases = list_databases(&client).await?;

    if databases.contains(&from) {
        if !databases.contains(&account.name) {
            // The name of the replaced database is the record that the swap has happened.
            ensure_database(&client, &account.name).await.map_err(|error| io_error(&error))?;
        }
        if matches!(swap.from, SideDatabase::Loaded(_)) {
            inherit(&client, &account, &from).await?;
        }
        rename(&client, request, [&account.name, &from, &replaced]).await?;
    } else if !databases.contains(&replaced) {
        let reason = format!("the database `{from}` is missing on the server");
        return Err(io::Error::new(io::ErrorKind::NotFound, reason).into());
    }

    Ok(super::size(&client, &replaced).await?)
}

async fn inherit(client: &Client, account: &Account, loaded: &str) -> io::Result<()> {
    let copy = async {
        let is_marked = client.query_opt(IS_MARKED_QUERY, &[&loaded, &format!("{MARKER_SETTING}=%")]).await?.is_some();
        for statement in inheritance(client, [&account.name, loaded, &login_of(account)], !is_marked).await? {
            client.batch_execute(&statement).await?;
        }
        Ok(())
    };
    copy.await.map_err(|error| io_error(&error))
}

/// The statements that give a database of the same name in another server what an administrator has added to this one.
pub(super) async fn administrators_additions(client: &Client, live: &str, reader: &str) -> Result<Vec<String>, Error> {
    inheritance(client, [live, live, reader], false).await
}

async fn inheritance(client: &Client, [live, new, reader]: [&str; 3], gives_all: bool) -> Result<Vec<String>, Error> {
    let query = format!("WITH settings AS ({POSTGRES_SETTINGS}){INHERITANCE_QUERY}");
    let rows = client.query(&query, &[&live, &new, &gives_all, &reader]).await?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}

/// True if a database next to the live one has all settings of its role.
pub(super) async fn has_role_settings(client: &Client, database: &str) -> Result<bool, Error> {
    let marker = format!("{MARKER_SETTING}={HAS_ROLE_SETTINGS}");
    Ok(client.query_opt(IS_MARKED_QUERY, &[&database, &marker]).await?.is_some())
}

fn mark(database: &str) -> String {
    format!("ALTER ROLE CURRENT_USER IN DATABASE \"{database}\" SET {MARKER_SETTING} = '{HAS_ROLE_SETTINGS}'")
}

/// The statements that exchange the settings of the role, each with its semicolon. Data from earlier releases does not
/// say which settings the role had, so they stay.
async fn exchange_role_settings(client: &Client, live: &str, from: &str) -> Result<String, Error> {
    if !has_role_settings(client, from).await? {
        return Ok(String::new());
    }

    let mut statements = role_settings::before_swap(client, live, from).await?;
    statements.push(mark(live));
    Ok(statements.join("; ") + ";")
}

/// The first `RENAME` locks the live database. From then on, new sessions wait for the end of the transaction. The
/// `RENAME` waits for the existing sessions, which a second connection ends in the meantime. If this process dies, the
/// server rolls back.
async fn rename(client: &Client, request: &ServiceRequest, names: [&str; 3]) -> Result<(), ServiceError> {
    let [live, from, replaced] = names;
    let second_client = connect(request).await?;
    let marker = if request.is_managed { wal::marker(live) } else { String::new() };
    let settings = exchange_role_settings(client, live, from).await.map_err(|error| io_error(&error))?;
    let statements = format!(
        "BEGIN; {settings} ALTER DATABASE \"{live}\" RENAME TO \"{replaced}\"; \
         ALTER DATABASE \"{from}\" RENAME TO \"{live}\"; \
         ALTER ROLE CURRENT_USER IN DATABASE \"{live}\" RESET {MARKER_SETTING}; SELECT {marker}; COMMIT"
    );
    let mut renaming = pin!(client.batch_execute(&statements));

    let end_sessions = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = ANY($1)";
    let names = vec![live, from];
    let mut attempts = tokio::time::interval(SESSIONS_INTERVAL);
    loop {
        tokio::select! {
            result = &mut renaming => return result.map_err(|error| {
                let is_refused = error.as_db_error().is_some_and(|error| error.severity() == "ERROR");
                let error = io_error(&error);
                if is_refused { ServiceError::from(error) } else { ServiceError::Interrupted(error.to_string()) }
            }),
            _ = attempts.tick() => {
                // If a session cannot be ended, the error of the `RENAME` names it.
                if let Err(error) = second_client.execute(end_sessions, &[&names]).await {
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
    for database in account.side_names(list_databases(client).await?) {
        drop_database(client, &database).await?;
    }
    Ok(())
}

async fn drop_database(client: &Client, name: &str) -> io::Result<()> {
    // `FORCE`, because there may still be sessions.
    let drop = format!("DROP DATABASE IF EXISTS \"{name}\" WITH (FORCE)");
    client.batch_execute(&drop).await.map_err(|error| io_error(&error))
}

async fn list_databases(client: &Client) -> io::Result<Vec<String>> {
    let rows = client.query("SELECT datname::text FROM pg_database", &[]).await.map_err(|error| io_error(&error))?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}
