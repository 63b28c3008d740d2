//! Removes the oldest output of applications whose logs are too large or too old.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use common::application::LogRetention;
use common::id::{ApplicationId, InstanceId};
use common::time::{Span, Timestamp};
use host::remove_if_present;

use crate::segments::{Segment, segments};
use crate::stored::{OWNER_FILE, StoredLog};
use crate::times::last_time;

/// The least that a segment counts as, which limits the number of files if instances fail again and again.
const SEGMENT_MIN_BYTES: u64 = 64 << 10;
/// All logs together get one part in this many of their disk, whatever applications ask for.
const DISK_PARTS: u64 = 10;

/// Logs leave this much of a disk free, or their share of a small disk.
const RESERVE_MAX_BYTES: u64 = 2 << 30;

/// The bytes that all logs on the disk of this directory may take.
pub fn disk_share(directory: &Path) -> u64 {
    host::byte_space(directory).map_or(u64::MAX, |disk| (disk.used + disk.free) / DISK_PARTS)
}

/// True if logs should not grow on the disk of this directory, because the rest is needed for more important data.
pub fn is_disk_low(directory: &Path) -> bool {
    let reserve = disk_share(directory).min(RESERVE_MAX_BYTES);
    host::free_bytes(directory).is_some_and(|free| free < reserve)
}

/// A segment with its age and size.
struct SizedSegment {
    segment: Segment,
    time: Timestamp,
    bytes: u64,
    /// True if a shim may still write to it.
    is_open: bool,
}

/// Applies the limits of each application. If the logs still take more than `budget`, the largest logs shrink to the
/// same size. Copies from different nodes are limited separately, like their originals. So are the logs of
/// the commands of crons.
///
/// # Errors
/// If a log cannot be read or removed.
pub fn enforce_retention(logs: &[StoredLog], now: Timestamp, budget: u64) -> io::Result<()> {
    let mut by_application: BTreeMap<_, Vec<&StoredLog>> = BTreeMap::new();
    for log in logs {
        let key = (log.owner.application, log.owner.node, log.owner.is_command);
        by_application.entry(key).or_default().push(log);
    }

    let newest_damaged = report_damaged_owners(logs);
    let mut applications = Vec::new();
    for ((application, _, _), logs) in &by_application {
        let retention = retention_of(logs, newest_damaged.get(application).copied());
        let mut sized_segments = Vec::new();
        for log in logs {
            match measure(log) {
                // The log has just moved or rotated; the next round will see it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                measured => sized_segments.extend(measured?),
            }
        }

        sized_segments.sort_by_key(|sized| Reverse((sized.time, sized.segment.start)));
        let bytes: u64 = sized_segments.iter().map(|sized| sized.bytes).sum();
        applications.push((bytes.min(retention.bytes), retention.age, sized_segments));
    }

    applications.sort_by_key(|(bytes, _, _)| *bytes);
    let mut budget = budget;
    let mut remaining = applications.len() as u64;
    for (bytes, age, newest_first) in applications {
        let allowed = bytes.min(budget / remaining);
        budget -= allowed;
        remaining -= 1;

        let mut total = 0;
        for sized in newest_first {
            total += sized.bytes;
            if !sized.is_open && (total > allowed || now.since(sized.time) > age) {
                sized.segment.remove()?;
            }
        }
    }

    for log in logs.iter().filter(|log| log.moves_to.is_none()) {
        if segments(&log.directory)?.is_empty() {
            remove_if_present(&log.directory)?;
        }
    }

    Ok(())
}

/// Warns about each log whose owner is unreadable, and returns the newest such instance of each application.
fn report_damaged_owners(logs: &[StoredLog]) -> BTreeMap<ApplicationId, InstanceId> {
    let mut newest_damaged = BTreeMap::new();
    for log in logs.iter().filter(|log| log.is_owner_damaged) {
        tracing::warn!(
            file = %log.directory.join(OWNER_FILE).display(),
            "could not read the limits of a log, so old lines may be kept: delete the file to use the default limits"
        );
        let newest = newest_damaged.entry(log.owner.application).or_insert(log.owner.instance);
        *newest = log.owner.instance.max(*newest);
    }
    newest_damaged
}

/// The most generous limits of the newest settled instance and of the instances after it. If any of these limits are
/// unreadable, only the budget of the disk applies.
fn retention_of(logs: &[&StoredLog], newest_damaged: Option<InstanceId>) -> LogRetention {
    let owners = logs.iter().map(|log| &log.owner);
    let newest_settled = owners.clone().filter(|owner| owner.is_settled).map(|owner| owner.instance).max();
    if newest_damaged > newest_settled {
        return LogRetention { bytes: u64::MAX, age: Span(u64::MAX) };
    }

    owners
        .filter(|owner| Some(owner.instance) >= newest_settled)
        .map(|owner| owner.retention)
        .reduce(|widest, next| LogRetention { bytes: widest.bytes.max(next.bytes), age: widest.age.max(next.age) })
        .unwrap_or_default()
}

fn measure(log: &StoredLog) -> io::Result<Vec<SizedSegment>> {
    let log_segments = segments(&log.directory)?;
    let last_start = log_segments.last().map(|last| last.start);

    let measure = |segment: Segment| {
        let marks_bytes = fs::metadata(segment.times_path()).map_or(0, |file| file.len());
        Ok(SizedSegment {
            time: last_time(&segment)?,
            bytes: (fs::metadata(&segment.path)?.len() + marks_bytes).max(SEGMENT_MIN_BYTES),
            is_open: log.moves_to.is_some() && last_start == Some(segment.start),
            segment,
        })
    };
    log_segments.into_iter().map(measure).collect()
}
