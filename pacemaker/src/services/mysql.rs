//! `paasmaker.service.mysql`: a database and its user on a MySQL or MariaDB server.

mod activity;
mod beside;
mod definitions;
mod login;
mod read_only;
mod routines;
mod schema;
mod sessions;

use std::io;

use async_trait::async_trait;
use common::api::standby::{DatabaseActivity, SlowSession};
use common::manifest::service;
use common::manifest::service::settings::{AssignedSettings, Engine, SettingsProgress};
use common::schema::{Schema, SchemaDepth};
use futures_util::future::ready;
use futures_util::{StreamExt as _, stream};
use mysql_async::Conn;
use mysql_async::prelude::Queryable as _;

use self::login::{log_in, login_options};
use super::account::Account;
use super::beside::{SideDatabase, Swap};
use super::locks::LockStream;
use super::read_only::{ReadOnlyAccount, login_of};
use super::transfer::Export;
use super::{CheckResult, CreateResult, Provider, ServiceError, ServiceRequest};

/// The server's error code for a `KILL` of a session that has already ended.
const UNKNOWN_THREAD: u16 = 1094;

pub(super) struct Mysql;

#[async_trait]
impl Provider for Mysql {
    fn name(&self) -> &'static str {
        service::MYSQL
    }

    async fn create(&self, request: ServiceRequest) -> CreateResult {
        let account = Account::for_request(&request)?;
        let name = &account.name;
        let login = &account.login;
        let grant = format!("GRANT ALL PRIVILEGES ON `{}`.* TO '{login}'@'%'", pattern(name));
        let statements = admission(&account).into_iter().chain([creation(name), grant]);

        run(connect(&request).await?, statements).await?;
        Ok(account.credentials("mysql", "mysql"))
    }

    async fn admit(&self, request: ServiceRequest) -> io::Result<()> {
        let account = Account::for_request(&request)?;
        run(connect(&request).await?, admission(&account)).await
    }

    async fn admit_reader(&self, request: ServiceRequest, account: ReadOnlyAccount) -> io::Result<()> {
        read_only::admit(&request, &account).await
    }

    async fn has_database(&self, request: ServiceRequest) -> io::Result<bool> {
        let mut connection = connect(&request).await?;
        let databases = beside::databases(&mut connection).await?;
        connection.disconnect().await.map_err(io_error)?;

        if request.is_managed && !databases.iter().any(|name| name == "mysql") {
            return Err(io::Error::other("the server's files are gone"));
        }
        Ok(databases.contains(&Account::for_request(&request)?.name))
    }

    async fn has_unwatched_statement(&self, request: ServiceRequest) -> io::Result<bool> {
        let query = "SELECT 1 FROM information_schema.processlist WHERE command IN ('Query', 'Execute') AND time >= 1";
        let mut connection = connect(&request).await?;
        let row: Option<u8> = connection.query_first(query).await.map_err(io_error)?;
        connection.disconnect().await.map_err(io_error)?;
        Ok(row.is_some())
    }

    async fn configure(&self, request: ServiceRequest, assigned: AssignedSettings) -> io::Result<SettingsProgress> {
        let mut connection = connect(&request).await?;
        // Otherwise, the server replaces a value that is too large with its maximum.
        connection.query_drop("SET sql_mode = 'STRICT_ALL_TABLES'").await.map_err(io_error)?;

        let mut progress = SettingsProgress::Applied;
        // All names come from our list, and all values are numbers.
        for (name, value) in Engine::MariaDb.with_defaults(&assigned.values) {
            match connection.query_drop(format!("SET GLOBAL {name} = {value}")).await {
                Ok(()) => {}
                Err(mysql_async::Error::Server(error)) => {
                    progress = SettingsProgress::Refused(error.message);
                    break;
                }
                Err(error) => return Err(io_error(error)),
            }
        }

        connection.disconnect().await.map_err(io_error)?;
        Ok(progress)
    }

    async fn remove(&self, request: ServiceRequest) -> io::Result<()> {
        let account = Account::for_request(&request)?;
        let mut connection = connect(&request).await?;
        beside::discard_all(&mut connection, &account).await?;

        let drop_database = format!("DROP DATABASE IF EXISTS `{}`", account.name);
        let drop_users = account.logins().map(|login| format!("DROP USER IF EXISTS '{login}'@'%'"));
        let drop_reader = format!("DROP USER IF EXISTS '{}'@'%'", login_of(&account));
        run(connection, [drop_database, drop_reader].into_iter().chain(drop_users)).await
    }

    async fn retire(&self, request: ServiceRequest) -> io::Result<()> {
        let account = Account::for_request(&request)?;
        let mut connection = connect(&request).await?;

        for login in account.stale_logins() {
            let query = "SELECT 1 FROM mysql.user WHERE user = ?";
            let user: Option<u8> = connection.exec_first(query, (&login,)).await.map_err(io_error)?;
            if user.is_none() {
                continue;
            }

            // The user is locked instead of deleted, because the views and triggers that it has created run in its
            // name.
            let lock = format!("ALTER USER '{login}'@'%' ACCOUNT LOCK");
            connection.query_drop(lock).await.map_err(io_error)?;
            end_sessions(&mut connection, &login, "%").await?;
        }

        connection.disconnect().await.map_err(io_error)
    }

    async fn size(&self, request: ServiceRequest) -> io::Result<Option<u64>> {
        let Account { name, .. } = Account::for_request(&request)?;
        let mut connection = connect(&request).await?;
        let size = size(&mut connection, &name).await?;
        connection.disconnect().await.map_err(io_error)?;
        Ok(size)
    }

    /// MySQL counts no connections by database, so this is true if there is no session and no table.
    async fn is_unused(&self, request: ServiceRequest) -> io::Result<bool> {
        let query = "SELECT NOT EXISTS (SELECT 1 FROM information_schema.tables WHERE table_schema = ?) \
            AND NOT EXISTS (SELECT 1 FROM information_schema.processlist WHERE db = ?)";
        let Account { name, .. } = Account::for_request(&request)?;

        let mut connection = connect(&request).await?;
        let is_unused = connection.exec_first(query, (&name, &name)).await.map_err(io_error)?;
        connection.disconnect().await.map_err(io_error)?;
        Ok(is_unused == Some(true))
    }

    async fn activity(&self, request: ServiceRequest) -> io::Result<DatabaseActivity> {
        activity::read(&request).await
    }

    async fn lock_waits(&self, request: ServiceRequest) -> io::Result<Vec<SlowSession>> {
        activity::lock_waits(&request).await
    }

    async fn locks(&self, request: ServiceRequest) -> io::Result<LockStream> {
        activity::sample_locks(&request).await
    }

    async fn schema(&self, request: ServiceRequest, depth: SchemaDepth) -> io::Result<Schema> {
        let database = Account::for_request(&request)?.name;
        let mut connection = connect(&request).await?;
        let schema = schema::read(&mut connection, &database, depth).await.map_err(io_error)?;
        connection.disconnect().await.map_err(io_error)?;
        Ok(schema)
    }

    async fn end_session(&self, request: ServiceRequest, process: i32) -> io::Result<bool> {
        sessions::end(&request, process).await
    }

    async fn prepare(&self, request: ServiceRequest, number: u64, _: &str) -> io::Result<Option<String>> {
        beside::prepare(&request, number).await
    }

    async fn swap(&self, request: ServiceRequest, swap: Swap) -> Result<Option<u64>, ServiceError> {
        beside::swap(&request, swap).await
    }

    async fn discard(&self, request: ServiceRequest, data: SideDatabase) -> io::Result<()> {
        beside::discard(&request, data).await
    }

    async fn export(&self, request: ServiceRequest) -> io::Result<Export> {
        let Account { name, .. } = Account::for_request(&request)?;
        let mut connection = connect(&request).await?;
        let dump = routines::read(&mut connection, &name).await?;
        connection.disconnect().await.map_err(io_error)?;
        Ok(Export { content: stream::once(ready(Ok(dump.into()))).boxed(), warning: None })
    }

    async fn has_tls(&self, request: ServiceRequest) -> io::Result<bool> {
        connect(&request).await?.disconnect().await.map_err(io_error)?;
        Ok(true)
    }

    async fn check(&self, request: ServiceRequest) -> CheckResult {
        let mut connection = connect(&request).await?;
        let version: Option<String> = connection.query_first("SELECT VERSION()").await.map_err(io_error)?;
        let grants: Vec<String> = connection.query("SHOW GRANTS").await.map_err(io_error)?;
        connection.disconnect().await.map_err(io_error)?;

        let is_sufficient = |grant: &String| {
            let is_global = grant.contains("ON *.*");
            let can_create_users = grant.contains("ALL PRIVILEGES") || grant.contains("CREATE USER");
            is_global && can_create_users && grant.contains("GRANT OPTION")
        };
        if !grants.iter().any(is_sufficient) {
            let reason = "the account may not create databases and users for others: \
                 GRANT ALL PRIVILEGES ON *.* TO … WITH GRANT OPTION";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
        }

        Ok(version.unwrap_or_default())
    }
}

