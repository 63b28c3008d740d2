//! `paasmaker.service.postgres`: a database and its owner on a PostgreSQL server.

mod activity;
mod beside;
pub(super) mod copies;
pub(super) mod extensions;
mod read_only;
mod role_settings;
mod schema;
mod sessions;
pub(super) mod statements;
mod tls;
pub(super) mod wal;

use std::io;

use async_trait::async_trait;
use common::api::standby::{DatabaseActivity, SlowSession};
use common::manifest::service;
use common::manifest::service::settings::{AssignedSettings, SettingsProgress};
use common::replication::{FAILURE_SETTING, NO_TIME_LIMITS, REVISION_SETTING};
use common::schema::{Schema, SchemaDepth};
use common::secret::Secret;
use postgres_protocol::password::scram_sha_256;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config};

use super::account::Account;
use super::beside::{SideDatabase, Swap};
use super::locks::LockStream;
use super::read_only::{ReadOnlyAccount, login_of};
use super::{CheckResult, CreateResult, Provider, ServiceError, ServiceRequest, await_greeting};

/// The database that every server has, for creating others.
const MAINTENANCE_DB: &str = "postgres";

pub(super) struct Postgres;

#[async_trait]
impl Provider for Postgres {
    fn name(&self) -> &'static str {
        service::POSTGRES
    }

    async fn create(&self, request: ServiceRequest) -> CreateResult {
        let account = Account::for_request(&request)?;
        let client = connect(&request).await?;
        admit(&client, &account).await.map_err(|error| io_error(&error))?;

        let is_new = ensure_database(&client, &account.name).await.map_err(|error| io_error(&error))?;
        if is_new && request.is_managed {
            let marker = format!("SELECT {}", wal::marker(&account.name));
            client.batch_execute(&marker).await.map_err(|error| io_error(&error))?;
        }

        extensions::create(&request, &account.name).await?;
        Ok(account.credentials("pgsql", "postgres"))
    }

    async fn admit(&self, request: ServiceRequest) -> io::Result<()> {
        let account = Account::for_request(&request)?;
        admit(&connect(&request).await?, &account).await.map_err(|error| io_error(&error))
    }

    async fn accepts_application(&self, request: ServiceRequest) -> bool {
        connect_as_application(&request).await.is_ok()
    }

    async fn admit_reader(&self, request: ServiceRequest, account: ReadOnlyAccount) -> io::Result<()> {
        read_only::admit(&request, &account).await
    }

    async fn has_database(&self, request: ServiceRequest) -> io::Result<bool> {
        let Account { name, .. } = Account::for_request(&request)?;
        has_database(&connect(&request).await?, &name).await
    }

    /// The supervisor applies the settings, because it may have to restart PostgreSQL. This only reads its result.
    async fn configure(&self, request: ServiceRequest, assigned: AssignedSettings) -> io::Result<SettingsProgress> {
        let client = connect(&request).await?;
        let query = "SELECT current_setting($1, true), coalesce(current_setting($2, true), '')";
        let row =
            client.query_one(query, &[&REVISION_SETTING, &FAILURE_SETTING]).await.map_err(|error| io_error(&error))?;
        let revision: Option<String> = row.get(0);
        let failure: String = row.get(1);

        Ok(match revision {
            None if assigned.values.is_empty() => SettingsProgress::Applied,
            None => SettingsProgress::Refused(
                "an earlier version of `pm` started it, so run `pm service restart` for it once".to_owned(),
            ),
            Some(revision) if revision != assigned.revision.to_string() => SettingsProgress::Pending,
            Some(_) if failure.is_empty() => SettingsProgress::Applied,
            Some(_) => SettingsProgress::Refused(failure),
        })
    }

    async fn remove(&self, request: ServiceRequest) -> io::Result<()> {
        let account = Account::for_request(&request)?;
        let client = connect(&request).await?;
        beside::discard_all(&client, &account).await?;

        // `FORCE`, because clients may still be connected.
        let drop_database = format!("DROP DATABASE IF EXISTS \"{}\" WITH (FORCE)", account.name);
        let roles = account.logins().into_iter().chain([login_of(&account)]);
        let drop_roles = roles.rev().map(|login| format!("DROP ROLE IF EXISTS \"{login}\""));
        for statement in [drop_database].into_iter().chain(drop_roles) {
            client.batch_execute(&statement).await.map_err(|error| io_error(&error))?;
        }
        Ok(())
    }

    async fn retire(&self, request: ServiceRequest) -> io::Result<()> {
        let account = Account::for_request(&request)?;
        let client = connect(&request).await?;

        let retire = async {
            for login in account.stale_logins() {
                if !has_role(&client, &login).await? {
                    continue;
                }
                client.batch_execute(&format!("ALTER ROLE \"{login}\" NOLOGIN")).await?;
                let end_sessions = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = $1";
                client.execute(end_sessions, &[&login]).await?;
            }
            Ok(())
        };
        retire.await.map_err(|error| io_error(&error))
    }

    async fn size(&self, request: ServiceRequest) -> io::Result<Option<u64>> {
        let Account { name, .. } = Account::for_request(&request)?;
        size(&connect(&request).await?, &name).await
    }

    async fn is_unused(&self, request: ServiceRequest) -> io::Result<bool> {
        activity::is_unused(&request).await
    }

    async fn activity(&self, request: ServiceRequest) -> io::Result<DatabaseActivity> {
        activity::read(&request).await
    }

    async fn lock_waits(&self, request: ServiceRequest) -> io::Result<Vec<SlowSession>> {
        sessions::lock_waits(&request).await
    }

    async fn locks(&self, request: ServiceRequest) -> io::Result<LockStream> {
        activity::sample_locks(&request).await
    }

    async fn schema(&self, request: ServiceRequest, depth: SchemaDepth) -> io::Result<Schema> {
        schema::read(&connect_as_application(&request).await?, depth).await.map_err(|error| io_error(&error))
    }

    async fn end_session(&self, request: ServiceRequest, process: i32) -> io::Result<bool> {
        sessions::end(&request, process).await
    }

    async fn prepare(&self, request: ServiceRequest, number: u64, head: &str) -> io::Result<Option<String>> {
        beside::prepare(&request, number, head).await
    }

    async fn swap(&self, request: ServiceRequest, swap: Swap) -> Result<Option<u64>, ServiceError> {
        beside::swap(&request, swap).await
    }

    async fn discard(&self, request: ServiceRequest, data: SideDatabase) -> io::Result<()> {
        beside::discard(&request, data).await
    }

    async fn has_tls(&self, request: ServiceRequest) -> io::Result<bool> {
        connect(&request).await.map(|_| true)
    }

    async fn check(&self, request: ServiceRequest) -> CheckResult {
        let client = connect(&request).await?;

        let query = "SELECT current_setting('server_version'), rolsuper OR (rolcreatedb AND rolcreaterole) \
             FROM pg_roles WHERE rolname = current_user";
        let row = client.query_one(query, &[]).await.map_err(|error| io_error(&error))?;

        let can_create: bool = row.get(1);
        if !can_create {
            let reason = "the account may not create databases and roles: ALTER ROLE … CREATEDB CREATEROLE";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
        }
        Ok(format!("PostgreSQL {}", row.get::<_, String>(0)))
    }
}

