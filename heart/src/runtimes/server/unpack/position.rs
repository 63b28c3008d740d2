//! Finds the position in the log at which a recovery must stop.
//!
//! PostgreSQL replays everything up to the first commit after a time. But `DROP DATABASE` deletes the files before it
//! commits, so on a quiet server, even a much earlier time would include the drop.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead as _, BufReader};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use common::wal_archive::{MARKER_PREFIX, position};
use jiff::civil::DateTime;
use tempfile::TempDir;

/// The length of a segment's name, and the timeline at its beginning.
pub(in crate::runtimes::server) const SEGMENT_DIGITS: usize = 24;
const FIRST_TIMELINE: &str = "00000001";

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

/// The position of the last commit up to a time at which the live database existed, or 0 if the log has none. None if
/// the log has no later commit.
pub(in crate::runtimes::server) fn stop_position(program: &Path, data: &Path, time: &str) -> io::Result<Option<u64>> {
    let time: DateTime = time.trim_end_matches('Z').parse().map_err(io::Error::other)?;
    let log = Log::open(program, data)?;
    let Some(mut stop) = log.last_commit_before(|_, at| at > time)? else {
        return Ok(None);
    };

    let mut events = BTreeMap::new();
    for filter in ["--rmgr=Database", "--rmgr=LogicalMessage"] {
        log.find(filter, |record| {
            events.extend(event(record).map(|event| (record.position, event)));
            record.position > stop
        })?;
    }

    // A drop changes the catalog long before it deletes the files, but only after the last session has ended.
    if let Some(transaction) = drop_of_live(events.range(..stop).map(|(_, event)| *event))
        && let Some(beginning) = log.find(&format!("--xid={transaction}"), |_| true)?
    {
        stop = log.last_commit_before(|position, _| position > beginning)?.unwrap_or(stop);
    }

    Ok(Some(stop))
}

/// The position at which the base backup has ended. Before it, the files are not consistent.
pub(in crate::runtimes::server) fn consistent_position(program: &Path, data: &Path) -> io::Result<Option<u64>> {
    let label = fs::read_to_string(data.join("backup_label"))?;
    let is_this_backup = |start: &str| label.contains(&format!("START WAL LOCATION: {} ", start.trim()));
    let is_its_end = |record: &Record<'_>| record.text.strip_prefix("BACKUP_END ").is_some_and(is_this_backup);
    Log::open(program, data)?.find("--rmgr=XLOG", is_its_end)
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

    /// The position of the commit that precedes the first late commit, or 0. None if no commit is late.
    fn last_commit_before(&self, is_late: impl Fn(u64, DateTime) -> bool) -> io::Result<Option<u64>> {
        let mut previous = 0;
        let mut current = 0;
        let late = self.find("--rmgr=Transaction", |record| {
            commit_time(record.text).is_some_and(|at| {
                previous = current;
                current = record.position;
                is_late(record.position, at)
            })
        })?;
        Ok(late.map(|_| previous))
    }

    /// The position of the first wanted record, among those that an option of the program selects.
    fn find(&self, filter: &str, mut is_wanted: impl FnMut(&Record<'_>) -> bool) -> io::Result<Option<u64>> {
        let mut wanted_position = None;
        let mut reader = Command::new(&self.program)
            .arg(filter)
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
}
