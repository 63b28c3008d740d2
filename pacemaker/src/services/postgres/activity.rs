//! PostgreSQL: reads the connections, slow queries, locks, statistics and replication lag of a database.

use std::io;

use common::api::standby::{DatabaseActivity, QueryCost, SlowSession, TableUsage};
use common::locks::{BlockedAccess, HeldLock, LockTarget};
use common::time::Span;
use futures_util::{StreamExt as _, stream};
use tokio_postgres::{Client, Error};

use super::{ServiceRequest, connect, connect_to, io_error};
use crate::services::abbreviate;
use crate::services::account::Account;
use crate::services::locks::LockStream;

/// A query for the connections to a database, their limit, the bytes that a managed standby has not applied yet, and
/// the server's version.
const TOTALS_QUERY: &str = "SELECT (SELECT count(*) FROM pg_stat_activity WHERE datname = $1 AND usename <> current_user), \
     current_setting('max_connections')::bigint, (SELECT min(pg_current_wal_flush_lsn() - replay_lsn)::bigint FROM \
     pg_stat_replication WHERE application_name LIKE 'standby\\_%'), \
     split_part(current_setting('server_version'), ' ', 1)";

/// A query for the fields of the ten oldest [`SlowSession`]s. On a shared server, it leaves out other databases. A
/// session of the platform, such as that of a backup, is included only if it makes another one wait.
const SLOW_QUERIES: &str = "WITH sessions AS ( \
    SELECT pid, state <> 'active' AS is_idle, pg_blocking_pids(pid) AS blockers, query, usename, \
        (extract(epoch FROM now() - state_change) * 1000)::bigint AS milliseconds \
    FROM pg_stat_activity WHERE datname = $1 AND backend_type = 'client backend' AND state <> 'idle'), \
    slow AS (SELECT pid, blockers FROM sessions WHERE milliseconds >= 1000 AND usename <> current_user) \
    SELECT pid, milliseconds, is_idle, blockers, query FROM sessions \
    WHERE pid IN (SELECT pid FROM slow UNION SELECT unnest(blockers) FROM slow) \
    ORDER BY milliseconds DESC LIMIT 10";

/// A query for the tables and views of the application.
const RELATIONS_QUERY: &str = "SELECT oid FROM pg_class WHERE relkind IN ('r', 'p', 'm', 'v') AND relpersistence <> 't' \
    AND relnamespace NOT IN ('pg_catalog'::regnamespace, 'information_schema'::regnamespace)";

/// A query for the locks on some tables that may make writers wait: the table, the mode, the transaction, and whether
/// the transaction's latest statement changes rows of that table. An `INSERT` has the same mode, but blocks no visitor.
/// Autovacuum is left out, because it gives up its lock for a session that waits.
const BLOCKING_LOCKS_QUERY: &str = "SELECT relname::text, mode, virtualtransaction, \
        backend_xid IS NOT NULL AND EXISTS (SELECT FROM regexp_matches(query, \
            '\\m(?:update|delete\\s+from|merge\\s+into)\\s+(?:only\\s+)?(?:[\\w\"]+\\.)?\"?(\\w+)', 'gi') AS name \
            WHERE lower(name[1]) = lower(relname)) \
    FROM pg_locks JOIN pg_class ON pg_class.oid = relation JOIN pg_stat_activity USING (pid) \
    WHERE granted AND relation = ANY($1) AND database = datid AND datname = current_database() \
        AND backend_type = 'client backend' \
        AND mode IN ('RowExclusiveLock', 'ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')";

/// Statistics are optional, and must not keep a user from seeing the sessions.
const TIME_LIMIT: &str = "SET statement_timeout = '700ms'";

/// Creates the view of the statistics in the maintenance database, so that no dump of the application has it.
pub(super) const CREATE_VIEW: &str = "DO $$ BEGIN IF to_regnamespace('statistics') IS NULL THEN \
     SET LOCAL synchronous_commit = local; \
     CREATE SCHEMA statistics; CREATE EXTENSION pg_stat_statements SCHEMA statistics; END IF; END $$";

/// A query for whether the server records statistics. Asking for them in vain would add an error to its log.
pub(super) const IS_RECORDING: &str = "SELECT FROM pg_settings WHERE name = 'pg_stat_statements.max'";

