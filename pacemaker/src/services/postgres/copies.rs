//! PostgreSQL: the statements that set up a copy which is a server of its own, and what it takes from the live server.
//!
//! Only tasks on its machine reach a copy, so they run the statements. The live database may be missing or broken, but
//! its server must work.

use std::io;
use std::time::Duration;

use common::manifest::service::{POSTGRES_BACKUP_START, POSTGRES_SETTINGS};
use common::replication::CAN_PAUSE_SETTING;
use common::server_copies::{CopyScript, SideDatabase};
use postgres_protocol::escape::escape_literal;
use tokio_postgres::Client;
use tokio_postgres::types::ToSql;

use super::{ServiceRequest, beside, connect, connect_to, extensions, io_error, role_settings};
use crate::services::account::Account;
use crate::services::read_only::login_of;

/// The time between two looks for a standby.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A query for the identity of the data, and the numbers of its writes, which start again after a crash. It leaves out
/// the planner's statistics, which autovacuum writes. The position of the log would also change with each base backup.
const FINGERPRINT_QUERY: &str = "SELECT concat_ws(' ', (SELECT system_identifier FROM pg_control_system()),
    (SELECT oid FROM pg_database WHERE datname = current_database()),
    (SELECT extract(epoch FROM stats_reset) FROM pg_stat_archiver),
    string_agg(concat_ws(':', relid, n_tup_ins, n_tup_upd, n_tup_del), ' ' ORDER BY relid))
    FROM pg_stat_all_tables WHERE n_tup_ins + n_tup_upd + n_tup_del > 0 AND schemaname <> 'pg_toast'
        AND relid NOT IN ('pg_statistic'::regclass, 'pg_statistic_ext_data'::regclass)";

/// A query for the options of `initdb` that give a server the locale of this one. Its columns differ by version.
const LOCALE_QUERY: &str = "SELECT option FROM pg_database d, to_jsonb(d) AS fields, unnest(ARRAY[
    '--lc-collate=' || datcollate, '--lc-ctype=' || datctype,
    CASE fields->>'datlocprovider' WHEN 'i' THEN '--locale-provider=icu' END,
    CASE fields->>'datlocprovider' WHEN 'i' THEN
        '--icu-locale=' || coalesce(fields->>'datlocale', fields->>'daticulocale') END]) AS option
    WHERE datname = 'template0' AND option IS NOT NULL";

/// A query for the statements that give a server all roles of this one, with their passwords. It continues a `WITH`
/// that defines `settings`. The owner `$1` keeps the settings that it can change itself, because they go with its data.
///
/// Memberships among these roles are revoked first, because older data may have more. From version 16 on, each has
/// three options, and may have been granted several times.
const ROLES_QUERY: &str = r", roles AS (SELECT * FROM pg_authid WHERE rolname !~ '^pg_')
SELECT statement FROM (
SELECT 1, format('DO %L', format('BEGIN CREATE ROLE %I; EXCEPTION WHEN duplicate_object THEN NULL; END', rolname))
    FROM roles
UNION ALL SELECT 2, format('ALTER ROLE %I %s CONNECTION LIMIT %s PASSWORD %L%s', rolname,
    (SELECT string_agg(CASE WHEN has THEN name ELSE 'NO' || name END, ' ') FROM (VALUES
        (rolsuper, 'SUPERUSER'), (rolinherit, 'INHERIT'), (rolcreaterole, 'CREATEROLE'), (rolcreatedb, 'CREATEDB'),
        (rolcanlogin, 'LOGIN'), (rolreplication, 'REPLICATION'), (rolbypassrls, 'BYPASSRLS')) AS rights (has, name)),
    rolconnlimit, rolpassword, ' VALID UNTIL ' || quote_literal(rolvaliduntil)) FROM roles
UNION ALL SELECT 3, format('DO %L', format($revoke$DECLARE statement text; BEGIN FOR statement IN
        SELECT concat('REVOKE ', roleid::regrole, ' FROM ', member::regrole,
            CASE WHEN to_jsonb(m) ? 'set_option' THEN ' GRANTED BY ' || grantor::regrole END, ' CASCADE')
        FROM pg_auth_members m WHERE pg_get_userbyid(member) !~ '^pg_'
            AND ARRAY[pg_get_userbyid(roleid), pg_get_userbyid(member)] <@ %L::name[]
    LOOP EXECUTE statement; END LOOP; END$revoke$, ARRAY(SELECT rolname FROM pg_authid)))
UNION ALL SELECT 4, format('GRANT %s TO %I%s', roleid::regrole, rolname, CASE
        WHEN bool_or(fields ? 'set_option') THEN format(' WITH ADMIN %s, INHERIT %s, SET %s',
            bool_or(admin_option)::text, bool_or((fields->>'inherit_option')::bool)::text,
            bool_or((fields->>'set_option')::bool)::text)
        WHEN bool_or(admin_option) THEN ' WITH ADMIN OPTION' END)
    FROM pg_auth_members m JOIN roles ON roles.oid = member, to_jsonb(m) AS fields GROUP BY roleid, rolname
UNION ALL SELECT 5, format('ALTER ROLE %I %s', rolname, clause) FROM settings JOIN roles ON roles.oid = setrole
    WHERE setdatabase = 0 AND (rolname <> $1::text OR name = 'client_connection_check_interval'
        OR name NOT IN (SELECT name FROM pg_settings WHERE context = 'user'))
UNION ALL SELECT 5, format('ALTER ROLE ALL %s', clause) FROM settings WHERE setdatabase = 0 AND setrole = 0
) AS steps (step, statement) ORDER BY step";

