//! PostgreSQL: reads the connections, slow queries, locks and replication lag of a database.

use std::io;

use common::api::standby::{DatabaseActivity, SlowSession};
use common::time::Span;

use super::{ServiceRequest, connect, io_error};
use crate::services::account::Account;

/// A query for the connections to a database, their limit, the bytes that a managed standby has not applied yet, and
/// the server's version.
const TOTALS: &str = "SELECT (SELECT count(*) FROM pg_stat_activity WHERE datname = $1 AND usename IS NOT NULL), \
    current_setting('max_connections')::bigint, \
    (SELECT min(pg_current_wal_flush_lsn() - replay_lsn)::bigint FROM pg_stat_replication WHERE application_name LIKE 'standby\\_%'), \
    split_part(current_setting('server_version'), ' ', 1)";

/// A query for the fields of the ten oldest [`SlowSession`]s. On a shared server, it leaves out other databases.
const SLOW_QUERIES: &str = "WITH sessions AS ( \
    SELECT pid, state <> 'active' AS is_idle, pg_blocking_pids(pid) AS blockers, left(query, 200) AS query, \
        (extract(epoch FROM now() - state_change) * 1000)::bigint AS milliseconds \
    FROM pg_stat_activity WHERE datname = $1 AND backend_type = 'client backend' AND state <> 'idle') \
    SELECT pid, milliseconds, is_idle, blockers, query FROM sessions \
    WHERE milliseconds >= 1000 OR pid IN (SELECT unnest(blockers) FROM sessions WHERE milliseconds >= 1000) \
    ORDER BY milliseconds DESC LIMIT 10";

pub(super) async fn read(request: &ServiceRequest) -> io::Result<DatabaseActivity> {
    let account = Account::for_request(request)?;
    let client = connect(request).await?;
    let totals = client
        .query_one(TOTALS, &[&account.name])
        .await
        .map_err(|error| io_error(&error))?;
    let slow = client
        .query(SLOW_QUERIES, &[&account.name])
        .await
        .map_err(|error| io_error(&error))?;
    let number = |value: i64| u64::try_from(value).unwrap_or(0);
    let slow = slow.iter().map(|row| SlowSession {
        process: row.get(0),
        duration: Span(row.get::<_, Option<i64>>(1).map_or(0, number)),
        is_idle: row.get(2),
        blocked_by: row.get(3),
        query: row
            .try_get::<_, &str>(4)
            .unwrap_or_default()
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" "),
    });
    Ok(DatabaseActivity {
        version: totals.get(3),
        connections: number(totals.get(0)),
        connections_max: account
            .connections
            .map_or_else(|| number(totals.get(1)), u64::from),
        slow: slow.collect(),
        lag_bytes: totals
            .get::<_, Option<i64>>(2)
            .filter(|_| request.is_managed)
            .map(number),
    })
}

/// True if a database has had no session. A new session is counted only after a moment, and a crash resets the count.
pub(super) async fn is_unused(request: &ServiceRequest) -> io::Result<bool> {
    let query = "SELECT sessions = 0 AND NOT EXISTS (SELECT FROM pg_stat_activity WHERE datname = $1 AND usename IS NOT NULL) \
        FROM pg_stat_database WHERE datname = $1";
    let account = Account::for_request(request)?;
    let row = connect(request)
        .await?
        .query_one(query, &[&account.name])
        .await;
    Ok(row.map_err(|error| io_error(&error))?.get(0))
}
