//! The node's assignment on disk, with which the next heart starts.
//!
//! ```text
//! write ──► assignment.new.json ──(SYNC_AFTER)──► synced, renamed ──► assignment.json
//! ```
//! A written assignment survives the heart immediately. It survives a power cut only a moment later: first,
//! applications that users wait for are started, then the disk is flushed. If a node loses power in between, it starts
//! with the previous assignment, but without exclusive instances, until a pacemaker responds.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::assignment::Assignment;
use host::{Backoff, create_private, remove_if_present, sync_directory, write_private};
use node::DiskKey;
use tokio::time::Instant;

/// How long after the first write to flush an assignment, together with any that arrived meanwhile.
const SYNC_AFTER: Duration = Duration::from_secs(1);

/// The pauses before storing an assignment again after a failure. The disk may be full for long.
const STORE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));

/// Keeps the newest assignment on disk.
#[derive(Debug)]
pub(crate) struct AssignmentStore {
    path: PathBuf,
    key: Arc<DiskKey>,
    unsynced: Option<UnsyncedAssignment>,
}

/// The newest assignment, which would not survive a power cut yet.
#[derive(Debug)]
struct UnsyncedAssignment {
    assignment: Arc<Assignment>,
    /// False if it could not be written.
    is_written: bool,
    /// When to store it.
    at: Instant,
    /// The pauses before further attempts.
    backoff: Backoff,
}

impl AssignmentStore {
    /// Starts with the assignment that was [loaded](load), which the last heart may not have flushed.
    pub(crate) fn new(path: PathBuf, key: Arc<DiskKey>, loaded: Option<Arc<Assignment>>) -> Self {
        let unsynced = loaded.map(|assignment| UnsyncedAssignment {
            assignment,
            is_written: false,
            at: Instant::now() + SYNC_AFTER,
            backoff: STORE_BACKOFF,
        });
        Self { path, key, unsynced }
    }

    /// Writes an assignment where the next heart finds it. With an older assignment, that heart would remove instances
    /// that only this assignment has. If the write fails, it is repeated later.
    pub(crate) async fn write(&mut self, assignment: &Arc<Assignment>) {
        let written = self.on_disk(assignment, write_unsynced).await;
        if let Err(error) = &written {
            tracing::error!(%error, "could not write the assignment to disk: retrying");
        }

        let planned = self.unsynced.take();
        self.unsynced = Some(UnsyncedAssignment {
            assignment: Arc::clone(assignment),
            is_written: written.is_ok(),
            at: planned.as_ref().map_or_else(|| Instant::now() + SYNC_AFTER, |planned| planned.at),
            backoff: planned.map_or(STORE_BACKOFF, |planned| planned.backoff),
        });
    }

    /// Resolves when it is time to [store](Self::store); never if everything is stored.
    pub(crate) async fn due(&self) {
        match &self.unsynced {
            Some(unsynced) => tokio::time::sleep_until(unsynced.at).await,
            None => std::future::pending().await,
        }
    }

    /// Flushes the newest assignment, so that it survives a power cut, or schedules another attempt.
    pub(crate) async fn store(&mut self) {
        let Some(mut unsynced) = self.unsynced.take() else {
            return;
        };

        let store = if unsynced.is_written { promote } else { rewrite };
        let Err(error) = self.on_disk(&unsynced.assignment, store).await else {
            return;
        };

        tracing::error!(%error, "could not flush the assignment to disk: retrying");
        unsynced.is_written = false;
        unsynced.at = Instant::now() + unsynced.backoff.next_wait();
        self.unsynced = Some(unsynced);
    }

    async fn on_disk(
        &self,
        assignment: &Arc<Assignment>,
        work: fn(&Path, &DiskKey, &Assignment) -> io::Result<()>,
    ) -> io::Result<()> {
        let path = self.path.clone();
        let key = Arc::clone(&self.key);
        let assignment = Arc::clone(assignment);
        host::blocking(move || work(&path, &key, &assignment)).await
    }
}

/// Reads the newest stored assignment that `is_ours`.
///
/// # Errors
/// If there are stored assignments, but none is readable.
pub(crate) fn load(
    path: &Path,
    key: &DiskKey,
    is_ours: impl Fn(&Assignment) -> bool,
) -> io::Result<Option<Assignment>> {
    let read = |path: &Path| Ok::<_, io::Error>(read(path, key)?.filter(&is_ours));
    // After a power cut, the file that was not flushed may be incomplete.
    let unsynced = read(&unsynced_path(path)).unwrap_or_else(|error| {
        tracing::warn!(%error, "could not read the newest assignment: continuing with the previous one");
        None
    });
    let stored = match read(path) {
        Err(error) if unsynced.is_some() => {
            tracing::warn!(%error, "could not read the previous assignment: continuing with the newest one");
            None
        }
        stored => stored?,
    };

    let position = |assignment: &Assignment| (assignment.term, assignment.generation);
    Ok(match (stored, unsynced) {
        (Some(stored), Some(unsynced)) if position(&unsynced) < position(&stored) => Some(stored),
        (stored, unsynced) => unsynced.or(stored),
    })
}

fn read(path: &Path, key: &DiskKey) -> io::Result<Option<Assignment>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&key.open(bytes)?)?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// The path of an assignment that has not been flushed.
fn unsynced_path(path: &Path) -> PathBuf {
    path.with_extension("new.json")
}