/// A query for what a backup of an earlier release lacks, and so takes from the live database `$1`: its limit, its
/// public privileges, and the settings of it and its owner. It continues a `WITH` that defines `settings`.
const UNRECORDED_QUERY: &str = ", live AS (SELECT * FROM pg_database WHERE datname = $1::text)
SELECT format('ALTER DATABASE %I CONNECTION LIMIT %s', datname, datconnlimit) FROM live WHERE datconnlimit > 0
UNION ALL SELECT format('GRANT %s ON DATABASE %I TO PUBLIC', privilege_type, datname)
    FROM live, aclexplode(datacl) WHERE grantee = 0
UNION ALL SELECT format('ALTER %s %s', CASE
        WHEN setrole = 0 THEN format('DATABASE %I', $1::text)
        WHEN setdatabase = 0 THEN format('ROLE %I', $1::text)
        ELSE format('ROLE %1$I IN DATABASE %1$I', $1::text) END, clause)
    FROM settings WHERE (setdatabase = 0 OR setdatabase IN (SELECT oid FROM live))
        AND (pg_get_userbyid(setrole) = $1::text OR setrole = 0 AND setdatabase <> 0)";

/// A query for whether the current database has rows that are not in the log, and so not in a base backup.
const HAS_UNLOGGED_QUERY: &str = "SELECT EXISTS (SELECT FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r')";

/// The administrator's session on a managed server, for work on its copies.
pub(crate) struct LiveServer {
    request: ServiceRequest,
    account: Account,
    client: Client,
}

impl LiveServer {
    pub(in crate::services) async fn open(request: &ServiceRequest) -> io::Result<Self> {
        Ok(Self { request: request.clone(), account: Account::for_request(request)?, client: connect(request).await? })
    }

    /// The name of the application's database, and of its owner.
    pub(crate) fn database(&self) -> &str {
        &self.account.name
    }

