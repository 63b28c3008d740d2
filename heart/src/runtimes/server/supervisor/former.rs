//! Finds out whether a former primary can follow its successor, and which of its data the successor lacks.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;
use std::process::Stdio;

use common::replication::Lineage;
use common::wal_archive::position;
use host::{blocking, remove_if_present, sync_directory};

use super::member::{FORCED_FILE, Member, standby_signal};
use crate::runtimes::server::log;
use crate::runtimes::server::postgres::{
    CONTROL_FILE, LIVE_DIRECTORY, SYSTEM_IDENTIFIER_LABEL, check_shut_down, control_field, tool_command,
};

/// The most bytes between the start of a checkpoint's record and the next record, with the header of a page.
const CHECKPOINT_MAX_BYTES: u64 = 200;
/// The length of a log segment's name, and of the timeline at its beginning.
const SEGMENT_DIGITS: usize = 24;
const TIMELINE_DIGITS: usize = 8;

/// The relation of a former primary's data to its successor's data.
#[derive(Debug, PartialEq, Eq)]
enum Divergence {
    /// The successor has continued exactly where this server stopped.
    None,
    /// This many commits did not reach the successor.
    Commits(usize),
    /// The data is not from a predecessor of that server.
    Unrelated,
}

/// Turns the data of a former primary into a standby's data. Returns false if the data must be replaced instead. Data
/// of a forced server, or that may be of another database than the primary's, is set aside for good.
pub(super) async fn rejoin(member: &Member, successor: &Lineage) -> io::Result<bool> {
    let data = &member.settings.data;
    let live = member.live_dir();
    let is_replaced = is_superseded(&live, successor);
    let is_foreign = !is_replaced && may_be_foreign(&live, &successor.system);
    if live.exists() && (is_foreign || member.is_forced()) {
        let name = format!("{LIVE_DIRECTORY}.kept-{}", member.role().epoch);
        fs::rename(&live, data.join(&name))?;
        log(&format!("this server has data that the primary may lack: keeping it in `{name}`"));
    }
    remove_if_present(&data.join(FORCED_FILE))?;
    sync_directory(data)?;

    if is_replaced || !live.exists() || standby_signal(&live).exists() {
        return Ok(false);
    }

    let path = live.clone();
    let successor = successor.clone();
    match blocking(move || compare(&path, &successor)).await {
        Ok(Divergence::None) => {
            // Nothing advances replication slots on a standby, so they would keep its log forever.
            for slot in fs::read_dir(live.join("pg_replslot"))? {
                remove_if_present(&slot?.path())?;
            }
            File::create(standby_signal(&live))?;
            sync_directory(&live)?;
            log("the new primary has all commits of this server: dropping 0 unacknowledged commits");
            return Ok(true);
        }
        Ok(Divergence::Commits(count)) => {
            log(&format!("this server was replaced as the primary: dropping {count} unacknowledged commits"));
        }
        Ok(Divergence::Unrelated) => {
            log("this machine has an outdated copy of the data, which will be replaced");
        }
        Err(error) => log(&format!("could not count the unacknowledged commits that will be dropped: {error}")),
    }
    Ok(false)
}

/// True for data that a restore has replaced on the primary, which keeps that data itself. A former primary has such
/// data if the restore ran after a failover.
pub(super) fn is_superseded(data: &Path, primary: &Lineage) -> bool {
    if primary.replaced.is_empty() {
        return false;
    }
    control_field(data, SYSTEM_IDENTIFIER_LABEL)
        .is_ok_and(|own| own != primary.system && primary.replaced.contains(&own))
}

/// True if the data is of another database than `system`, or if it is a former primary's and cannot be checked.
fn may_be_foreign(data: &Path, system: &str) -> bool {
    if matches!(data.join(CONTROL_FILE).try_exists(), Ok(false)) {
        return false;
    }

    match control_field(data, SYSTEM_IDENTIFIER_LABEL) {
        Ok(own_system) => own_system != system,
        Err(error) => {
            log(&format!("could not check which database this server's data belongs to: {error}"));
            // A standby has no writes of its own, so its damaged copy is replaced.
            !standby_signal(data).exists()
        }
    }
}

