//! Limits remove the oldest output, and only that of the application that is over them.

use common::api::logs::LogOwner;
use common::time::{Span, Timestamp};
use logs::{StoredLog, enforce_retention};

use crate::support::{owner, store};

const SEGMENT: u64 = 100_000;
const DAY: u64 = 24 * 60 * 60 * 1000;
/// A segment with its one mark.
const STORED: u64 = SEGMENT + 16;

/// A log with one segment on each of these days.
fn daily_log(root: &tempfile::TempDir, owner: &LogOwner, days: std::ops::Range<u64>) -> StoredLog {
    let text = "x".repeat(usize::try_from(SEGMENT).unwrap());
    store(root.path(), owner, SEGMENT, days.map(|day| (day * DAY, text.clone())))
}

fn segments_left(log: &StoredLog) -> Vec<u64> {
    let segments = logs::segments(&log.directory).unwrap();
    segments.iter().map(|segment| segment.start / SEGMENT).collect()
}

#[test]
fn size_limit_of_the_newest_release_applies_to_all_instances_combined() {
    let root = tempfile::tempdir().unwrap();
    let mut newest = owner(1, 3);
    newest.retention.bytes = 3 * STORED;
    let logs = [
        daily_log(&root, &owner(1, 1), 1..3),
        daily_log(&root, &owner(1, 2), 3..5),
        daily_log(&root, &newest, 5..7),
        daily_log(&root, &owner(2, 4), 1..7),
    ];

    enforce_retention(&logs, Timestamp(7 * DAY), u64::MAX).unwrap();

    assert!(!logs[0].directory.exists());
    assert_eq!(segments_left(&logs[1]), [1]);
    assert_eq!(segments_left(&logs[2]), [0, 1]);
    assert_eq!(segments_left(&logs[3]).len(), 6);
}

#[test]
fn old_segments_are_deleted_except_the_active_one() {
    let root = tempfile::tempdir().unwrap();
    let mut owners = [owner(1, 1), owner(1, 2)];
    owners[1].retention.age = Span(3 * DAY);
    let mut logs = [daily_log(&root, &owners[0], 5..9), daily_log(&root, &owners[1], 1..3)];
    logs[1].moves_to = Some(root.path().join("elsewhere"));

    enforce_retention(&logs, Timestamp(10 * DAY), u64::MAX).unwrap();

    assert_eq!(segments_left(&logs[0]), [2, 3]);
    assert_eq!(segments_left(&logs[1]), [1]);
}

#[test]
fn on_a_small_disk_the_largest_logs_shrink() {
    let root = tempfile::tempdir().unwrap();
    let logs = [(1, 10), (2, 2), (3, 8)].map(|(id, end)| daily_log(&root, &owner(id, id), 1..end));

    enforce_retention(&logs, Timestamp(10 * DAY), 7 * STORED).unwrap();

    let remaining = logs.each_ref().map(segments_left);
    assert_eq!(remaining, [vec![6, 7, 8], vec![0], vec![4, 5, 6]]);
}

#[test]
fn lower_limits_apply_only_after_their_release_has_run_for_a_while() {
    let root = tempfile::tempdir().unwrap();
    let mut new_owner = owner(1, 2);
    new_owner.retention.bytes = 2 * STORED;
    new_owner.is_settled = false;
    let mut logs = [daily_log(&root, &owner(1, 1), 1..5), daily_log(&root, &new_owner, 5..6)];
    logs[1].moves_to = Some(root.path().join("elsewhere"));

    logs[1].settle(Timestamp(0)).unwrap();
    enforce_retention(&logs, Timestamp(7 * DAY), u64::MAX).unwrap();
    assert_eq!(segments_left(&logs[0]).len(), 4);

    logs[1].settle(Timestamp(u64::MAX)).unwrap();
    enforce_retention(&logs, Timestamp(7 * DAY), u64::MAX).unwrap();
    assert_eq!(segments_left(&logs[0]), [3]);
    assert!(StoredLog::at(logs[1].directory.clone()).unwrap().owner.is_settled);
}

#[test]
fn log_with_a_damaged_owner_is_limited_only_by_the_disk() {
    let root = tempfile::tempdir().unwrap();
    let directory = daily_log(&root, &owner(1, 1), 1..4).directory;
    std::fs::write(directory.join("owner.json"), "{").unwrap();
    let logs = [StoredLog::at(directory).unwrap()];

    enforce_retention(&logs, Timestamp(100 * DAY), u64::MAX).unwrap();
    assert_eq!(segments_left(&logs[0]), [0, 1, 2]);

    enforce_retention(&logs, Timestamp(100 * DAY), STORED).unwrap();
    assert_eq!(segments_left(&logs[0]), [2]);
}

#[test]
fn limits_of_a_newer_release_apply_to_a_log_with_a_damaged_owner() {
    let root = tempfile::tempdir().unwrap();
    let directory = daily_log(&root, &owner(1, 1), 1..4).directory;
    std::fs::write(directory.join("owner.json"), "{").unwrap();
    let logs = [StoredLog::at(directory).unwrap(), daily_log(&root, &owner(1, 2), 99..100)];

    enforce_retention(&logs, Timestamp(100 * DAY), u64::MAX).unwrap();

    assert!(!logs[0].directory.exists());
    assert_eq!(segments_left(&logs[1]), [0]);
}