    pub(crate) const fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) async fn major(&self) -> io::Result<u32> {
        let major = self.texts("SELECT (current_setting('server_version_num')::int / 10000)::text", &[]).await?;
        major.concat().parse().map_err(io::Error::other)
    }

    /// The size of all databases.
    pub(crate) async fn bytes(&self) -> io::Result<u64> {
        let bytes = self.texts("SELECT sum(pg_database_size(oid))::text FROM pg_database", &[]).await?;
        bytes.concat().parse().map_err(io::Error::other)
    }

    /// The size of one database.
    pub(crate) async fn size_of(&self, database: &str) -> io::Result<u64> {
        Ok(super::size(&self.client, database).await?.unwrap_or_default())
    }

    /// The options of `initdb` for a copy, so that it sorts text as this server does.
    pub(crate) async fn locale_options(&self) -> io::Result<Vec<String>> {
        self.texts(LOCALE_QUERY, &[]).await
    }

    /// True if a copy of the files would lack rows of the application.
    pub(crate) async fn has_unlogged_tables(&self) -> io::Result<bool> {
        let database = connect_to(self.database(), &self.request).await?;
        Ok(database.query_one(HAS_UNLOGGED_QUERY, &[]).await.map_err(|error| io_error(&error))?.get(0))
    }

    /// A text that changes with the rows and the schema of the application's database. It may lag by seconds behind a
    /// session that is still open.
    pub(crate) async fn fingerprint(&self) -> io::Result<String> {
        let database = connect_to(self.database(), &self.request).await?;
        Ok(database.query_one(FINGERPRINT_QUERY, &[]).await.map_err(|error| io_error(&error))?.get(0))
    }

    /// Freezes all rows. Otherwise, the first query that reads a page also writes it, in each clone.
    pub(crate) async fn freeze(&self) -> io::Result<()> {
        let database = connect_to(self.database(), &self.request).await?;
        // The application may have given its database a time limit.
        for statement in ["SET statement_timeout = 0", "VACUUM (FREEZE, SKIP_LOCKED)"] {
            database.batch_execute(statement).await.map_err(|error| io_error(&error))?;
        }
        Ok(())
    }

    /// Creates the database for a dump that begins with `head`. The dump may grant privileges to the other roles of
    /// this server, so the copy gets their names.
    pub(crate) async fn script_before_load(&self, head: &str) -> io::Result<CopyScript> {
        let name = self.database();
        let other_roles = "SELECT format('CREATE ROLE %I', rolname) FROM pg_roles \
            WHERE rolname !~ '^pg_' AND rolname NOT IN (current_user, $1::text)";

        let mut required = self.texts(other_roles, &[&name]).await?;
        required.extend([
            format!("CREATE ROLE \"{name}\" LOGIN"),
            format!("CREATE DATABASE \"{name}\" OWNER \"{name}\" TEMPLATE template0 ENCODING 'UTF8'"),
            format!("REVOKE ALL ON DATABASE \"{name}\" FROM PUBLIC"),
        ]);
        let optional = extensions::restore_statements(&self.client, &self.request, head).await?;
        Ok(CopyScript { required, optional })
    }

    /// Completes the settings of a loaded dump that begins with `head`.
    pub(crate) async fn script_after_load(&self, head: &str) -> io::Result<CopyScript> {
        let required = if head.starts_with(POSTGRES_BACKUP_START) {
            let query = role_settings::unbind_query(self.database(), head);
            let body =
                format!("DECLARE statement text; BEGIN FOR statement IN {query} LOOP EXECUTE statement; END LOOP; END");
            vec![format!("DO {}", escape_literal(&body))]
        } else {
            self.with_settings(UNRECORDED_QUERY, &[&self.database()]).await?
        };
        Ok(CopyScript { required, optional: Vec::new() })
    }

    /// Gives a copy the accounts of this server. New data also gets what an administrator has added to the database.
    pub(crate) async fn script_before_swap(&self, from: SideDatabase) -> io::Result<CopyScript> {
        let mut required = self.with_settings(ROLES_QUERY, &[&self.database()]).await?;
        if matches!(from, SideDatabase::Loaded(_)) {
            let reader = login_of(&self.account);
            let additions = beside::administrators_additions(&self.client, self.database(), &reader).await;
            required.extend(additions.map_err(|error| io_error(&error))?);
        }
        Ok(CopyScript { required, optional: Vec::new() })
    }

    /// A database that is neither the application's nor one of every server. A swap would take it away.
    pub(crate) async fn foreign_database(&self) -> io::Result<Option<String>> {
        let query = "SELECT datname::text FROM pg_database WHERE datname NOT IN ($1::text, 'postgres', 'template0', 'template1')";
        let names = self.texts(query, &[&self.database()]).await?;
        Ok(names.into_iter().find(|name| self.account.data_of(name).is_none()))
    }

    /// The copies and the replaced data that format 7 has stored inside this server, with their databases.
    pub(crate) async fn side_databases(&self) -> io::Result<Vec<(SideDatabase, String)>> {
        let names = self.texts("SELECT datname::text FROM pg_database WHERE datconnlimit <> -2", &[]).await?;
        Ok(names.into_iter().filter_map(|name| Some((self.account.data_of(&name)?, name))).collect())
    }

    /// The statements that take the settings of the live role from a dump of such a database, if it has its own.
    pub(crate) async fn statements_after_conversion(&self, side_database: &str) -> io::Result<Vec<String>> {
        let statements = async {
            if !beside::has_role_settings(&self.client, side_database).await? {
                return Ok(Vec::new());
            }
            role_settings::after_conversion(&self.client, self.database(), side_database).await
        };
        statements.await.map_err(|error| io_error(&error))
    }

    /// Returns when no standby is streaming from this server.
    pub(crate) async fn wait_without_standby(&self) -> io::Result<()> {
        while !self.texts("SELECT application_name FROM pg_stat_replication", &[]).await?.is_empty() {
            host::delay(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Writes what has changed to the disk, so that the next shutdown is short.
    pub(crate) async fn checkpoint(&self) -> io::Result<()> {
        self.client.batch_execute("CHECKPOINT").await.map_err(|error| io_error(&error))
    }

    /// Upgrade from format 7: its supervisors cannot pause, but the heart starts a new one if PostgreSQL shuts down.
    pub(crate) async fn replace_old_supervisor(&self) -> io::Result<()> {
        let can_pause = self.texts("SELECT coalesce(current_setting($1, true), '')", &[&CAN_PAUSE_SETTING]).await?;
        if !can_pause.concat().is_empty() {
            return Ok(());
        }

        let statement = "COPY (SELECT) TO PROGRAM 'kill -INT $(head -n 1 postmaster.pid)'";
        if let Err(error) = self.client.batch_execute(statement).await {
            // The shutdown ends this session too.
            tracing::debug!(error = %io_error(&error), "told a server to shut down");
        }
        Ok(())
    }

    async fn with_settings(&self, query: &str, values: &[&(dyn ToSql + Sync)]) -> io::Result<Vec<String>> {
        self.texts(&format!("WITH settings AS ({POSTGRES_SETTINGS}){query}"), values).await
    }

    async fn texts(&self, query: &str, values: &[&(dyn ToSql + Sync)]) -> io::Result<Vec<String>> {
        let rows = self.client.query(query, values).await.map_err(|error| io_error(&error))?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }
}
