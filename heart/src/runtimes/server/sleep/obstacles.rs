//! Asks a server without clients whether anything keeps it awake.

use std::io;
use std::net::SocketAddr;

use common::secret::Secret;
use common::server_sleep::{ArchivedLog, SleepObstacle};
use common::wal_archive::TRANSACTIONS;
use host::error_chain;

use crate::runtimes::server::{ServerKind, mariadb, postgres, supervisor};

/// The server to ask.
pub(super) struct SleepCheck {
    pub(super) address: SocketAddr,
    pub(super) password: Secret,
    /// The end of the server's archive, if it has one.
    pub(super) archived: Option<ArchivedLog>,
}

/// The first obstacle that a server has. Other kinds than these two sleep only in previews.
pub(super) async fn find(kind: &ServerKind, check: &SleepCheck) -> io::Result<Option<SleepObstacle>> {
    if kind.runtime == supervisor::POSTGRES.runtime {
        of_postgres(check).await.map_err(|error| io::Error::other(error_chain(&error)))
    } else if kind.runtime == mariadb::MARIADB.runtime {
        let address = check.address;
        host::blocking(move || of_mariadb(address)).await
    } else {
        Ok(None)
    }
}

async fn of_postgres(check: &SleepCheck) -> Result<Option<SleepObstacle>, tokio_postgres::Error> {
    let query = format!(
        "SELECT system_identifier::text || '/' || left(pg_walfile_name(pg_current_wal_flush_lsn()), 8), \
         {TRANSACTIONS}, EXISTS (SELECT FROM pg_subscription WHERE subenabled) FROM pg_control_system()"
    );
    let row = postgres::connect(check.address, &check.password).await?.query_one(&query, &[]).await?;

    let live = ArchivedLog { lineage: row.get(0), transactions: row.get::<_, i64>(1).unsigned_abs() };
    if check.archived.as_ref().is_some_and(|archived| *archived != live) {
        return Ok(Some(SleepObstacle::UnarchivedLog));
    }
    Ok(row.get::<_, bool>(2).then_some(SleepObstacle::Subscription))
}

fn of_mariadb(address: SocketAddr) -> io::Result<Option<SleepObstacle>> {
    // A disabled event counts too. The platform's own event rewrites the file of all events, so a backup could miss a
    // change there.
    const QUERY: &str = "SELECT 'events' FROM information_schema.events WHERE event_schema <> 'mysql' \
        UNION SELECT 'memory' FROM information_schema.tables WHERE engine = 'MEMORY' AND table_rows > 0 \
        AND table_schema NOT IN ('information_schema', 'mysql', 'performance_schema', 'sys')";
    // For the same reason, a dropped event is recorded as a change of the routines.
    const RECORD_DROPPED_EVENTS: &str = "SET @dropped = (SELECT variable_value > 0 \
        FROM information_schema.global_status WHERE variable_name = 'COM_DROP_EVENT'); \
        EXECUTE IMMEDIATE IF(@dropped, 'CREATE OR REPLACE PROCEDURE mysql.event_was_dropped() DO 0', 'DO 0')";

    let rows = mariadb::client::query(address, &format!("{RECORD_DROPPED_EVENTS}; {QUERY}"))?;
    Ok(match rows.lines().next() {
        None => None,
        Some("events") => Some(SleepObstacle::Events),
        Some(_) => Some(SleepObstacle::MemoryTables),
    })
}
