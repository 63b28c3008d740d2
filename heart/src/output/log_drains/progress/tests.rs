//! The lines that a drain gets, and those that count as lost.

use std::fs;

use common::id::LogDrainId;
use common::time::Timestamp;
use tempfile::TempDir;

use super::*;
use crate::tests::samples;

/// A drain that was added when instance 1 was the newest.
struct Drain {
    assigned: AssignedLogDrain,
    progress: Progress,
    directories: Directories,
    _data: TempDir,
}

impl Drain {
    fn new() -> Self {
        let data = tempfile::tempdir().unwrap();
        let assigned = AssignedLogDrain {
            id: LogDrainId(1),
            application: samples::instance(1).subject.application_id,
            url: Secret::default(),
            newest_instance: InstanceId(1),
            added: Timestamp(u64::MAX),
        };
        Self {
            progress: Progress::new(&assigned),
            assigned,
            directories: Directories::new(data.path().to_owned()),
            _data: data,
        }
    }

    fn assign(&mut self, instances: &[u64]) {
        let instances = instances.iter().copied().map(samples::instance);
        let assignment = samples::assignment(instances.collect());
        self.progress.follow(&assignment, &self.assigned, &self.directories);
    }

    /// Replaces an instance's log by one segment.
    fn write(&self, instance: u64, start: u64, text: &str) {
        let live_log = self.directories.instance(InstanceId(instance)).log();
        host::remove_if_present(&live_log).unwrap();
        fs::create_dir_all(&live_log).unwrap();
        fs::write(log::segment_path(&live_log, start), text).unwrap();
    }

    fn remove(&self, instance: u64) {
        let directory = self.directories.instance(InstanceId(instance));
        let kept_logs = self.directories.kept_logs();
        kept_logs.keep(self.progress.application, InstanceId(instance), &directory.log()).unwrap();
        fs::remove_dir_all(directory.root()).unwrap();
    }

    fn send(&mut self) -> Vec<String> {
        let batch = self.progress.next_batch(&self.directories).unwrap();
        self.progress.advance(&batch);
        batch.into_iter().flat_map(|excerpt| excerpt.lines).map(|line| line.text).collect()
    }
}

#[test]
fn a_new_drain_skips_earlier_output_but_gets_all_of_a_new_instance() {
    let mut drain = Drain::new();
    drain.write(1, 0, "old\nhal");
    drain.write(2, 0, "first\n");

    drain.assign(&[1, 2]);
    drain.write(1, 0, "old\nhalf\n");

    assert_eq!(drain.send(), ["half", "first"]);
    assert!(drain.send().is_empty());
}

#[test]
fn rotated_output_is_counted_as_lost_once_however_often_sending_fails() {
    let mut drain = Drain::new();
    drain.assign(&[2]);
    drain.write(2, 100, "late\n");

    for _ in 0..3 {
        drain.progress.next_batch(&drain.directories).unwrap();
    }
    drain.assign(&[2]);

    let status = &drain.progress.status;
    assert_eq!((status.lost_bytes, status.waiting_bytes), (100, 5));
    assert_eq!(drain.send(), ["late"]);
}

#[test]
fn log_of_a_removed_instance_is_sent_in_full_unless_it_was_deleted() {
    let mut drain = Drain::new();
    drain.write(2, 0, "one\nunfinished");
    drain.write(3, 0, "deleted\n");
    drain.assign(&[2, 3]);

    drain.assign(&[]);
    drain.remove(2);
    fs::remove_dir_all(drain.directories.instance(InstanceId(3)).root()).unwrap();

    assert_eq!(drain.send(), ["one", "unfinished"]);
    assert!(drain.send().is_empty() && drain.progress.cursors.is_empty());
    assert_eq!(drain.progress.status.lost_bytes, 8);
}

#[test]
fn a_busy_instance_does_not_starve_the_others() {
    let mut drain = Drain::new();
    drain.write(2, 0, &"busy\n".repeat(3 * BATCH_LINES));
    drain.write(3, 0, "quiet\n");
    drain.assign(&[2, 3]);

    let batches = [(); 5].map(|()| drain.send());

    assert_eq!(batches[1][0], "quiet");
    let lengths = batches.map(|batch| batch.len());
    assert_eq!(lengths, [BATCH_LINES, BATCH_LINES, BATCH_LINES, 1, 0]);
}

#[test]
fn node_that_learns_of_a_drain_late_sends_the_backlog() {
    let mut drain = Drain::new();
    drain.assigned.added = Timestamp(2000);
    drain.write(1, 0, "");
    let live_log = drain.directories.instance(InstanceId(1)).log();
    let mut times = logs::TimeWriter::open(&logs::Segment::at(&live_log, 0)).unwrap();
    times.record(0, Timestamp(1000)).unwrap();
    times.record(7, Timestamp(3000)).unwrap();
    fs::write(log::segment_path(&live_log, 0), "before\nafter\n").unwrap();

    drain.assign(&[1]);

    assert_eq!(drain.send(), ["after"]);
}

#[test]
fn failures_end_when_nothing_is_left_to_send_from_this_node() {
    let mut drain = Drain::new();
    drain.assign(&[2]);
    drain.progress.status.failures = 8;

    drain.assign(&[]);

    assert!(drain.send().is_empty());
    assert_eq!(drain.progress.status.failures, 0);
}

/// S17
#[test]
fn secret_that_an_older_shim_has_logged_is_masked_also_after_a_restart_of_the_heart() {
    let mut drain = Drain::new();
    let mut instance = samples::instance(2);
    instance.env.insert("API_KEY".to_owned(), "sesame".to_owned());
    let assignment = samples::assignment(vec![instance]);
    drain.progress.follow(&assignment, &drain.assigned, &drain.directories);
    drain.write(2, 0, "the key is sesame\n");

    let saved = serde_json::to_string(&drain.progress).unwrap();
    drain.progress = serde_json::from_str(&saved).unwrap();
    let before_the_assignment = drain.send();
    drain.progress.follow(&assignment, &drain.assigned, &drain.directories);

    assert!(!saved.contains("sesame"));
    assert!(before_the_assignment.is_empty());
    assert_eq!(drain.send(), ["the key is •••"]);
}
