//! Reads the write-ahead log of a managed PostgreSQL server, as its administrator and through SQL.
//!
//! A replication slot makes the server keep the log that is not archived yet, and `max_slot_wal_keep_size` makes it
//! give that log up before its disk is full. Neither needs a restart or a process of ours. The log is read by position
//! rather than by segment, so a minute with one write costs a few hundred bytes.

mod base;
mod timelines;

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::digest::Digest;
use common::time::Timestamp;
use common::wal_archive::{FilePart, MARKER_PREFIX, SLOT, TRANSACTIONS};
use futures_util::{StreamExt as _, stream};
use pacemaker_core::records::backups::archives::LogHead;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Row};

use super::{ServiceRequest, connect, io_error};
use crate::services::Content;
use crate::services::account::Account;

/// Bytes that one query reads. They are compressed in one step, which must not delay other tasks.
const PART_BYTES: u64 = 256 << 10;
/// Queries that are sent without waiting for an answer: even an empty server has a thousand files.
const PARTS_IN_FLIGHT: usize = 16;
/// Bytes at the end of the archived log that identify it: several records with their checksums.
const TAIL_BYTES: u64 = 256;
/// The time limit of a query. The slowest query waits for a checkpoint.
const QUERY_LIMIT: Duration = Duration::from_secs(600);

/// A session of the administrator; clones share it.
#[derive(Clone)]
pub(crate) struct WalReader {
    client: Arc<Client>,
    /// The name of the application's database.
    pub(crate) database: String,
    /// The major version of the server.
    pub(crate) major: u32,
    /// The system identifier and the timeline.
    pub(crate) lineage: String,
    /// The timeline, as the names of segments begin with it.
    timeline: String,
    /// The timeline's history file, which says where each earlier timeline ended.
    history: Arc<str>,
    segment_bytes: u64,
}

/// The state of the log at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogState {
    /// The server's time.
    pub(crate) at: Timestamp,
    /// The number of transactions that had ended by then.
    pub(crate) transactions: u64,
    /// The end of the log on disk. The bytes before it never change.
    pub(crate) position: u64,
}

impl WalReader {
    pub(in crate::services) async fn open(request: &ServiceRequest) -> io::Result<Self> {
        let client = connect(request).await?;
        let info_query = "SELECT current_setting('server_version_num')::oid, system_identifier::text, \
            left(pg_walfile_name(pg_current_wal_flush_lsn()), 8), pg_size_bytes(current_setting('wal_segment_size')) \
            FROM pg_control_system()";
        let info = single_row(query(&client, info_query, &[]).await?)?;
        let history_query = "SELECT coalesce(pg_read_file('pg_wal/' || $1 || '.history', 0, 900000, true), '')";
        let history = single_row(query(&client, history_query, &[&info.get::<_, &str>(2)]).await?)?;

        Ok(Self {
            client: Arc::new(client),
            history: history.get::<_, &str>(0).into(),
            database: Account::for_request(request)?.name,
            major: info.get::<_, u32>(0) / 10_000,
            lineage: format!("{}/{}", info.get::<_, &str>(1), info.get::<_, &str>(2)),
            timeline: info.get(2),
            segment_bytes: number(&info, 3),
        })
    }

    /// Makes the server keep its log from now on, but at most this many megabytes of it.
    pub(crate) async fn retain(&self, megabytes: u64) -> io::Result<()> {
        let limit = "SELECT setting::bigint FROM pg_settings WHERE name = 'max_slot_wal_keep_size'";
        if number(&self.row(limit).await?, 0) != megabytes {
            let set = format!("ALTER SYSTEM SET max_slot_wal_keep_size = {megabytes}");
            query(&self.client, &set, &[]).await?;
            self.row("SELECT pg_reload_conf()").await?;
        }

        let drop_lost = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots \
            WHERE slot_name = $1 AND restart_lsn IS NULL";
        let create = "SELECT pg_create_physical_replication_slot($1, true) \
            WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $1)";
        query(&self.client, drop_lost, &[&SLOT]).await?;
        query(&self.client, create, &[&SLOT]).await.map(drop)
    }

