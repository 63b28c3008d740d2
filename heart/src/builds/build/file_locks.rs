//! Samples the locks that the release command of an air-gapped application holds on SQLite databases.
//!
//! SQLite locks fixed bytes of its files, and the kernel lists the locks of each open file. So sampling never opens a
//! database. It avoids `/proc/locks`, because reading that file delays every program on the machine that takes a lock.

use std::fs;
use std::path::Path;

use common::assignment::AssignedBuild;
use common::instance::Failure;
use common::locks::{BlockedAccess, HeldLock, LockTarget, LockTracker, SAMPLE_INTERVAL};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Shared;
use crate::air_gap_records;
use crate::failure::disk_failure;
use crate::machine::directories::WorkDirectory;
use crate::machine::processes::descendants;
use crate::process::kind::ProcessKind;
use crate::process::shim::ProcessRecord;

/// The byte of a database that a writer locks to keep new readers out.
const PENDING_BYTE: u64 = 0x4000_0000;
/// The byte of a database that a writer locks to keep other writers out.
const RESERVED_BYTE: u64 = PENDING_BYTE + 1;
/// The ending of the index of a write-ahead log.
const WAL_INDEX_SUFFIX: &str = "-shm";
/// The byte of that index that the only writer locks.
const WAL_WRITER_BYTE: u64 = 120;

/// Runs the commands of a job. If they are the release command of an air-gapped application, this records their
/// longest lock, even if they fail.
pub(super) async fn run_and_sample(
    heart: &Shared,
    assigned: &AssignedBuild,
    directory: &WorkDirectory,
    cancelled: &CancellationToken,
) -> Result<u64, Failure> {
    let is_air_gapped = assigned.network.as_ref().is_some_and(|network| network.is_air_gapped);
    let is_sampled = is_air_gapped && ProcessKind::of_build(assigned) == ProcessKind::ReleaseCommand;

    let mut tracker = LockTracker::default();
    let result = tokio::select! {
        result = Box::pin(heart.run_commands(assigned, directory, cancelled)) => result,
        never = sample_forever(directory, &mut tracker), if is_sampled => match never {},
    };
    let Some(lock) = tracker.longest().cloned() else {
        return result;
    };

    let file = heart.directories.air_gap_record(assigned.subject.application_id);
    let version = assigned.subject.version;
    let recorded = host::blocking(move || air_gap_records::add_file_lock(&file, version, lock)).await;
    // Without the record, the command would seem to have locked nothing.
    let log_length = result?;
    recorded.map_err(disk_failure("record the locks of the release command"))?;
    Ok(log_length)
}

async fn sample_forever(directory: &WorkDirectory, tracker: &mut LockTracker) -> ! {
    let started = Instant::now();
    let mut ticker = host::ticker(SAMPLE_INTERVAL);
    loop {
        ticker.tick().await;
        let run_directory = directory.run();
        let sample = host::blocking(move || {
            let shim = ProcessRecord::read(&run_directory)?.map(|record| record.shim).filter(|shim| shim.is_alive());
            let processes = shim.map_or_else(Vec::new, |shim| descendants(shim.pid));
            Ok(processes.into_iter().flat_map(locks_of_process).collect::<Vec<HeldLock>>())
        });

        match sample.await {
            Ok(locks) => tracker.record(started.elapsed(), locks),
            Err(error) => tracing::debug!(%error, "could not sample the locks of a release command"),
        }
    }
}

/// The locks of a process on databases. It may end or close a file at any time, and then has no lock there.
fn locks_of_process(pid: u32) -> Vec<HeldLock> {
    let process = Path::new("/proc").join(pid.to_string());
    let mut locks = Vec::new();
    for descriptor in fs::read_dir(process.join("fdinfo")).into_iter().flatten().flatten() {
        let details = fs::read_to_string(descriptor.path()).unwrap_or_default();
        for first_byte in details.lines().filter_map(start_of_write_lock) {
            let path = fs::read_link(process.join("fd").join(descriptor.file_name())).unwrap_or_default();
            if let Some(name) = path.file_name() {
                locks.extend(database_locks(&name.to_string_lossy(), first_byte));
            }
        }
    }
    locks
}

/// The first byte of a write lock, from a line such as `lock: 1: POSIX ADVISORY WRITE 81 fe:00:1234 120 120`.
fn start_of_write_lock(line: &str) -> Option<u64> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let ["lock:", _, _, _, "WRITE", _, _, first_byte, _] = words[..] else {
        return None;
    };
    first_byte.parse().ok()
}

/// The meaning of a write lock that begins at this byte of a file.
fn database_locks(file_name: &str, first_byte: u64) -> Vec<HeldLock> {
    let (database, blocked) = match (file_name.strip_suffix(WAL_INDEX_SUFFIX), first_byte) {
        (Some(database), WAL_WRITER_BYTE) => (database, vec![BlockedAccess::Writes]),
        (None, RESERVED_BYTE) => (file_name, vec![BlockedAccess::Writes]),
        // The transaction has blocked writers before, and that time must continue to count.
        (None, PENDING_BYTE) => (file_name, vec![BlockedAccess::Writes, BlockedAccess::ReadsAndWrites]),
        _ => return Vec::new(),
    };

    // SQLite has no queue, so a client that waits may never get its turn between two transactions.
    let lock = |blocks| HeldLock { target: LockTarget::File(database.to_owned()), blocks, holder: String::new() };
    blocked.into_iter().map(lock).collect()
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::process::{Command, Stdio};

    use testing::{need, require};

    use super::*;

    /// The kinds of access that SQLite blocks after some statements.
    fn blocked_after(statements: &str) -> Vec<BlockedAccess> {
        let directory = tempfile::tempdir().unwrap();
        let mut command = Command::new("sqlite3");
        command.arg("-bail").arg(directory.path().join("shop.db")).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut sqlite = command.spawn().unwrap();
        let mut input = sqlite.stdin.take().unwrap();
        writeln!(input, "CREATE TABLE orders (id); {statements}; SELECT 'done';").unwrap();
        let mut output = BufReader::new(sqlite.stdout.take().unwrap()).lines();
        assert!(output.any(|line| line.unwrap() == "done"));

        let locks = locks_of_process(sqlite.id());

        drop(input);
        sqlite.wait().unwrap();
        assert!(locks.iter().all(|lock| lock.target == LockTarget::File("shop.db".to_owned())), "{locks:?}");
        locks.into_iter().map(|lock| lock.blocks).collect()
    }

    #[test]
    fn locks_of_sqlite_are_recognized_in_both_journal_modes() {
        require(&[need::SQLITE]);
        let cases = [
            ("BEGIN; SELECT * FROM orders", vec![]),
            ("BEGIN; INSERT INTO orders VALUES (1)", vec![BlockedAccess::Writes]),
            ("BEGIN EXCLUSIVE", vec![BlockedAccess::Writes, BlockedAccess::ReadsAndWrites]),
            ("PRAGMA journal_mode = WAL; INSERT INTO orders VALUES (1)", vec![]),
            ("PRAGMA journal_mode = WAL; BEGIN EXCLUSIVE", vec![BlockedAccess::Writes]),
        ];

        for (statements, expected) in cases {
            assert_eq!(blocked_after(statements), expected, "{statements}");
        }
    }
}