/// A query for the five highest [`QueryCost`]s, without the platform's own queries. Imports and exports run as the
/// application. Their queries name our temporary functions or schemas, or read the system catalogs, so all such queries
/// are left out.
const COSTS_QUERY: &str = "SELECT query, calls, total FROM ( \
        SELECT left(min(query), 100000) AS query, sum(calls)::bigint AS calls, sum(total_exec_time)::bigint AS total \
        FROM statistics.pg_stat_statements JOIN pg_database d ON d.oid = dbid \
        WHERE datname = $1 AND pg_get_userbyid(userid) <> current_user \
            AND query !~ 'pg_temp[.]pm_|pm_(staged|replaced)_[0-9]' \
        GROUP BY queryid HAVING sum(total_exec_time) >= 10) AS costs \
    WHERE NOT EXISTS (SELECT FROM regexp_matches(query, '\\mpg_\\w+', 'g') AS word \
        JOIN pg_class ON relname = word[1] AND relnamespace = 'pg_catalog'::regnamespace) \
    ORDER BY total DESC LIMIT 5";

/// The size of the files of a table, its long values and their indexes. This takes no lock, but needs a superuser.
const SIZE_OF_FILES: &str = "(SELECT coalesce(sum((pg_stat_file(directory || name, true)).size), 0)::bigint \
    FROM (SELECT relid UNION SELECT reltoastrelid \
            UNION SELECT indexrelid FROM pg_index WHERE indrelid IN (relid, reltoastrelid)) AS parts (id), \
        pg_relation_filepath(id) AS path, substring(path FROM '^.*/') AS directory, pg_ls_dir(directory) AS name \
    WHERE directory || substring(name FROM '^[0-9]+') = path)";

/// The size of a table when it was last analyzed, without its indexes.
const ESTIMATED_SIZE: &str = "relpages * current_setting('block_size')::bigint";

/// The rows that a load has read from a table, at most: once for each index and constraint, and a few times to be
/// counted, backed up or summed up in a view. Only a superuser could reset the counters afterwards.
const ROWS_READ_BY_LOAD: &str = "greatest(n_live_tup, reltuples::bigint) \
    * (4 + (SELECT count(*) FROM pg_index WHERE indrelid = relid) \
        + (SELECT count(*) FROM pg_constraint WHERE conrelid = relid AND contype IN ('c', 'f')) \
        + (SELECT count(*) FROM pg_constraint WHERE confrelid = relid))";

/// A query for the five largest [`TableUsage`]s. The server's own function would wait for a locked table, so
/// `locked_size` is the size of such a table. Scans count if they are repeated, are too long to be free, and have read
/// more rows than the indexes and than a load.
fn tables_query(locked_size: &str) -> String {
    format!(
        "SELECT c.relname::text, \
         CASE WHEN relid IN (SELECT relation FROM pg_locks WHERE mode = 'AccessExclusiveLock') THEN {locked_size} \
             ELSE coalesce(pg_total_relation_size(relid), 0) END, greatest(n_live_tup, reltuples::bigint), \
         CASE WHEN seq_scan >= 5 AND seq_tup_read > greatest(seq_scan * 10000, idx_tup_fetch) \
             AND seq_tup_read > {ROWS_READ_BY_LOAD} THEN seq_scan END \
         FROM pg_stat_user_tables JOIN pg_class c ON c.oid = relid ORDER BY 2 DESC LIMIT 5"
    )
}

pub(super) async fn read(request: &ServiceRequest) -> io::Result<DatabaseActivity> {
    let account = Account::for_request(request)?;
    let client = connect(request).await?;

    let totals = client.query_one(TOTALS_QUERY, &[&account.name]).await.map_err(|error| io_error(&error))?;
    let slow_rows = client.query(SLOW_QUERIES, &[&account.name]).await.map_err(|error| io_error(&error))?;
    let name = &account.name;
    let (queries, tables) = tokio::join!(read_query_costs(&client, request, name), read_table_usage(request, name));

    let slow_sessions = slow_rows.iter().map(|row| SlowSession {
        process: row.get(0),
        duration: Span(row.get::<_, Option<i64>>(1).map_or(0, number)),
        is_idle: row.get(2),
        blocked_by: row.get(3),
        query: abbreviate(row.try_get::<_, &str>(4).unwrap_or_default()),
    });
    let lag_bytes: Option<i64> = totals.get(2);
    Ok(DatabaseActivity {
        version: totals.get(3),
        connections: number(totals.get(0)),
        connections_max: account.connections.map_or_else(|| number(totals.get(1)), u64::from),
        slow: slow_sessions.collect(),
        lag_bytes: if request.is_managed { lag_bytes.map(number) } else { None },
        // Statistics are optional.
        queries: queries.unwrap_or_default(),
        tables: tables.unwrap_or_default(),
        is_mysql: false,
    })
}