async fn connect(request: &ServiceRequest) -> io::Result<Conn> {
    let offer = request.offer()?;
    // The platform's own work is exempt from the time limit that users have given their server.
    let statements = if request.is_managed { vec!["SET max_statement_time = 0"] } else { Vec::new() };
    let options = login_options(offer, &offer.username, &request.administrators_password()?).init(statements);

    let unreachable = |error| ServiceError::Unreachable(io_error(error).to_string()).into();
    log_in(request, options).await?.map_err(unreachable)
}

/// The statement that creates a database, unless it exists.
fn creation(name: &str) -> String {
    format!("CREATE DATABASE IF NOT EXISTS `{name}` CHARACTER SET utf8mb4")
}

/// The statements that create or repair an application's login.
fn admission(account: &Account) -> [String; 2] {
    let user = format!("'{}'@'%' IDENTIFIED BY '{}'", account.login, account.password.reveal());
    // 0 means that there is no limit.
    let limit = account.connections.unwrap_or_default();
    [
        format!("CREATE USER IF NOT EXISTS {user}"),
        format!("ALTER USER {user} WITH MAX_USER_CONNECTIONS {limit} ACCOUNT UNLOCK"),
    ]
}

/// Names and passwords only contain letters, digits and harmless signs, so they can be part of a statement.
async fn run(mut connection: Conn, statements: impl IntoIterator<Item = String>) -> io::Result<()> {
    for statement in statements {
        connection.query_drop(statement).await.map_err(io_error)?;
    }
    connection.disconnect().await.map_err(io_error)
}

