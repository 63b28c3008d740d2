//! The state machine: applies log entries to the [`Replica`], and makes snapshots of it.
//!
//! The state is in memory. Snapshots are files. After a restart, the newest valid snapshot is loaded, and the log
//! behind it is applied again. An entry that cannot be applied stops Raft for good. A snapshot for which the disk has
//! no room waits until there is room.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::id::Generation;
use common::protocol::ProtocolVersion;
use common::time::Span;
use futures_util::{Stream, TryStreamExt as _};
use host::is_full;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, Membership, OptionalSend, RaftSnapshotBuilder, Snapshot};
use pacemaker_core::command::{AdoptProtocol, ApplyContext, Command, Outcome, Rejection};
use pacemaker_core::recovery;
use tokio::sync::watch;

#[cfg(not(test))]
use host::spawn_blocking;

use crate::replica::{Replica, ReplicaState, has_changed};
#[cfg(test)]
use crate::simulation::runtime::spawn_blocking;
use crate::snapshot_files::{Image, SnapshotFiles};
use crate::types::{LogId, MemberNode, Proposal, Reply, SnapshotBytes, SnapshotMeta, StoredMembership, TypeConfig};

/// Time between two attempts to write a snapshot to a full disk. Each attempt may write most of the snapshot.
const DISK_FULL_RETRY: Duration = Duration::from_secs(1);

/// Applies the log.
#[derive(Debug)]
pub(crate) struct StateMachine {
    replica: Arc<Replica>,
    files: SnapshotFiles,
    applied: Option<LogId>,
    membership: StoredMembership,
    /// The numbers of members that were removed from the group. They never come back.
    removed: watch::Sender<Arc<BTreeSet<u64>>>,
}

impl StateMachine {
    /// Loads the newest valid snapshot into `replica`. Blocks.
    pub(crate) fn open(files: SnapshotFiles, replica: Arc<Replica>) -> io::Result<Self> {
        let mut machine = Self {
            replica,
            files,
            applied: None,
            membership: StoredMembership::default(),
            removed: watch::Sender::default(),
        };
        if let Some((_, image)) = machine.files.newest()? {
            let state = machine.load_image(image);
            machine.replica.replace(state, generation(machine.applied));
        }
        Ok(machine)
    }

    /// The last entry that was applied.
    pub(crate) fn applied(&self) -> Option<LogId> {
        self.applied
    }

    /// All members that were ever removed from the group.
    pub(crate) fn removed(&self) -> watch::Receiver<Arc<BTreeSet<u64>>> {
        self.removed.subscribe()
    }

    /// The members and their addresses, including this pacemaker if it is a member.
    pub(super) fn members(&self) -> impl Iterator<Item = (u64, &MemberNode)> {
        self.membership.nodes().map(|(number, node)| (*number, node))
    }

    /// Writes a snapshot as of `first_id`, which comes after everything that ever was in the log, for a group with only
    /// this member. `elapsed` is the time since the last change. Blocks.
    pub(super) fn bootstrap(&mut self, member: u64, first_id: LogId, elapsed: Span) -> io::Result<()> {
        let node = self.members().find(|(number, _)| *number == member);
        let members: BTreeMap<u64, MemberNode> =
            node.map(|(number, node)| (number, node.clone())).into_iter().collect();
        let membership = Membership::new(vec![BTreeSet::from([member])], members).map_err(io::Error::other)?;
        self.change_members(StoredMembership::new(Some(first_id), membership));
        self.applied = Some(first_id);

        let mut replica = self.replica.copy();
        let context = ApplyContext { now: replica.now, index: Generation(first_id.index()) };
        recovery::supersede(&mut replica.state, context, elapsed);
        let image = Image {
            meta: SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() },
            replica,
            former: BTreeSet::clone(&self.removed.borrow()),
        };

        let bytes = image.encode()?;
        // Written twice, because there is no log left that could bring an older snapshot up to date.
        for name in [first_id.index() - 1, first_id.index()] {
            self.files.write(Generation(name), &bytes)?;
        }
        Ok(())
    }

    /// Adopts the new members, and remembers the members that were removed.
    fn change_members(&mut self, membership: StoredMembership) {
        let departed: BTreeSet<u64> = self
            .membership
            .nodes()
            .map(|(number, _)| *number)
            .filter(|number| membership.get_node(number).is_none())
            .collect();
        self.membership = membership;
        if !departed.is_empty() {
            self.removed.send_modify(|removed| Arc::make_mut(removed).extend(departed));
        }
    }

    /// Adopts what a snapshot says about the log and the group. Returns its state, which belongs in the replica.
    fn load_image(&mut self, image: Image) -> ReplicaState {
        self.removed.send_replace(Arc::new(image.former));
        self.applied = image.meta.last_log_id;
        self.membership = image.meta.last_membership;
        image.replica
    }

    async fn apply_command(&self, proposal: &Proposal, id: LogId) -> io::Result<Result<Outcome, Rejection>> {
        let now = proposal.now;
        let index = Generation(id.index());
        if let Command::AdoptProtocol(AdoptProtocol { protocol }) = &*proposal.command
            && *protocol > ProtocolVersion::CURRENT
        {
            return Err(io::Error::other(format!(
                "the cluster uses protocol version {protocol} from log entry {index} on, but this pm only knows \
                 version {}: install a newer pm",
                ProtocolVersion::CURRENT
            )));
        }

        let applied = match self.replica.try_apply(&proposal.command, now, index) {
            Some(applied) => applied,
            // Something reads a large part of the state. This thread has more to do than to wait for that.
            None => {
                let replica = Arc::clone(&self.replica);
                let command = Arc::clone(&proposal.command);
                run_blocking(move || Ok(replica.apply(&command, now, index))).await?
            }
        };
        applied.map_err(io::Error::other)
    }
}