async fn connect(request: &ServiceRequest) -> io::Result<Client> {
    connect_to(MAINTENANCE_DB, request).await
}

async fn connect_to(database: &str, request: &ServiceRequest) -> io::Result<Client> {
    let login = Login {
        user: &request.offer()?.username,
        password: &request.administrators_password()?,
        database,
        // If an application has created functions with the names of built-in functions, they must not run with the
        // administrator's rights.
        options: "-c search_path=pg_catalog",
    };
    log_in(&login, request).await
}

/// Connects with the rights and the search path of the application.
async fn connect_as_application(request: &ServiceRequest) -> io::Result<Client> {
    let account = Account::for_request(request)?;
    log_in(&Login { user: &account.login, password: &account.password, database: &account.name, options: "" }, request)
        .await
}

/// An account, and the database and the settings of its session.
struct Login<'a> {
    user: &'a str,
    password: &'a Secret,
    database: &'a str,
    options: &'a str,
}

async fn log_in(login: &Login<'_>, request: &ServiceRequest) -> io::Result<Client> {
    let offer = request.offer()?;
    let time_limits = if request.is_managed { NO_TIME_LIMITS } else { "" };
    let mut config = Config::new();
    config
        .host(&offer.hostname)
        .port(offer.port)
        .user(login.user)
        .password(login.password.reveal())
        .dbname(login.database)
        .options(format!("{} {time_limits}", login.options).trim())
        .application_name("paasmaker");

    let connected = await_greeting(offer, Box::pin(tls::connect(&config, request.tls_policy()))).await??;
    let unreachable = |error: tokio_postgres::Error| {
        // A server that is recovering or full only needs time.
        let is_busy = matches!(error.code(), Some(&SqlState::CANNOT_CONNECT_NOW | &SqlState::TOO_MANY_CONNECTIONS));
        let reason = io_error(&error).to_string();
        if is_busy { ServiceError::NotReady(reason) } else { ServiceError::Unreachable(reason) }
    };
    let (client, connection) = connected.map_err(unreachable)?;

    // This task ends when the client is dropped.
    host::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!(%error, "a connection to PostgreSQL failed");
        }
    });
    Ok(client)
}

