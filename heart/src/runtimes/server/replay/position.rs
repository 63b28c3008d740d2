//! Finds the position in the log at which a recovery must stop, if a time is not exact enough.
//!
//! PostgreSQL replays everything up to the first commit after a time. But `DROP DATABASE` deletes the files before it
//! commits, so on a quiet server, even a much earlier time would include the drop.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead as _, BufReader};
use std::ops::ControlFlow;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use common::wal_archive::{MARKER_PREFIX, position};
use jiff::civil::DateTime;

/// The length of a segment's name, and the timeline at its beginning.
const SEGMENT_DIGITS: usize = 24;
const FIRST_TIMELINE: &str = "00000001";

/// A record that concerns the database with an OID.
#[derive(Clone, Copy, Debug)]
enum Event {
    /// The platform has noted that it is the live one.
    Live(u32),
    Dropped(u32),
}

/// The position of the commit after which a recovery of this time must stop. None if the time itself will do.
pub(super) fn before_drop(program: &Path, data: &Path, time: &str) -> io::Result<Option<u64>> {
    let time: DateTime = time
        .trim_end_matches('Z')
        .parse()
        .map_err(io::Error::other)?;
    let log = Log::open(program, data)?;
    let (mut events, mut transactions) = (BTreeMap::new(), BTreeMap::new());
    for filter in ["--rmgr=Database", "--rmgr=LogicalMessage"] {
        log.read(filter, |record| {
            if let Some(event) = event(record.text) {
                events.insert(record.position, event);
                transactions.insert(record.position, record.transaction);
            }
            ControlFlow::Continue(())
        })?;
        if events.is_empty() {
            return Ok(None);
        }
    }
    // Without a later commit, the log is incomplete, which the server will report.
    let (last_commit, Some(next_commit)) = log.commits_around(|_, at| at > time)? else {
        return Ok(None);
    };
    let Some(mut dropped) = choose(&events, last_commit, next_commit) else {
        return Ok(None);
    };
    // The drop has overwritten the connection limit at its beginning, when no session of the database was left.
    log.read(&format!("--xid={}", transactions[&dropped]), |first| {
        dropped = first.position;
        ControlFlow::Break(())
    })?;
    Ok(Some(
        log.commits_around(|position, _| position > dropped)?.0,
    ))
}

/// The drop of the live database, unless another one has replaced it by the last commit. Earlier releases did not note
/// the live database, so in their log, this is any drop between the two commits.
fn choose(events: &BTreeMap<u64, Event>, last_commit: u64, next_commit: u64) -> Option<u64> {
    let (mut live, mut stop) = (None, None);
    for (&position, &event) in events.range(..next_commit) {
        match event {
            Event::Live(oid) if live.is_none_or(|live| live != oid && position < last_commit) => {
                (live, stop) = (Some(oid), None);
            }
            Event::Dropped(oid) if live.map_or(position > last_commit, |live| live == oid) => {
                stop = stop.or(Some(position));
            }
            Event::Live(_) | Event::Dropped(_) => {}
        }
    }
    stop
}

fn event(text: &str) -> Option<Event> {
    if let Some(directories) = text.strip_prefix("DROP dir ") {
        return directories
            .rsplit('/')
            .next()?
            .trim()
            .parse()
            .ok()
            .map(Event::Dropped);
    }
    let oid = text.split('"').nth(1)?.strip_prefix(MARKER_PREFIX)?;
    oid.parse().ok().map(Event::Live)
}

fn commit_time(text: &str) -> Option<DateTime> {
    text.strip_prefix("COMMIT ")?
        .split_once(" UTC")?
        .0
        .parse()
        .ok()
}

/// The unpacked log, as `pg_waldump` reads it.
struct Log {
    program: PathBuf,
    /// The first and the last segment.
    range: Vec<PathBuf>,
}

impl Log {
    /// The program cannot follow a failover, so it gets links that put the newest version of each segment into one timeline.
    fn open(server: &Path, data: &Path) -> io::Result<Self> {
        let links = data.with_extension("log");
        fs::create_dir(&links)?;
        let mut segments: BTreeMap<PathBuf, PathBuf> = BTreeMap::new();
        for entry in fs::read_dir(data.join("pg_wal"))? {
            let entry = entry?;
            let mut name = entry.file_name().display().to_string();
            if name.len() == SEGMENT_DIGITS && name.is_ascii() {
                name.replace_range(..FIRST_TIMELINE.len(), FIRST_TIMELINE);
                let newest = segments.entry(links.join(name)).or_default();
                if entry.path().file_name() > newest.file_name() {
                    *newest = entry.path();
                }
            }
        }
        for (link, segment) in &segments {
            symlink(segment, link)?;
        }
        let ends = [segments.keys().next(), segments.keys().next_back()];
        Ok(Self {
            program: server.with_file_name("pg_waldump"),
            range: ends.into_iter().flatten().cloned().collect(),
        })
    }

    /// The positions of the last commit that is not too late, and of the first that is.
    fn commits_around(
        &self,
        is_late: impl Fn(u64, DateTime) -> bool,
    ) -> io::Result<(u64, Option<u64>)> {
        let (mut last, mut next) = (0, None);
        self.read("--rmgr=Transaction", |Record { position, text, .. }| {
            match commit_time(text) {
                Some(at) if is_late(position, at) => next = Some(position),
                Some(_) => last = position,
                None => {}
            }
            next.map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(()))
        })?;
        Ok((last, next))
    }

    /// Passes on each record that an option of the program selects.
    fn read(
        &self,
        filter: &str,
        mut visit: impl FnMut(Record<'_>) -> ControlFlow<()>,
    ) -> io::Result<()> {
        let mut reader = Command::new(&self.program)
            .arg(filter)
            .args(&self.range)
            .envs([("TZ", "UTC"), ("LC_ALL", "C")])
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        for line in reader
            .stdout
            .take()
            .into_iter()
            .flat_map(|output| BufReader::new(output).split(b'\n'))
        {
            if let Some(record) = record(&String::from_utf8_lossy(&line?))
                && visit(record).is_break()
            {
                break;
            }
        }
        // It reports the end of the log as an error, so its status says nothing.
        reader.kill()?;
        reader.wait().map(drop)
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
    use super::Event::{Dropped, Live};
    use super::*;

    #[test]
    fn recovery_stops_before_a_drop_only_if_that_loses_no_commit_of_the_live_database() {
        let events = [
            (5, Dropped(6)),
            (10, Live(1)),
            (20, Dropped(7)),
            (30, Dropped(1)),
            (40, Dropped(8)),
            (50, Live(2)),
        ]
        .into();

        let stops = [
            (4, 6),
            (4, 11),
            (12, 21),
            (21, 22),
            (22, 31),
            (41, 42),
            (42, 51),
            (51, 52),
        ]
        .map(|(last, next)| choose(&events, last, next));

        assert_eq!(
            stops,
            [
                Some(5),
                None,
                None,
                None,
                Some(30),
                Some(30),
                Some(30),
                None
            ]
        );
    }
}