fn actions_of(command: &Command) -> usize {
    if let Command::Act(act) = command { act.actions.len() } else { 0 }
}

fn generation(id: Option<LogId>) -> Generation {
    Generation(id.map_or(0, |id| id.index()))
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotBytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut is_first = true;
        while let Some((entry, responder)) = entries.try_next().await? {
            if is_first && responder.is_none() {
                // The leader waits for the answer that says what is on this disk, so that answer goes first.
                tokio::task::yield_now().await;
            }
            is_first = false;

            let mut is_change = false;
            let reply = match entry.payload {
                EntryPayload::Blank => Reply(None),
                EntryPayload::Normal(proposal) => {
                    let outcome = self.apply_command(&proposal, entry.log_id).await?;
                    is_change = has_changed(&outcome, actions_of(&proposal.command));
                    Reply(Some(outcome))
                }
                EntryPayload::Membership(membership) => {
                    self.change_members(StoredMembership::new(Some(entry.log_id), membership));
                    Reply(None)
                }
            };

            self.applied = Some(entry.log_id);
            let index = Generation(entry.log_id.index());
            self.replica.advance(index);
            // Answers the request that made the change before notifying the tasks that only watch.
            if let Some(responder) = responder {
                responder.send(reply);
            }
            if is_change {
                self.replica.notify(index);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Builder> {
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let replica = Arc::clone(&self.replica);
        // Nothing is applied meanwhile, because openraft waits for this.
        let state = run_blocking(move || Ok(replica.copy())).await;
        Builder {
            files: self.files.clone(),
            image: state.map(|state| Image {
                meta: SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() },
                replica: state,
                former: BTreeSet::clone(&self.removed.borrow()),
            }),
        }
    }

    async fn install_snapshot(&mut self, _meta: &SnapshotMeta, snapshot: SnapshotBytes) -> io::Result<()> {
        let bytes = snapshot.clone();
        let image = run_blocking(move || Image::decode(&bytes)).await?;
        let last = generation(image.meta.last_log_id);
        write_when_space_allows(&self.files, last, &snapshot).await?;

        let state = self.load_image(image);
        let replica = Arc::clone(&self.replica);
        let index = generation(self.applied);
        run_blocking(move || {
            replica.replace(state, index);
            Ok(())
        })
        .await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<openraft::alias::SnapshotOf<TypeConfig, SnapshotBytes>>> {
        let files = self.files.clone();
        let newest = run_blocking(move || files.newest()).await?;
        Ok(newest.map(|(snapshot, image)| Snapshot { meta: image.meta, snapshot }))
    }
}

/// Writes one snapshot from a copy of the state, while everything else continues.
#[derive(Debug)]
pub(crate) struct Builder {
    files: SnapshotFiles,
    /// An error if the state could not be copied, or if the snapshot has already been built.
    image: io::Result<Image>,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotBytes;

    async fn build_snapshot(&mut self) -> io::Result<openraft::alias::SnapshotOf<TypeConfig, SnapshotBytes>> {
        let already_built = io::Error::other("a snapshot builder builds only one snapshot");
        let image = std::mem::replace(&mut self.image, Err(already_built))?;
        let (meta, snapshot) = run_blocking(move || Ok((image.meta.clone(), image.encode()?))).await?;
        let last = generation(meta.last_log_id);
        write_when_space_allows(&self.files, last, &snapshot).await?;
        Ok(Snapshot { meta, snapshot })
    }
}

/// Writes a snapshot. openraft considers the disk broken after any error, so this waits while the disk is full.
/// Meanwhile, the log keeps the entries that the snapshot would have made unnecessary.
async fn write_when_space_allows(files: &SnapshotFiles, last: Generation, bytes: &SnapshotBytes) -> io::Result<()> {
    let mut is_waiting = false;
    loop {
        let files = files.clone();
        let copy = bytes.clone();
        match run_blocking(move || files.write(last, &copy)).await {
            Err(error) if is_full(&error) => {
                if !is_waiting {
                    is_waiting = true;
                    tracing::error!(
                        %error,
                        bytes = bytes.len(),
                        "the disk has no room for a snapshot: waiting until it has"
                    );
                }
            }
            result => return result,
        }
        host::delay(DISK_FULL_RETRY).await;
    }
}

async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}
