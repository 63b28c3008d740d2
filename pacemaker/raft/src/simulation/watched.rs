//! The real state machine, observed by the witness.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, TryStreamExt as _, stream};
use openraft::OptionalSend;
use openraft::alias::SnapshotOf;
use openraft::storage::{EntryResponder, RaftStateMachine};

use crate::replica::Replica;
use crate::simulation::witness::Checker;
use crate::state_machine::{Builder, StateMachine};
use crate::types::{LogId, SnapshotBytes, SnapshotMeta, StoredMembership, TypeConfig};

/// Applies one entry at a time, and shows each to the witness.
#[derive(Debug)]
pub(crate) struct CheckedMachine {
    pub(crate) machine: u64,
    pub(crate) inner: StateMachine,
    pub(crate) replica: Arc<Replica>,
    pub(crate) checker: Arc<Checker>,
}

impl RaftStateMachine<TypeConfig> for CheckedMachine {
    type SnapshotData = SnapshotBytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.inner.applied_state().await
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let seen = entry.clone();
            self.inner.apply(stream::iter([Ok((entry, responder))])).await?;
            self.checker.on_applied(self.machine, &seen, &self.replica);
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        if let Some(applied) = self.inner.applied() {
            self.checker.state(self.machine, applied.index(), &self.replica);
        }
        self.inner.try_create_snapshot_builder(force).await
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.inner.get_snapshot_builder().await
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotBytes) -> io::Result<()> {
        self.inner.install_snapshot(meta, snapshot).await?;
        let applied = self.inner.applied().map(|applied| applied.index());
        self.checker.record(format_args!("{} installed snapshot {applied:?}", self.machine));
        self.checker.restored(self.machine, applied, &self.replica);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotBytes>>> {
        self.inner.get_current_snapshot().await
    }
}
