//! Asks a server without clients whether anything keeps it awake.

use std::io;
use std::net::SocketAddr;

use common::secret::Secret;
use common::server_sleep::{ArchivedLog, SleepObstacle};
use common::wal_archive::TRANSACTIONS;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use host::error_chain;

use crate::runtimes::server::{mariadb, postgres};

/// The server to ask.
#[derive(Clone)]
pub(in crate::runtimes::server) struct SleepCheck {
    pub(super) address: SocketAddr,
    pub(super) password: Secret,
    /// The end of the server's archive, if it has one.
    pub(super) archived: Option<ArchivedLog>,
}

/// The first obstacle that a server has.
pub(in crate::runtimes::server) type ObstacleSearch = BoxFuture<'static, io::Result<Option<SleepObstacle>>>;

pub(in crate::runtimes::server) fn of_postgres(check: &SleepCheck) -> ObstacleSearch {
    let check = check.clone();
    let search = async move {
        let query = format!(
            "SELECT system_identifier::text || '/' || left(pg_walfile_name(pg_current_wal_flush_lsn()), 8), \
             {TRANSACTIONS}, EXISTS (SELECT FROM pg_subscription WHERE subenabled) FROM pg_control_system()"
        );
        let row = postgres::connect(check.address, &check.password).await?.query_one(&query, &[]).await?;

        let live = ArchivedLog { lineage: row.get(0), transactions: row.get::<_, i64>(1).unsigned_abs() };
        if check.archived.is_some_and(|archived| archived != live) {
            return Ok(Some(SleepObstacle::UnarchivedLog));
        }
        Ok(row.get::<_, bool>(2).then_some(SleepObstacle::Subscription))
    };
    search.map(|found| found.map_err(|error: tokio_postgres::Error| io::Error::other(error_chain(&error)))).boxed()
}

pub(in crate::runtimes::server) fn of_mariadb(check: &SleepCheck) -> ObstacleSearch {
    // A disabled event counts too: the server's files do not show its changes, so a backup could miss them.
    const QUERY: &str = "SELECT 'events' FROM information_schema.events WHERE event_schema <> 'mysql' \
        UNION SELECT 'memory' FROM information_schema.tables WHERE engine = 'MEMORY' AND table_rows > 0 \
        AND table_schema NOT IN ('information_schema', 'mysql', 'performance_schema', 'sys')";

    // For the same reason, a dropped event is recorded as a change of the routines.
    const RECORD_DROPPED_EVENTS: &str = "SET @dropped = (SELECT variable_value > 0 \
        FROM information_schema.global_status WHERE variable_name = 'COM_DROP_EVENT'); \
        EXECUTE IMMEDIATE IF(@dropped, 'CREATE OR REPLACE PROCEDURE mysql.event_was_dropped() DO 0', 'DO 0')";

    let address = check.address;
    let search = host::blocking(move || {
        Ok(match mariadb::client::query(address, &format!("{RECORD_DROPPED_EVENTS}; {QUERY}"))?.lines().next() {
            None => None,
            Some("events") => Some(SleepObstacle::Events),
            Some(_) => Some(SleepObstacle::MemoryTables),
        })
    });
    search.boxed()
}

/// For a server that only sleeps in previews.
pub(in crate::runtimes::server) fn none(_: &SleepCheck) -> ObstacleSearch {
    std::future::ready(Ok(None)).boxed()
}
