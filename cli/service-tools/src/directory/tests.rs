//! Restores, imports and copies of directories, including interrupted ones.

use std::fs::{self, File, Permissions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use rusqlite::Connection;
use testing::{need, require};

use super::archive;
use super::export::{self, FileFault};
use super::kept::KeptFiles;
use super::merge::merge;
use super::sqlite::Writers;
use crate::error::ToolError;

/// Writes files with their names as content.
fn write(directory: &Path, names: &[&str]) {
    for name in names {
        let path = directory.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, name).unwrap();
    }
}

/// The names in a directory.
fn names(directory: &Path) -> Vec<String> {
    let mut names: Vec<String> =
        fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

fn pack(directory: &Path) -> Vec<u8> {
    let mut archive = Vec::new();
    export::pack(directory, Writers::Running, &mut archive).unwrap().into_warnings(None).unwrap();
    archive
}

fn never(_: &Path) -> Result<(), ToolError> {
    unreachable!("nothing is unpacked twice")
}

#[test]
fn replaced_files_are_kept_and_can_be_restored() {
    let temp_dir = tempfile::tempdir().unwrap();
    let live = temp_dir.path().join("uploads");
    write(&live, &["both", "old/file"]);
    fs::set_permissions(&live, Permissions::from_mode(0o750)).unwrap();
    let files = KeptFiles::open(&live).unwrap();

    let fill = |new: &Path| {
        write(new, &["both", "new"]);
        fs::set_permissions(new, Permissions::from_mode(0o2775)).unwrap();
        Ok(())
    };
    files.load(6, fill).unwrap();
    files.load(6, never).unwrap();
    files.swap(6, 7).unwrap();

    assert_eq!(names(&live), ["both", "new"]);
    assert_eq!(names(&files.replaced_path(7)), ["both", "old"]);
    assert_eq!(fs::metadata(&live).unwrap().mode() & 0o7777, 0o2775);

    files.swap(7, 8).unwrap();
    files.swap(7, 8).unwrap();

    assert_eq!(names(&live), ["both", "old"]);
    assert_eq!(fs::metadata(&live).unwrap().mode() & 0o7777, 0o750);
    assert_eq!(names(files.replaced_path(8).parent().unwrap()), ["8"]);

    files.discard(8).unwrap();
    files.discard(8).unwrap();
    assert_eq!(names(files.replaced_path(8).parent().unwrap()), [""; 0]);
}

#[test]
fn restore_that_was_killed_after_any_step_can_be_completed_or_undone() {
    let old = ["a", "b", "c"];
    let new = ["b", "c", "d"];
    for steps in 0..=6 {
        for is_completed in [true, false] {
            let temp_dir = tempfile::tempdir().unwrap();
            let live = temp_dir.path().join("uploads");
            write(&live, &old);
            let files = KeptFiles::open(&live).unwrap();
            let state = |name: &str| files.replaced_path(9).with_file_name(name);
            let [incoming, outgoing] = ["9.new", "9.old"].map(state);

            write(&incoming, &new);
            fs::create_dir(&outgoing).unwrap();
            for name in old.iter().take(steps) {
                fs::rename(live.join(name), outgoing.join(name)).unwrap();
            }
            if steps >= 3 {
                fs::rename(&incoming, state("9.entering")).unwrap();
            }
            for name in new.iter().take(steps.saturating_sub(3)) {
                fs::rename(state("9.entering").join(name), live.join(name)).unwrap();
            }

            let remaining: &[&str] = if is_completed {
                files.swap(8, 9).unwrap();
                assert_eq!(names(&live), new, "after {steps} steps");
                assert_eq!(names(&files.replaced_path(9)), old);
                &["9"]
            } else {
                files.discard(9).unwrap();
                assert_eq!(names(&live), old, "after {steps} steps");
                &[]
            };
            assert_eq!(names(files.replaced_path(9).parent().unwrap()), remaining);
        }
    }
}

#[test]
fn restore_replaces_read_only_folders_and_changes_nothing_if_a_step_fails() {
    require(&[need::ROOT]);
    const NOBODY: u32 = 65_534;
    let temp_dir = tempfile::tempdir().unwrap();
    fs::set_permissions(temp_dir.path(), Permissions::from_mode(0o777)).unwrap();
    let live = temp_dir.path().join("uploads");
    // Root may rename everything. This changes the user of this thread only.
    let worker = std::thread::spawn(move || {
        nix::unistd::setfsuid(nix::unistd::Uid::from_raw(NOBODY));
        write(&live, &["cache/module/file", "other"]);
        fs::set_permissions(live.join("cache"), Permissions::from_mode(0o500)).unwrap();
        let files = KeptFiles::open(&live).unwrap();
        let fill = |new: &Path| {
            write(new, &["new/file"]);
            fs::set_permissions(new.join("new"), Permissions::from_mode(0o500)).unwrap();
            Ok(())
        };

        files.load(0, fill).unwrap();
        files.swap(0, 1).unwrap();
        assert_eq!(names(&live), ["new"]);
        for folder in [live.join("new"), files.replaced_path(1).join("cache")] {
            assert_eq!(fs::metadata(folder).unwrap().mode() & 0o777, 0o500);
        }
        (live, files)
    });
    let (live, files) = worker.join().unwrap();

    write(&live, &["of-root/file"]);
    let failing = std::thread::spawn(move || {
        nix::unistd::setfsuid(nix::unistd::Uid::from_raw(NOBODY));
        let fill = |new: &Path| {
            write(new, &["newer"]);
            Ok(())
        };
        files.load(2, fill).unwrap();
        (files.swap(2, 3), files)
    });
    let (result, files) = failing.join().unwrap();

    assert_eq!(result.unwrap_err().kind(), io::ErrorKind::PermissionDenied);
    assert_eq!(names(&live), ["new", "of-root"]);
    assert_eq!(names(files.replaced_path(2).parent().unwrap()), ["1", "2"]);
}

#[test]
fn archive_keeps_modes_times_links_and_holes_and_is_refused_if_truncated() {
    let temp_dir = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| temp_dir.path().join(name));
    write(&old, &["shared/file", "program", "closed/deep/file"]);
    fs::hard_link(old.join("program"), old.join("shared/same")).unwrap();
    symlink("/nowhere", old.join("link")).unwrap();
    let mut sparse = File::create(old.join("sparse")).unwrap();
    sparse.seek(SeekFrom::Start(100 << 20)).unwrap();
    sparse.write_all(b"end").unwrap();
    let _socket = UnixListener::bind(old.join("socket")).unwrap();
    for (name, mode) in
        [("shared", 0o2775), ("program", 0o4755), ("closed/deep", 0o500), ("closed", 0o1500), ("", 0o770)]
    {
        fs::set_permissions(old.join(name), Permissions::from_mode(mode)).unwrap();
    }

    let archive = pack(&old);
    fs::create_dir(&new).unwrap();
    archive::unpack(&archive[..], &new).unwrap();

    for name in ["shared", "program", "closed/deep", "closed", "", "sparse"] {
        let [old, new] = [&old, &new].map(|directory| fs::metadata(directory.join(name)).unwrap());
        assert_eq!((old.mode(), old.mtime()), (new.mode(), new.mtime()), "{name}");
    }
    assert_eq!(names(&new), ["closed", "link", "program", "shared", "sparse"]);
    assert_eq!(fs::metadata(new.join("program")).unwrap().nlink(), 2);
    assert!(fs::metadata(new.join("sparse")).unwrap().blocks() < 1000);

    for cut in (0..archive.len()).step_by(97) {
        let scratch = tempfile::tempdir().unwrap();
        assert!(archive::unpack(&archive[..cut], scratch.path()).is_err(), "{cut}");
    }

    let mut plain = Vec::new();
    flate2::read::GzDecoder::new(&archive[..]).read_to_end(&mut plain).unwrap();
    let end = plain.iter().rposition(|byte| *byte != 0).unwrap();
    let cut = &plain[..end.next_multiple_of(512)];
    let error = archive::unpack(cut, tempfile::tempdir().unwrap().path()).unwrap_err();
    assert!(error.reason.contains("incomplete"), "{}", error.reason);
}

