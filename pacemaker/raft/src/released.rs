//! Reads the snapshots that released versions of `pm` wrote, and rebuilds them from their logs.

use std::path::Path;
use std::sync::Arc;

use futures_util::stream;
use openraft::RaftLogReader as _;
use openraft::storage::RaftStateMachine as _;
use tempfile::TempDir;
use testing::Released;

use super::log_store::LogStore;
use super::snapshot_files::{HEADER_BYTES, Image, SnapshotFiles};
use super::state_machine::StateMachine;
use crate::metrics::LogMetrics;
use crate::replica::Replica;
use crate::types::SnapshotBytes;

/// The sentences of the audit log were reworded until the fifth release, and the first had no audit log.
const RELEASES_WITH_TODAYS_WORDING: [Released; 4] =
    [Released::FIRST, Released::FIFTH, Released::SIXTH, Released::SEVENTH];

/// Unpacks a release's log and snapshot. Returns their directory, and the snapshot as written and as read.
fn unpack(released: Released) -> (TempDir, SnapshotBytes, Image) {
    let data = tempfile::tempdir().unwrap();
    let archive = if released == Released::FIRST { "dev" } else { "snapshot" };
    released.data(archive, data.path()).unwrap();

    let written = SnapshotFiles::open(data.path().join("data/pacemaker/snapshots")).unwrap();
    let (bytes, image) = written.newest().unwrap().unwrap();
    (data, bytes, image)
}

fn content(snapshot: &[u8]) -> Vec<u8> {
    zstd::decode_all(&snapshot[HEADER_BYTES..]).unwrap()
}

#[test]
fn snapshots_of_released_versions_are_written_again_without_loss() {
    for released in Released::ALL {
        let (_, bytes, image) = unpack(released);

        let rewritten = image.encode().unwrap();

        assert!(content(&bytes) == content(&rewritten), "{released:?}");
    }
}

#[tokio::test]
async fn logs_of_released_versions_reproduce_their_snapshots_exactly() {
    for released in RELEASES_WITH_TODAYS_WORDING {
        let (data, bytes, image) = unpack(released);

        let rebuilt = rebuild(data.path(), image).await;

        assert!(content(&bytes) == content(&rebuilt.encode().unwrap()), "{released:?}");
    }
}

/// Applies the unpacked log up to the last entry of a snapshot, and returns that snapshot with the resulting state.
async fn rebuild(data: &Path, image: Image) -> Image {
    let last = image.meta.last_log_id.unwrap().index();
    let replica = Arc::new(Replica::default());
    let no_snapshots = SnapshotFiles::open(data.join("no-snapshots")).unwrap();
    let mut machine = StateMachine::open(no_snapshots, Arc::clone(&replica)).unwrap();
    let mut log = LogStore::open(&data.join("data/pacemaker/raft"), &LogMetrics::default()).unwrap();
    let entries = log.try_get_log_entries(..=last).await.unwrap();
    assert_eq!(entries[0].log_id.index(), 0, "the log begins with the cluster");
    let entries = entries.into_iter().map(|entry| Ok((entry, None)));
    machine.apply(stream::iter(entries)).await.unwrap();

    Image { replica: replica.copy(), ..image }
}
