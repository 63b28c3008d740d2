//! Tests of the journal, including on a full disk.

use testing::{SmallDisk, need, require};

use super::*;
use crate::tests::samples;

#[test]
fn acknowledged_writes_survive_reopening() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal.redb");
    let mut entry = Entry::new(&samples::instance(1), "boot");
    let (mut journal, JournalContent { entries, .. }) = Journal::open(&path).unwrap();
    assert!(entries.is_empty());

    journal.record(InstanceId(1), Some(&entry)).blocking_recv().unwrap();
    entry.port = Some(20_000);
    journal.record(InstanceId(1), Some(&entry)).blocking_recv().unwrap();
    journal.record(InstanceId(2), Some(&entry)).blocking_recv().unwrap();
    journal.record(InstanceId(2), None).blocking_recv().unwrap();
    drop(journal);

    let (_journal, JournalContent { entries, .. }) = Journal::open(&path).unwrap();
    assert_eq!(entries, BTreeMap::from([(InstanceId(1), entry)]));
}

#[test]
fn an_entry_that_did_not_change_is_not_written_again() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal.redb");
    let entry = Entry::new(&samples::instance(1), "boot");
    let (mut journal, _) = Journal::open(&path).unwrap();
    journal.record(InstanceId(1), Some(&entry)).blocking_recv().unwrap();

    let mut second_write = journal.record(InstanceId(1), Some(&entry));

    assert_eq!(second_write.try_recv(), Ok(()));
}

#[test]
fn invalid_entry_is_dropped_and_the_others_are_kept() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal.redb");
    let entry = Entry::new(&samples::instance(1), "boot");
    let (mut journal, _) = Journal::open(&path).unwrap();
    journal.record(InstanceId(1), Some(&entry)).blocking_recv().unwrap();
    drop(journal);

    let database = open(&path).unwrap();
    let transaction = database.begin_write().unwrap();
    transaction.open_table(INSTANCES_TABLE).unwrap().insert(2, &b"{\"package\": 7"[..]).unwrap();
    transaction.commit().unwrap();
    drop(database);

    // A heart that ends before it has set the files aside leaves the entry for the next heart.
    drop(Journal::open(&path).unwrap());
    let (journal, JournalContent { entries, unreadable }) = Journal::open(&path).unwrap();
    assert_eq!(unreadable, [InstanceId(2)]);
    assert_eq!(entries, BTreeMap::from([(InstanceId(1), entry)]));
    journal.remove_unreadable(&unreadable);
    drop(journal);

    let stored = read_all(&open(&path).unwrap()).unwrap();
    assert_eq!(stored.len(), 1, "the invalid entry was removed");
}

#[tokio::test]
async fn a_change_is_written_once_a_full_disk_has_room_again() {
    require(&[need::ROOT]);
    let disk = SmallDisk::new(16 << 20);
    let (mut journal, _) = Journal::open(&disk.path().join("journal.redb")).unwrap();
    let filler = disk.path().join("filler");
    let mut entry = Entry::new(&samples::instance(1), "boot");
    fill(&filler);
    // Much more than fits on the disk.
    entry.boot_id = "x".repeat(2 << 20);

    let mut written = journal.record(InstanceId(1), Some(&entry));
    let too_early = tokio::time::timeout(RETRY_AFTER * 2, &mut written).await;
    assert!(too_early.is_err(), "there is no room for it");
    std::fs::remove_file(filler).unwrap();

    let in_time = tokio::time::timeout(RETRY_AFTER * 10, written).await;
    in_time.expect("there is room again").unwrap();

    drop(journal);
    let (_journal, JournalContent { entries, .. }) = Journal::open(&disk.path().join("journal.redb")).unwrap();
    assert_eq!(entries, BTreeMap::from([(InstanceId(1), entry)]));
}

/// Fills the disk.
fn fill(path: &Path) {
    let mut file = std::fs::File::create(path).unwrap();
    let error = std::io::copy(&mut std::io::repeat(1), &mut file).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
}