#[test]
fn import_changes_only_what_the_archive_names() {
    let temp_dir = tempfile::tempdir().unwrap();
    let [live, new, aside] = ["live", "new", "aside"].map(|name| temp_dir.path().join(name));
    fs::create_dir(&aside).unwrap();
    write(&live, &["kept", "both/kept", "both/replaced", "site.db-wal", "link"]);
    fs::set_permissions(live.join("both"), Permissions::from_mode(0o2700)).unwrap();
    write(&new, &["both/replaced", "both/new", "added/file"]);
    fs::write(new.join("both/replaced"), "newer").unwrap();
    let database = Connection::open(new.join("site.db")).unwrap();
    database.execute_batch("CREATE TABLE t (a)").unwrap();

    merge(&new, &live, &aside).unwrap();

    assert_eq!(names(&live), ["added", "both", "kept", "link", "site.db"]);
    assert_eq!(names(&live.join("both")), ["kept", "new", "replaced"]);
    assert_eq!(fs::read_to_string(live.join("both/replaced")).unwrap(), "newer");
    assert_eq!(fs::metadata(live.join("both")).unwrap().mode() & 0o7777, 0o2700);

    fs::remove_dir_all(&new).unwrap();
    write(&new, &["another", "both"]);
    let error = merge(&new, &live, &aside).unwrap_err();
    assert!(error.reason.contains("`both` is a file"), "{}", error.reason);
    assert_eq!(names(&live), ["added", "both", "kept", "link", "site.db"]);
}

