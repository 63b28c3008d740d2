//! Finds the position in the log at which a recovery must stop.
//!
//! PostgreSQL replays everything up to the first commit after a time. But `DROP DATABASE` deletes the files before it
//! commits, so on a quiet server, even a much earlier time would include the drop.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, BufRead as _, BufReader};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use common::wal_archive::{MARKER_PREFIX, position};
use jiff::civil::DateTime;
use tempfile::TempDir;

use crate::runtimes::server::postgres::major_of_data;

/// The length of a segment's name, and the timeline at its beginning.
pub(in crate::runtimes::server) const SEGMENT_DIGITS: usize = 24;
const FIRST_TIMELINE: &str = "00000001";
/// The options of `pg_waldump` that select the records of a [`LogSummary`].
const FILTERS: [&str; 4] = ["--rmgr=Transaction", "--rmgr=Database", "--rmgr=LogicalMessage", "--rmgr=XLOG"];
/// The first major version whose `pg_waldump` takes several of these options. Earlier versions use only the last.
const SEVERAL_FILTERS: u32 = 15;

/// A record that concerns the database with an OID.
#[derive(Clone, Copy, Debug)]
enum Event {
    /// The platform has noted that this is the live database.
    Live(u32),
    Dropped {
        oid: u32,
        transaction: u32,
    },
}

/// The facts that a recovery needs from the log.
#[derive(Debug, Default)]
struct LogSummary {
    /// The position of the last commit up to the time, or 0.
    last_commit: u64,
    has_later_commit: bool,
    /// The position at which the base backup has ended. Before it, the files are not consistent.
    backup_end: Option<u64>,
    /// The positions of the checkpoints.
    checkpoints: BTreeSet<u64>,
    events: BTreeMap<u64, Event>,
}

/// The place in the log at which a recovery must stop.
#[derive(Clone, Copy, Debug)]
pub(in crate::runtimes::server) struct StopPosition {
    pub(in crate::runtimes::server) position: u64,
    /// The position of the last checkpoint up to there, or 0.
    pub(in crate::runtimes::server) last_checkpoint: u64,
}

impl LogSummary {
    /// Adds a record of the log that follows the base backup with this `label`.
    fn add(&mut self, record: &Record<'_>, time: DateTime, label: &str) {
        if let Some(at) = commit_time(record.text) {
            self.has_later_commit |= at > time;
            if !self.has_later_commit {
                self.last_commit = record.position;
            }
        }
        if let Some(start) = record.text.strip_prefix("BACKUP_END ")
            && label.contains(&format!("START WAL LOCATION: {} ", start.trim()))
        {
            self.backup_end.get_or_insert(record.position);
        }
        if record.text.starts_with("CHECKPOINT_ONLINE") || record.text.starts_with("CHECKPOINT_SHUTDOWN") {
            self.checkpoints.insert(record.position);
        }
        self.events.extend(event(record).map(|event| (record.position, event)));
    }

    /// The transaction that drops the database that was live at the time. It may have begun before that time, even if
    /// it deletes the files later.
    fn dropping_transaction(&self) -> Option<u32> {
        let relevant = self
            .events
            .iter()
            .filter(|(position, event)| **position < self.last_commit || matches!(event, Event::Dropped { .. }));
        drop_of_live(relevant.map(|(_, event)| *event))
    }
}

/// The position of the last commit up to a time at which the live database existed. It is not before the position that
/// the data has `reached`, or else the end of its base backup. None if the log ends too early.
pub(in crate::runtimes::server) fn stop_position(
    program: &Path,
    data: &Path,
    time: &str,
    reached: Option<u64>,
) -> io::Result<Option<StopPosition>> {
    let time: DateTime = time.trim_end_matches('Z').parse().map_err(io::Error::other)?;
    let label = if reached.is_some() { String::new() } else { fs::read_to_string(data.join("backup_label"))? };
    let log = Log::open(program, data)?;

    let mut summary = LogSummary::default();
    let filters_per_run = if major_of_data(data)? >= SEVERAL_FILTERS { FILTERS.len() } else { 1 };
    for filters in FILTERS.chunks(filters_per_run) {
        log.find(filters, |record| {
            summary.add(record, time, &label);
            false
        })?;
    }
    if !summary.has_later_commit {
        return Ok(None);
    }

    // A drop changes the catalog long before it deletes the files, but only after the last session has ended.
    let mut stop = summary.last_commit;
    if let Some(transaction) = summary.dropping_transaction()
        && let Some(beginning) = log.find(&[format!("--xid={transaction}").as_str()], |_| true)?
        && beginning < stop
    {
        stop = log.last_commit_before(beginning)?;
    }

    let Some(earliest) = reached.or(summary.backup_end) else { return Ok(None) };
    let position = stop.max(earliest);
    let last_checkpoint = summary.checkpoints.range(..=position).next_back().copied().unwrap_or_default();
    Ok(Some(StopPosition { position, last_checkpoint }))
}

/// The transaction that has dropped the live database, unless another database has replaced it since.
fn drop_of_live(events: impl Iterator<Item = Event>) -> Option<u32> {
    let mut live = None;
    let mut dropping = None;
    for event in events {
        match event {
            Event::Live(oid) if live != Some(oid) => {
                live = Some(oid);
                dropping = None;
            }
            Event::Dropped { oid, transaction } if live == Some(oid) => {
                dropping = Some(transaction);
            }
            Event::Live(_) | Event::Dropped { .. } => {}
        }
    }
    dropping
}

