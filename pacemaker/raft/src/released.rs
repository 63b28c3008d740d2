//! Applies the log that the first version of `pm` wrote, and compares the resulting snapshot with the snapshot that
//! the first version wrote.

use std::sync::Arc;

use futures_util::stream;
use openraft::RaftLogReader as _;
use openraft::storage::RaftStateMachine as _;
use testing::Released;

use super::log_store::LogStore;
use super::snapshot_files::{HEADER_BYTES, Image, SnapshotFiles};
use super::state_machine::StateMachine;
use crate::metrics::LogMetrics;
use crate::replica::Replica;

#[tokio::test]
async fn log_from_the_first_pm_version_reproduces_its_snapshot_exactly() {
    let data = tempfile::tempdir().unwrap();
    Released::FIRST.data("dev", data.path()).unwrap();
    let pacemaker = data.path().join("data/pacemaker");
    let written = SnapshotFiles::open(pacemaker.join("snapshots")).unwrap();
    let (bytes, image) = written.newest().unwrap().unwrap();
    let last = image.meta.last_log_id.unwrap().index();

    let replica = Arc::new(Replica::default());
    let no_snapshots = SnapshotFiles::open(data.path().join("no-snapshots")).unwrap();
    let mut machine = StateMachine::open(no_snapshots, Arc::clone(&replica)).unwrap();
    let mut log = LogStore::open(&pacemaker.join("raft"), &LogMetrics::default()).unwrap();
    let entries = log.try_get_log_entries(..=last).await.unwrap();
    assert_eq!(entries[0].log_id.index(), 0, "the log begins with the cluster");
    let entries = entries.into_iter().map(|entry| Ok((entry, None)));
    machine.apply(stream::iter(entries)).await.unwrap();

    let rebuilt = Image { replica: replica.copy(), ..image };
    let content = |bytes: &[u8]| zstd::decode_all(&bytes[HEADER_BYTES..]).unwrap();
    assert!(content(&bytes) == content(&rebuilt.encode().unwrap()));
}
