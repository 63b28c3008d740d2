//! The node's assignment on disk, with which the next heart starts.
//!
//! A written assignment survives the heart immediately. It survives a power cut only a moment later: first,
//! applications that users wait for are started, then the disk is flushed. If a node loses power in between, it starts
//! with the previous assignment, but without exclusive instances, until a pacemaker responds.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use common::assignment::Assignment;
use common::changes::replay;
use host::Backoff;
use node::{ChangeJournal, DiskKey};
use tokio::time::Instant;

/// How long after the first write to flush an assignment, together with any that arrived meanwhile.
const SYNC_AFTER: Duration = Duration::from_secs(1);

/// The pauses before storing an assignment again after a failure. The disk may be full for long.
const STORE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));

/// Keeps the newest assignment on disk. It contains secrets, so it is encrypted.
#[derive(Debug)]
pub(crate) struct AssignmentStore {
    journal: Arc<ChangeJournal<Assignment>>,
    /// When to flush the newest assignment; none if it would survive a power cut.
    sync_at: Option<Instant>,
    /// The pauses before further attempts.
    backoff: Backoff,
}

impl AssignmentStore {
    /// Starts with the assignment that was [loaded](load), which the last heart may not have flushed.
    pub(crate) fn new(path: &Path, key: Arc<DiskKey>, loaded: Option<&Assignment>) -> Self {
        let journal = ChangeJournal::new(path.to_owned(), Some(key));
        if let Some(assignment) = loaded {
            journal.resume(assignment.clone());
        }
        let sync_at = loaded.map(|_| Instant::now() + SYNC_AFTER);
        Self { journal: Arc::new(journal), sync_at, backoff: STORE_BACKOFF }
    }

    /// Writes an assignment where the next heart finds it. With an older assignment, that heart would remove instances
    /// that only this assignment has. If the write fails, it is repeated later.
    pub(crate) async fn write(&mut self, assignment: &Assignment, changes: Option<Assignment>) {
        let journal = Arc::clone(&self.journal);
        let whole = assignment.clone();
        if let Err(error) = host::blocking(move || journal.append(whole, changes.as_ref())).await {
            tracing::error!(%error, "could not write the assignment to disk: retrying");
        }
        self.sync_at.get_or_insert_with(|| Instant::now() + SYNC_AFTER);
    }

    /// Resolves when it is time to [store](Self::store); never if everything is stored.
    pub(crate) async fn due(&self) {
        match self.sync_at {
            Some(at) => tokio::time::sleep_until(at).await,
            None => std::future::pending().await,
        }
    }

    /// Flushes the newest assignment, so that it survives a power cut, or schedules another attempt.
    pub(crate) async fn store(&mut self) {
        if self.sync_at.take().is_none() {
            return;
        }

        let journal = Arc::clone(&self.journal);
        match host::blocking(move || journal.sync()).await {
            Ok(()) => self.backoff.reset(),
            Err(error) => {
                tracing::error!(%error, "could not flush the assignment to disk: retrying");
                self.sync_at = Some(Instant::now() + self.backoff.next_wait());
            }
        }
    }
}

/// Reads the newest stored assignment that `is_ours`.
///
/// # Errors
/// If there are stored assignments, but none is readable.
pub(crate) fn load(
    path: &Path,
    key: &Arc<DiskKey>,
    is_ours: impl Fn(&Assignment) -> bool,
) -> io::Result<Option<Assignment>> {
    let stored = ChangeJournal::new(path.to_owned(), Some(Arc::clone(key))).read()?;
    Ok(replay(stored.into_iter().filter(is_ours)))
}

#[cfg(test)]
mod tests {
    use common::changes::{Basis, Continuity, Followed as _};
    use common::id::Generation;

    use super::*;
    use crate::tests::samples;

    /// An assignment with the one instance whose ID is its generation.
    fn assignment_of(generation: u64, cluster: &str) -> Assignment {
        Assignment {
            generation: Generation(generation),
            cluster: cluster.to_owned(),
            continuity: Continuity::after(None, Basis { position: generation, context: 0 }),
            ..samples::assignment(vec![samples::instance(generation)])
        }
    }

    /// The key in the same directory.
    fn key(path: &Path) -> Arc<DiskKey> {
        Arc::new(DiskKey::load(&path.with_file_name("key")).unwrap())
    }

    fn loaded(path: &Path) -> Option<Assignment> {
        load(path, &key(path), |_| true).unwrap()
    }

    #[tokio::test]
    async fn next_heart_starts_with_the_whole_and_its_changes() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("assignment.json");
        let mut store = AssignmentStore::new(&path, key(&path), None);
        assert_eq!(loaded(&path), None);
        let first = assignment_of(1, "");
        store.write(&first, None).await;
        assert_eq!(loaded(&path).as_ref(), Some(&first));
        store.store().await;
        let stored_whole = std::fs::read(&path).unwrap();

        let mut changes = assignment_of(2, "");
        changes.continuity.since = first.continuity.basis;
        changes.continuity.unchanged = vec![1];
        let second = changes.clone().complete(Some(&first)).unwrap();
        store.write(&second, Some(changes)).await;
        store.store().await;

        assert_eq!(second.instances.len(), 2);
        assert_eq!(loaded(&path), Some(second));
        assert_eq!(std::fs::read(&path).unwrap(), stored_whole);
    }

    #[tokio::test]
    async fn unsynced_assignment_is_synced_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("assignment.json");
        let mut first = AssignmentStore::new(&path, key(&path), None);
        first.write(&assignment_of(1, ""), None).await;
        drop(first);

        let mut next = AssignmentStore::new(&path, key(&path), loaded(&path).as_ref());
        next.store().await;

        assert!(path.exists());
        assert_eq!(loaded(&path), Some(assignment_of(1, "")));
    }

    #[tokio::test]
    async fn assignment_from_another_cluster_does_not_shadow_ours() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("assignment.json");
        let mut store = AssignmentStore::new(&path, key(&path), None);
        store.write(&assignment_of(1_000, "other"), None).await;
        store.store().await;

        store.write(&assignment_of(3, "own"), None).await;

        let own_assignment = load(&path, &key(&path), |assignment| assignment.cluster == "own").unwrap();
        assert_eq!(own_assignment, Some(assignment_of(3, "own")));
    }
}