fn event(&Record { text, transaction, .. }: &Record<'_>) -> Option<Event> {
    if let Some(directories) = text.strip_prefix("DROP dir ") {
        let oid = directories.rsplit('/').next()?.trim().parse().ok()?;
        return Some(Event::Dropped { oid, transaction });
    }
    let oid = text.split('"').nth(1)?.strip_prefix(MARKER_PREFIX)?;
    oid.parse().ok().map(Event::Live)
}

fn commit_time(text: &str) -> Option<DateTime> {
    text.strip_prefix("COMMIT ")?.split_once(" UTC")?.0.parse().ok()
}

/// The unpacked log, as `pg_waldump` reads it.
struct Log {
    program: PathBuf,
    /// The first and the last segment.
    range: Vec<PathBuf>,
    _links: TempDir,
}

impl Log {
    /// `pg_waldump` cannot follow a failover, so it gets links that put the newest version of each segment into one
    /// timeline.
    fn open(server: &Path, data: &Path) -> io::Result<Self> {
        let links = tempfile::tempdir()?;

        let mut segments: BTreeMap<PathBuf, PathBuf> = BTreeMap::new();
        for entry in fs::read_dir(data.join("pg_wal"))? {
            let entry = entry?;
            let mut name = entry.file_name().display().to_string();
            if name.len() == SEGMENT_DIGITS && name.is_ascii() {
                name.replace_range(..FIRST_TIMELINE.len(), FIRST_TIMELINE);
                let newest = segments.entry(links.path().join(name)).or_default();
                if entry.path().file_name() > newest.file_name() {
                    *newest = entry.path();
                }
            }
        }

        for (link, segment) in &segments {
            symlink(segment, link)?;
        }
        let ends = [segments.keys().next(), segments.keys().next_back()];
        let range = ends.into_iter().flatten().cloned().collect();
        Ok(Self { program: server.with_file_name("pg_waldump"), range, _links: links })
    }

    /// The position of the last commit before another position, or 0.
    fn last_commit_before(&self, end: u64) -> io::Result<u64> {
        let mut last_commit = 0;
        self.find(&["--rmgr=Transaction"], |record| {
            if record.position < end && commit_time(record.text).is_some() {
                last_commit = record.position;
            }
            record.position >= end
        })?;
        Ok(last_commit)
    }

    /// The position of the first wanted record, among those that options of the program select.
    fn find(&self, filters: &[&str], mut is_wanted: impl FnMut(&Record<'_>) -> bool) -> io::Result<Option<u64>> {
        let mut wanted_position = None;
        let mut reader = Command::new(&self.program)
            .args(filters)
            .args(&self.range)
            .envs([("TZ", "UTC"), ("LC_ALL", "C")])
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;

        for line in reader.stdout.take().into_iter().flat_map(|output| BufReader::new(output).split(b'\n')) {
            if let Some(record) = record(&String::from_utf8_lossy(&line?))
                && is_wanted(&record)
            {
                wanted_position = Some(record.position);
                break;
            }
        }

        // `pg_waldump` reports the end of the log as an error, so its status says nothing.
        reader.kill()?;
        reader.wait()?;
        Ok(wanted_position)
    }
}

struct Record<'a> {
    position: u64,
    transaction: u32,
    text: &'a str,
}

fn record(line: &str) -> Option<Record<'_>> {
    let field = |name| Some(line.split_once(name)?.1.split_once(',')?.0.trim());
    Some(Record {
        position: position(field("lsn: ")?)?,
        transaction: field("tx: ")?.parse().ok()?,
        text: line.split_once("desc: ")?.1,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_drop_of_the_live_database_counts_until_it_is_replaced() {
        let dropped = |oid| Event::Dropped { oid, transaction: oid };
        let events = [Event::Live(1), dropped(7), dropped(1), Event::Live(1), dropped(8), Event::Live(2)];

        let drops = [2, 3, 5, 6].map(|count| drop_of_live(events.into_iter().take(count)));

        assert_eq!(drops, [None, Some(1), Some(1), None]);
    }

    #[test]
    fn drop_that_deletes_its_files_after_the_time_is_found() {
        let log = [
            (0, "BACKUP_END 0/1000028"),
            (0, "BACKUP_END 0/2000028"),
            (7, "MESSAGE transactional, prefix \"paasmaker 16385\"; payload (0 bytes): "),
            (7, "COMMIT 2026-01-01 10:00:00.000000 UTC"),
            (9, "COMMIT 2026-01-01 10:00:02.000000 UTC"),
            (8, "DROP dir 1663/16385"),
            (10, "MESSAGE transactional, prefix \"paasmaker 16400\"; payload (0 bytes): "),
        ];
        let time = "2026-01-01T10:00:01".parse().unwrap();

        let mut summary = LogSummary::default();
        for (position, (transaction, text)) in (1..).zip(log) {
            summary.add(&Record { position, transaction, text }, time, "START WAL LOCATION: 0/2000028 (file 2)");
        }

        assert_eq!((summary.backup_end, summary.last_commit, summary.has_later_commit), (Some(2), 4, true));
        assert_eq!(summary.dropping_transaction(), Some(8));
    }
}