    /// Makes the server keep its log from now on, until this session ends.
    pub(crate) async fn retain_for_session(&self) -> io::Result<()> {
        let create = "SELECT pg_create_physical_replication_slot('paasmaker_copy_' || pg_backend_pid(), true, true)";
        self.row(create).await.map(drop)
    }

    /// Lets the server delete all of its old log.
    pub(crate) async fn release(&self) -> io::Result<()> {
        let release = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1";
        query(&self.client, release, &[&SLOT]).await.map(drop)
    }

    /// Lets the server delete the log that is archived, except for its tail.
    pub(crate) async fn release_before(&self, head: &LogHead) -> io::Result<()> {
        let last_byte = head.position.saturating_sub(1);
        let lsn = format!("{:X}/{:X}", last_byte >> 32, last_byte & 0xFFFF_FFFF);
        let advance = "SELECT pg_replication_slot_advance(slot_name, $2::text::pg_lsn) FROM pg_replication_slots \
            WHERE slot_name = $1 AND restart_lsn < $2::text::pg_lsn";
        query(&self.client, advance, &[&SLOT, &lsn]).await.map(drop)
    }

    /// False if the application's database was dropped.
    pub(crate) async fn has_database(&self) -> io::Result<bool> {
        super::has_database(&self.client, &self.database).await
    }

    /// The state of the log, without writing to it.
    pub(crate) async fn read_state(&self) -> io::Result<LogState> {
        let row = self.time_and_transactions("").await?;
        self.state_with_position(&row).await
    }

    /// Commits an empty transaction, so that the log up to the returned position can recover the returned time:
    /// PostgreSQL only knows that it has reached a time when it reads a later commit.
    pub(crate) async fn commit_marker(&self) -> io::Result<LogState> {
        // The sleep puts the commit after the time, which is rounded up.
        let commit = format!(", pg_sleep(0.002), {}", marker(&self.database));
        let row = self.time_and_transactions(&commit).await?;
        // A recovery recognizes a drop by its end, and then stops before its beginning.
        query(&self.client, &wait_for_drop(&self.database), &[]).await?;

        let mut state = self.state_with_position(&row).await?;
        state.transactions += 1;
        Ok(state)
    }

    /// Reads the time and the number of transactions, with a statement that has further columns. Transactions are
    /// counted before the time is read.
    async fn time_and_transactions(&self, columns: &str) -> io::Result<Row> {
        let time = "ceil(extract(epoch FROM clock_timestamp()) * 1000)::bigint";
        self.row(&format!("SELECT {time}, {TRANSACTIONS}{columns}")).await
    }

    /// Adds the present end of the log to a time and a number of transactions.
    async fn state_with_position(&self, row: &Row) -> io::Result<LogState> {
        let end_query = "SELECT (pg_current_wal_flush_lsn() - '0/0')::bigint";
        Ok(LogState {
            at: Timestamp(number(row, 0)),
            transactions: number(row, 1),
            position: number(&self.row(end_query).await?, 0),
        })
    }

    /// The head of an archive that ends with this state; none if the server has deleted that part of its log.
    pub(crate) async fn head(&self, state: LogState) -> io::Result<Option<LogHead>> {
        let segment_start = state.position.saturating_sub(1) / self.segment_bytes * self.segment_bytes;
        let tail_start = state.position.saturating_sub(TAIL_BYTES).max(segment_start);
        let bytes = self.read(&self.part_of_log(tail_start..state.position)).await?;
        Ok(bytes.map(|bytes| LogHead {
            lineage: self.lineage.clone(),
            position: state.position,
            tail: Digest::of(&bytes),
            transactions: state.transactions,
        }))
    }