/// Samples the locks on the tables that exist now. The running release does not use a table that is created later.
pub(super) async fn sample_locks(request: &ServiceRequest) -> io::Result<LockStream> {
    let account = Account::for_request(request)?;
    let client = connect_to(&account.name, request).await?;
    let rows = client.query(RELATIONS_QUERY, &[]).await.map_err(|error| io_error(&error))?;
    let tables: Vec<u32> = rows.iter().map(|row| row.get(0)).collect();

    let samples = stream::unfold((client, tables, Vec::new()), |(client, tables, previous)| async move {
        let sample = read_blocking_locks(&client, &tables, &previous).await.map_err(|error| io_error(&error));
        let held = sample.as_ref().map_or(previous, Vec::clone);
        Some((sample, (client, tables, held)))
    });
    Ok(samples.boxed())
}

/// `previous` is the last sample. Rows stay locked until their transaction ends, whatever it does next.
async fn read_blocking_locks(client: &Client, tables: &[u32], previous: &[HeldLock]) -> Result<Vec<HeldLock>, Error> {
    let mut locks = Vec::new();
    for row in client.query(BLOCKING_LOCKS_QUERY, &[&tables]).await? {
        let table: String = row.get(0);
        let (target, blocks) = match row.get::<_, &str>(1) {
            "RowExclusiveLock" => (LockTarget::Rows(table), BlockedAccess::Writes),
            "AccessExclusiveLock" => (LockTarget::Table(table), BlockedAccess::ReadsAndWrites),
            _ => (LockTarget::Table(table), BlockedAccess::Writes),
        };
        let lock = HeldLock { target, blocks, holder: row.get(2) };

        let is_changing_rows: bool = row.get(3);
        if matches!(lock.target, LockTarget::Table(_)) || is_changing_rows || previous.contains(&lock) {
            locks.push(lock);
        }
    }
    Ok(locks)
}

fn number(value: i64) -> u64 {
    u64::try_from(value).unwrap_or(0)
}

/// None if the server records no statistics, or is too busy. The platform installs nothing on an offered server.
async fn read_query_costs(client: &Client, request: &ServiceRequest, name: &str) -> Option<Vec<QueryCost>> {
    if !request.is_managed || ok_or_log(client.query(IS_RECORDING, &[]).await)?.is_empty() {
        return None;
    }

    ok_or_log(client.batch_execute(TIME_LIMIT).await)?;
    ok_or_log(client.batch_execute(CREATE_VIEW).await)?;
    let rows = ok_or_log(client.query(COSTS_QUERY, &[&name]).await)?;

    let costs = rows.iter().map(|row| QueryCost {
        query: abbreviate(row.try_get::<_, &str>(0).unwrap_or_default()),
        calls: number(row.get(1)),
        total: Span(number(row.get(2))),
    });
    Some(costs.collect())
}

async fn read_table_usage(request: &ServiceRequest, name: &str) -> Option<Vec<TableUsage>> {
    // Our own session would make the database look used.
    if is_unused(request).await.unwrap_or(false) {
        return None;
    }

    let client = connect_to(name, request).await.ok()?;
    ok_or_log(client.batch_execute(TIME_LIMIT).await)?;
    let query = tables_query(if request.is_managed { SIZE_OF_FILES } else { ESTIMATED_SIZE });
    let rows = ok_or_log(client.query(query.as_str(), &[]).await)?;

    let tables = rows.iter().map(|row| TableUsage {
        name: row.get(0),
        bytes: number(row.get(1)),
        rows: number(row.get(2)),
        full_scans: row.get::<_, Option<i64>>(3).map(number),
    });
    Some(tables.collect())
}

fn ok_or_log<T>(result: Result<T, Error>) -> Option<T> {
    let log = |error: &Error| tracing::debug!(?error, "could not read a database's statistics");
    result.inspect_err(log).ok()
}

/// True if a database has had no session. A new session is counted only after a moment, and a crash resets the count.
pub(super) async fn is_unused(request: &ServiceRequest) -> io::Result<bool> {
    let query = "SELECT sessions = 0 \
         AND NOT EXISTS (SELECT FROM pg_stat_activity WHERE datname = $1 AND usename IS NOT NULL) \
         FROM pg_stat_database WHERE datname = $1";
    let account = Account::for_request(request)?;
    let client = connect(request).await?;
    let row = client.query_one(query, &[&account.name]).await.map_err(|error| io_error(&error))?;
    Ok(row.get(0))
}