/// Creates or repairs the roles of an application.
///
/// Names and passwords only contain letters, digits and harmless signs, so they can be part of a statement.
async fn admit(client: &Client, account: &Account) -> Result<(), tokio_postgres::Error> {
    let Account { name, login, password, .. } = account;
    // Hashed, because the statement may appear in the server's log, and in ours.
    let password = scram_sha_256(password.reveal().as_bytes());
    let limit = account.connections.map_or_else(|| "-1".to_owned(), |count| count.to_string());

    let has_owner = has_role(client, name).await?;
    if name != login {
        if !has_owner {
            client.batch_execute(&format!("CREATE ROLE \"{name}\"")).await?;
        }
        let verb = if has_role(client, login).await? { "ALTER" } else { "CREATE" };
        // Everything that the login creates belongs to the owner.
        let statements = format!(
            "{verb} ROLE \"{login}\" LOGIN PASSWORD '{password}' CONNECTION LIMIT {limit}; \
             GRANT \"{name}\" TO \"{login}\"; ALTER ROLE \"{login}\" SET role = '{name}'; \
             GRANT \"{login}\" TO CURRENT_USER"
        );
        client.batch_execute(&statements).await?;
    } else {
        let verb = if has_owner { "ALTER" } else { "CREATE" };
        let statement = format!("{verb} ROLE \"{name}\" LOGIN PASSWORD '{password}' CONNECTION LIMIT {limit}");
        client.batch_execute(&statement).await?;
    }

    // Without this check, the statement of a killed process keeps its locks, and commits later. Not every server
    // supports the setting.
    client
        .batch_execute(&format!(
            "DO $$ BEGIN ALTER ROLE \"{login}\" SET client_connection_check_interval = '1s'; \
             EXCEPTION WHEN undefined_object OR invalid_parameter_value THEN NULL; END $$"
        ))
        .await
}

/// True if the database exists and is usable. An interrupted `DROP DATABASE` leaves a connection limit of -2.
async fn has_database(client: &Client, name: &str) -> io::Result<bool> {
    let query = "SELECT FROM pg_database WHERE datname = $1 AND datconnlimit <> -2";
    let row = client.query_opt(query, &[&name]).await.map_err(|error| io_error(&error))?;
    Ok(row.is_some())
}

/// Creates the live database unless it exists. Returns true if it is new.
async fn ensure_database(client: &Client, name: &str) -> Result<bool, tokio_postgres::Error> {
    let query = "SELECT 1 FROM pg_database WHERE datname = $1";
    if client.query_opt(query, &[&name]).await?.is_some() {
        revoke_public(client, name).await?;
        return Ok(false);
    }

    join_role(client, name).await?;
    create_database(client, name, &format!("OWNER \"{name}\"")).await?;
    Ok(true)
}

/// Makes the administrator a member of a role. An account that is not a superuser can only give a database to a role
/// that it is a member of.
async fn join_role(client: &Client, role: &str) -> Result<(), tokio_postgres::Error> {
    client.batch_execute(&format!("GRANT \"{role}\" TO CURRENT_USER")).await
}

async fn create_database(client: &Client, name: &str, options: &str) -> Result<(), tokio_postgres::Error> {
    // `template0`, because the default template may have been changed.
    let create = format!("CREATE DATABASE \"{name}\" {options} TEMPLATE template0 ENCODING 'UTF8'");
    client.batch_execute(&create).await?;
    revoke_public(client, name).await
}

async fn revoke_public(client: &Client, name: &str) -> Result<(), tokio_postgres::Error> {
    let revoke = format!("REVOKE ALL ON DATABASE \"{name}\" FROM PUBLIC");
    client.batch_execute(&revoke).await
}

async fn size(client: &Client, database: &str) -> io::Result<Option<u64>> {
    let query = "SELECT coalesce(pg_database_size(datname), 0) FROM pg_database WHERE datname = $1";
    let row = client.query_opt(query, &[&database]).await.map_err(|error| io_error(&error))?;
    Ok(row.and_then(|row| u64::try_from(row.get::<_, i64>(0)).ok()))
}

async fn has_role(client: &Client, name: &str) -> Result<bool, tokio_postgres::Error> {
    let query = "SELECT 1 FROM pg_roles WHERE rolname = $1";
    Ok(client.query_opt(query, &[&name]).await?.is_some())
}

/// The server's own message, which the library hides behind its error.
fn io_error(error: &tokio_postgres::Error) -> io::Error {
    let message = match error.as_db_error() {
        Some(error) => error.message().to_owned(),
        None => host::error_chain(error),
    };
    io::Error::other(message)
}