/// Writes an assignment, which contains secrets, encrypted. A power cut may still lose it.
fn write_unsynced(path: &Path, key: &DiskKey, assignment: &Assignment) -> io::Result<()> {
    let partial = path.with_extension("partial");
    let sealed = seal(key, assignment)?;
    let written = create_private(&partial).and_then(|mut file| {
        file.write_all(&sealed)?;
        fs::rename(&partial, unsynced_path(path))
    });
    if written.is_err() {
        // The next attempt needs the space. An error here is ignored, because the first error matters.
        fs::remove_file(&partial).ok();
    }
    written
}

fn seal(key: &DiskKey, assignment: &Assignment) -> io::Result<Vec<u8>> {
    key.seal(&serde_json::to_vec(assignment)?)
}

/// Flushes the file that [`write_unsynced`] has written, and renames it to its final path.
fn promote(path: &Path, _: &DiskKey, _: &Assignment) -> io::Result<()> {
    let unsynced = unsynced_path(path);
    File::open(&unsynced)?.sync_all()?;
    fs::rename(unsynced, path)?;
    path.parent().map_or(Ok(()), sync_directory)
}

/// Writes an assignment to its final path, and flushes it.
fn rewrite(path: &Path, key: &DiskKey, assignment: &Assignment) -> io::Result<()> {
    write_private(path, &seal(key, assignment)?)?;
    // The file that was not flushed has the assignment that is on the disk now, or an older assignment.
    remove_if_present(&unsynced_path(path))?;
    path.parent().map_or(Ok(()), sync_directory)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use common::id::Generation;

    use super::*;
    use crate::tests::samples;

    fn assignment_of(generation: u64, cluster: &str) -> Arc<Assignment> {
        Arc::new(Assignment {
            generation: Generation(generation),
            cluster: cluster.to_owned(),
            ..samples::assignment(vec![samples::instance(generation)])
        })
    }

    /// The key in the same directory.
    fn key(path: &Path) -> Arc<DiskKey> {
        Arc::new(DiskKey::load(&path.with_file_name("key")).unwrap())
    }

    fn loaded(path: &Path) -> Option<u64> {
        load(path, &key(path), |_| true).unwrap().map(|assignment| assignment.generation.0)
    }

    fn is_private(path: &Path) -> bool {
        fs::metadata(path).unwrap().permissions().mode() & 0o777 == 0o600
    }

    #[tokio::test]
    async fn most_recently_written_assignment_is_loaded() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("assignment.json");
        let mut store = AssignmentStore::new(path.clone(), key(&path), None);
        assert_eq!(loaded(&path), None);

        store.write(&assignment_of(1, "")).await;
        assert_eq!(loaded(&path), Some(1));
        assert!(is_private(&unsynced_path(&path)));
        store.store().await;
        assert_eq!(loaded(&path), Some(1));
        assert!(is_private(&path) && !unsynced_path(&path).exists());
        assert!(store.unsynced.is_none());

        store.write(&assignment_of(2, "")).await;
        assert_eq!(loaded(&path), Some(2));

        // What a power cut may leave behind.
        fs::write(unsynced_path(&path), "").unwrap();
        assert_eq!(loaded(&path), Some(1));
    }

    #[tokio::test]
    async fn failed_write_is_retried_later() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("assignment.json");
        let mut store = AssignmentStore::new(path.clone(), key(&path), None);
        store.write(&assignment_of(1, "")).await;
        // Directories with these names prevent both writes.
        let partial = format!("assignment.json.{}.partial", std::process::id());
        let obstacles = ["assignment.partial", &partial].map(|name| directory.path().join(name));
        for obstacle in &obstacles {
            fs::create_dir(obstacle).unwrap();
        }

        store.write(&assignment_of(2, "")).await;
        for _ in 0..3 {
            store.store().await;
        }
        assert_eq!(loaded(&path), Some(1));
        for obstacle in &obstacles {
            fs::remove_dir(obstacle).unwrap();
        }
        store.store().await;

        assert_eq!(loaded(&path), Some(2));
        assert!(!unsynced_path(&path).exists());
    }

    #[tokio::test]
    async fn unsynced_assignment_is_synced_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("assignment.json");
        let mut first = AssignmentStore::new(path.clone(), key(&path), None);
        first.write(&assignment_of(1, "")).await;
        drop(first);

        let assignment = load(&path, &key(&path), |_| true).unwrap().map(Arc::new);
        let mut next = AssignmentStore::new(path.clone(), key(&path), assignment);
        next.store().await;

        assert!(path.exists() && !unsynced_path(&path).exists());
        assert_eq!(loaded(&path), Some(1));
    }

    #[tokio::test]
    async fn assignment_from_another_cluster_does_not_shadow_ours() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("assignment.json");
        let mut store = AssignmentStore::new(path.clone(), key(&path), None);
        store.write(&assignment_of(1_000, "other")).await;
        store.store().await;

        store.write(&assignment_of(3, "own")).await;

        let own_assignment = load(&path, &key(&path), |assignment| assignment.cluster == "own").unwrap();
        assert_eq!(own_assignment.as_ref(), Some(&*assignment_of(3, "own")));
    }
}