async fn size(connection: &mut Conn, database: &str) -> io::Result<Option<u64>> {
    let query = "SELECT CAST(COALESCE(SUM(data_length + index_length), 0) AS UNSIGNED) \
                 FROM information_schema.tables WHERE table_schema = ?";
    connection.exec_first(query, (database,)).await.map_err(io_error)
}

/// Escapes the name of a database for a grant, in which `_` matches any character.
fn pattern(database: &str) -> String {
    database.replace('_', "\\_")
}

/// Gives all of an application's accounts full rights to a database, even those that can no longer log in, because
/// views and triggers run in their names.
async fn grant(connection: &mut Conn, account: &Account, database: &str) -> io::Result<()> {
    let query = "SELECT user FROM mysql.user WHERE host = '%' AND user IN (?, ?, ?)";
    let [first, second, third] = account.logins();
    let existing_logins: Vec<String> = connection.exec(query, (first, second, third)).await.map_err(io_error)?;

    for login in existing_logins {
        let pattern = pattern(database);
        let grant = format!("GRANT ALL PRIVILEGES ON `{pattern}`.* TO '{login}'@'%'");
        connection.query_drop(grant).await.map_err(io_error)?;
    }
    Ok(())
}

/// Revokes the rights that [`grant`] gave, and ends the sessions that use the database, which would keep these rights.
async fn revoke(connection: &mut Conn, account: &Account, database: &str) -> io::Result<()> {
    let pattern = pattern(database);
    let query = "SELECT user FROM mysql.db WHERE host = '%' AND db = ?";
    let granted_logins: Vec<String> = connection.exec(query, (&pattern,)).await.map_err(io_error)?;

    for login in account.logins() {
        if granted_logins.contains(&login) {
            let revoke = format!("REVOKE ALL PRIVILEGES ON `{pattern}`.* FROM '{login}'@'%'");
            connection.query_drop(revoke).await.map_err(io_error)?;
        }
        end_sessions(connection, &login, &pattern).await?;
    }
    Ok(())
}

/// Ends an account's sessions in the databases that match a pattern.
async fn end_sessions(connection: &mut Conn, login: &str, pattern: &str) -> io::Result<()> {
    let query = "SELECT id FROM information_schema.processlist WHERE user = ? AND COALESCE(db, '') LIKE ?";
    let sessions: Vec<u64> = connection.exec(query, (login, pattern)).await.map_err(io_error)?;

    for id in sessions {
        match connection.query_drop(format!("KILL {id}")).await {
            Ok(()) => {}
            Err(mysql_async::Error::Server(error)) if error.code == UNKNOWN_THREAD => {}
            // The account of an offered server may lack the right to end sessions. That must not block the change.
            Err(mysql_async::Error::Server(error)) => {
                tracing::warn!(login, session = id, %error, "could not end a MySQL session: it keeps its old rights");
            }
            Err(error) => return Err(io_error(error)),
        }
    }
    Ok(())
}

#[expect(clippy::needless_pass_by_value, reason = "as `map_err` gives it")]
fn io_error(error: mysql_async::Error) -> io::Error {
    let message = match &error {
        mysql_async::Error::Server(error) => error.message.clone(),
        error => host::error_chain(error),
    };
    io::Error::other(message)
}