    /// The log between two positions, in the format of the archive.
    pub(crate) fn log(&self, range: Range<u64>) -> Content {
        let reader = self.clone();
        let parts = ranges(range).map(move |range| {
            let reader = reader.clone();
            async move {
                let part = reader.part_of_log(range);
                let bytes =
                    reader.read(&part).await?.filter(|bytes| bytes.len() as u64 == part.length).ok_or_else(|| {
                        io::Error::other("the server deleted a part of its log before it was archived")
                    })?;
                encode(part, &bytes)
            }
        });
        stream::iter(parts).buffered(PARTS_IN_FLIGHT).boxed()
    }

    /// The file and offset of a range of the log that is within one segment.
    fn part_of_log(&self, range: Range<u64>) -> FilePart {
        let high = range.start >> 32;
        let low = range.start & 0xFFFF_FFFF;
        let segment = low / self.segment_bytes;
        FilePart {
            path: format!("pg_wal/{}{high:08X}{segment:08X}", self.timeline_at(range.start)),
            size: self.segment_bytes,
            offset: low % self.segment_bytes,
            length: range.end - range.start,
        }
    }

    /// The bytes of a part, as far as its file has them; none if the file is gone.
    async fn read(&self, part: &FilePart) -> io::Result<Option<Vec<u8>>> {
        let offset = part.offset.cast_signed();
        let length = part.length.cast_signed();
        let read = "SELECT pg_read_binary_file($1, $2, $3, true)";
        let rows = query(&self.client, read, &[&part.path, &offset, &length]).await?;
        Ok(single_row(rows)?.get(0))
    }

    async fn row(&self, statement: &str) -> io::Result<Row> {
        single_row(query(&self.client, statement, &[]).await?)
    }
}

/// An expression that writes the OID of the live database to the log, so that a recovery recognizes its drop.
pub(super) fn marker(database: &str) -> String {
    format!(
        "pg_logical_emit_message(true, concat('{MARKER_PREFIX}', (SELECT oid FROM pg_database WHERE datname = \
         '{database}')), ''::text)"
    )
}

/// A statement that returns when no `DROP DATABASE` is at work that has already marked this database as invalid.
fn wait_for_drop(database: &str) -> String {
    format!(
        "DO $$BEGIN WHILE EXISTS (SELECT FROM pg_database JOIN pg_locks ON classid = pg_database.tableoid \
         AND objid = pg_database.oid WHERE datname = '{database}' AND datconnlimit = -2 \
         AND mode = 'AccessExclusiveLock') LOOP PERFORM pg_sleep(0.05); END LOOP; END$$"
    )
}

/// Splits a range at the multiples of [`PART_BYTES`], which include the ends of segments.
fn ranges(range: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let parts = range.start / PART_BYTES..range.end.div_ceil(PART_BYTES);
    parts.map(move |part| (part * PART_BYTES).max(range.start)..((part + 1) * PART_BYTES).min(range.end))
}

fn encode(mut part: FilePart, bytes: &[u8]) -> io::Result<Bytes> {
    part.length = bytes.len() as u64;
    Ok([&serde_json::to_vec(&part)?[..], b"\n", bytes].concat().into())
}

async fn query(client: &Client, statement: &str, values: &[&(dyn ToSql + Sync)]) -> io::Result<Vec<Row>> {
    let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, "the server does not answer");
    tokio::time::timeout(QUERY_LIMIT, client.query(statement, values))
        .await
        .map_err(timed_out)?
        .map_err(|error| io_error(&error))
}

fn single_row(mut rows: Vec<Row>) -> io::Result<Row> {
    rows.pop().ok_or_else(|| io::Error::other("the server's answer has no row"))
}

/// A `bigint`, or zero if it is negative.
fn number(row: &Row, column: usize) -> u64 {
    u64::try_from(row.get::<_, i64>(column)).unwrap_or_default()
}