fn compare(data: &Path, successor: &Lineage) -> io::Result<Divergence> {
    let timeline = newest_timeline(data)?;
    let Some(fork) = end_of_timeline(&successor.history, timeline) else {
        return Ok(Divergence::Unrelated);
    };

    // Without these fields, a clean handover cannot be proven, so the commits are counted instead.
    let checkpoint = control_field(data, "Latest checkpoint location:").ok().as_deref().and_then(position);
    let distance = position(fork).zip(checkpoint).and_then(|(fork, checkpoint)| fork.checked_sub(checkpoint));
    let has_handed_over = distance.is_some_and(|bytes| (1..=CHECKPOINT_MAX_BYTES).contains(&bytes));
    if has_handed_over && check_shut_down(data).is_ok() {
        return Ok(Divergence::None);
    }

    let mut dump = tool_command(data, "pg_waldump")?
        .args(["--rmgr=Transaction", "--start", fork, "--timeline", &timeline.to_string(), "--path"])
        .arg(data.join("pg_wal"))
        .stdout(Stdio::piped())
        .spawn()?;
    let records =
        dump.stdout.take().into_iter().flat_map(|output| BufReader::new(output).lines().map_while(Result::ok));
    let count = records.filter(|record| record.contains("desc: COMMIT")).count();

    // `pg_waldump` reports the end of the log as an error, so its status is ignored.
    dump.wait()?;
    Ok(Divergence::Commits(count))
}

/// The timeline that the data was last written in. Its last checkpoint may be from an earlier timeline.
fn newest_timeline(data: &Path) -> io::Result<u32> {
    let mut newest = 0;
    for entry in fs::read_dir(data.join("pg_wal"))? {
        let name = entry?.file_name().display().to_string();
        if name.len() == SEGMENT_DIGITS
            && let Some(digits) = name.get(..TIMELINE_DIGITS)
            && let Ok(timeline) = u32::from_str_radix(digits, 16)
        {
            newest = newest.max(timeline);
        }
    }
    Ok(newest)
}

/// The position at which a history file says that a timeline was left.
fn end_of_timeline(history: &str, timeline: u32) -> Option<&str> {
    history.lines().find_map(|line| {
        let mut fields = line.split_whitespace();
        if fields.next()?.parse() == Ok(timeline) { fields.next() } else { None }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_records_where_each_earlier_timeline_ended() {
        let history = "1\t0/3000148\tno recovery target specified\n\n10\tA/50\tno recovery target specified\n";

        assert_eq!(end_of_timeline(history, 1).and_then(position), Some(0x300_0148));
        assert_eq!(end_of_timeline(history, 10).and_then(position), Some(0xA_0000_0050));
        assert_eq!(end_of_timeline(history, 11), None);
    }

    #[test]
    fn data_with_an_unreadable_control_file_may_be_foreign() {
        let empty = tempfile::tempdir().unwrap();
        let damaged = tempfile::tempdir().unwrap();
        fs::create_dir(damaged.path().join("global")).unwrap();
        fs::write(damaged.path().join(CONTROL_FILE), "damaged").unwrap();

        assert!(may_be_foreign(damaged.path(), "1"));
        assert!(!may_be_foreign(empty.path(), "1"));
    }

    #[test]
    fn damaged_copy_of_a_standby_is_not_set_aside() {
        let data = tempfile::tempdir().unwrap();
        fs::create_dir(data.path().join("global")).unwrap();
        fs::write(data.path().join(CONTROL_FILE), "damaged").unwrap();
        File::create(standby_signal(data.path())).unwrap();

        assert!(!may_be_foreign(data.path(), "1"));
    }
}