/// The variable with the database in which a process of this program counts until it is killed.
const COUNTER_DATABASE_VARIABLE: &str = "PM_TEST_COUNTING";

/// Commits one number after the other, and records the last one.
fn count(directory: &Path) {
    let writer = Connection::open(directory.join("db/counts")).unwrap();
    writer.busy_timeout(Duration::from_secs(60)).unwrap();
    for number in 1..u32::MAX {
        // If all rows were large, each backup would take longer than the one before, and let even more rows in.
        let insert = "INSERT INTO counts VALUES (?1, randomblob(iif(?1 < 1000, 3000, 1)))";
        writer.execute(insert, [number]).unwrap();
        fs::write(directory.join("count.new"), number.to_string()).unwrap();
        fs::rename(directory.join("count.new"), directory.join("count")).unwrap();
    }
}

#[test]
fn backup_has_every_transaction_that_an_application_committed_before() {
    if let Some(directory) = std::env::var_os(COUNTER_DATABASE_VARIABLE) {
        return count(Path::new(&directory));
    }
    for mode in ["DELETE", "WAL"] {
        let temp_dir = tempfile::tempdir().unwrap();
        let live = temp_dir.path().join("live");
        fs::create_dir_all(live.join("db")).unwrap();
        let database = Connection::open(live.join("db/counts")).unwrap();
        let table = format!("PRAGMA journal_mode = {mode}; CREATE TABLE counts (number, text);");
        database.execute_batch(&table).unwrap();
        drop(database);

        // Closing a file releases all locks that this process has on it, including those of SQLite.
        let test_name = "backup_has_every_transaction_that_an_application_committed_before";
        let mut counting = Command::new(std::env::current_exe().unwrap())
            .arg(test_name)
            .env(COUNTER_DATABASE_VARIABLE, &live)
            .stdout(Stdio::null())
            .spawn()
            .unwrap();

        for round in 0..10 {
            let committed = || fs::read_to_string(live.join("count")).ok()?.parse::<u32>().ok();
            let before = loop {
                if let Some(count) = committed().filter(|count| *count > round) {
                    break count;
                }
                std::thread::yield_now();
            };

            let archive = pack(&live);
            let new = temp_dir.path().join(round.to_string());
            fs::create_dir(&new).unwrap();
            archive::unpack(&archive[..], &new).unwrap();

            assert_eq!(names(&new.join("db")), ["counts"]);
            let copy = Connection::open(new.join("db/counts")).unwrap();
            let query = "SELECT count(*), max(number) FROM counts";
            let (count, last): (u32, u32) = copy.query_row(query, [], |row| Ok((row.get(0)?, row.get(1)?))).unwrap();
            assert!(count == last && last >= before, "{count} {last} {before}");
        }

        counting.kill().unwrap();
        counting.wait().unwrap();
    }
}

#[test]
fn damaged_and_intact_databases_come_back_with_their_bytes() {
    let temp_dir = tempfile::tempdir().unwrap();
    let live = temp_dir.path().join("live");
    write(&live, &["invoice"]);
    let upload = "PRAGMA journal_mode = WAL; CREATE TABLE a (b); CREATE TABLE c (d); INSERT INTO a VALUES (1);";
    Connection::open(live.join("up?load%.db")).unwrap().execute_batch(upload).unwrap();
    let path = live.join("site.db");
    let database = Connection::open(&path).unwrap();
    let fill = "CREATE TABLE t (a); INSERT INTO t SELECT randomblob(900) FROM (VALUES (1), (2), (3), (4), (5), \
         (6), (7), (8));";
    database.execute_batch(fill).unwrap();
    drop(database);
    let mut file = File::options().write(true).open(&path).unwrap();
    file.seek(SeekFrom::Start(4096)).unwrap();
    io::copy(&mut io::repeat(7).take(4096), &mut file).unwrap();

    for (writers, exact) in [(Writers::Absent, &["site.db", "up?load%.db"][..]), (Writers::Running, &["site.db"][..])] {
        let mut archive = Vec::new();
        let bad_files = export::pack(&live, writers, &mut archive).unwrap();
        let new = tempfile::tempdir().unwrap();
        archive::unpack(&archive[..], new.path()).unwrap();

        let warnings = bad_files.into_warnings(Some(FileFault::Damaged)).unwrap();
        assert!(warnings.len() == 1 && warnings[0].message.contains("damaged"), "{warnings:?}");
        assert_eq!(warnings[0].file.as_deref(), Some("site.db"));
        assert_eq!(names(new.path()), ["invoice", "site.db", "up?load%.db"]);
        for name in exact {
            assert!(fs::read(new.path().join(name)).unwrap() == fs::read(live.join(name)).unwrap(), "{name}");
        }
    }
    assert!(export::pack(&live, Writers::Absent, io::sink()).unwrap().into_warnings(None).is_err());
}
