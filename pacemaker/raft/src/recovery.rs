//! Continuing with a single pacemaker, because so many others are lost for good that no majority is left.
//!
//! ```text
//! snapshot ─► all of the log, committed or not ─► the newest of all ─► a group of one
//! ```
//! There is no way to tell which of the last entries were acknowledged, so all entries on this disk are kept. Entries
//! that only the lost pacemakers had are gone. The new group begins far beyond any term and entry that the old group
//! can have reached. So every node considers it newer than anything it has seen, and if a lost pacemaker comes back
//! after all, it is told that it was removed.
//!
//! This never runs while a pacemaker uses the same directory, and does not ask whether the others are really gone.

use std::io;
use std::path::Path;
use std::sync::Arc;

use common::time::{Span, Timestamp};
use futures_util::stream;
use openraft::RaftLogReader as _;
use openraft::storage::{RaftLogStorage as _, RaftStateMachine as _};

use crate::identity::{Identity, IdentityError};
use crate::log_store::LogStore;
use crate::metrics::LogMetrics;
use crate::replica::Replica;
use crate::state_machine::StateMachine;
use crate::types::{LeaderId, LogId, Vote};
use crate::{OpenError, open};

/// How many terms and entries to skip, in addition to the gap for the time that has passed: more than the old group can
/// have had in a day that no clock has recorded.
const INDEX_GAP: u64 = 1_000_000_000;
/// How many entries to skip for each millisecond since the last change; there are fewer terms. So if the same backup
/// is used a second time, the second result is newer than the first, and than everything that followed from the first.
const ENTRIES_PER_MS: u64 = 10;

/// The first entry of a new group: far beyond `last`, the term `voted`, and all that can have followed them in the time
/// `elapsed`.
pub(super) fn skip_ahead(last: LogId, voted: u64, elapsed: Span) -> LogId {
    let term = voted.max(last.committed_leader_id().term) + INDEX_GAP + elapsed.0;
    let skipped = INDEX_GAP + ENTRIES_PER_MS * elapsed.0;
    LogId::new(LeaderId { term }, last.index() + skipped)
}

/// A pacemaker that is not running, with everything that is on its disk.
#[derive(Debug)]
pub struct Survivor {
    member: u64,
    last: LogId,
    log: LogStore,
    machine: StateMachine,
    replica: Arc<Replica>,
}

/// A pacemaker of the group that is given up as lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostMember {
    /// The number of the pacemaker's node.
    pub node: u64,
    /// `host:port` of its API.
    pub address: String,
}

/// Why a pacemaker cannot continue alone.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoveryError {
    /// The data directory cannot be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The log or the snapshots cannot be read.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The pacemaker was removed from the group, or was never in it.
    #[error("this machine's pacemaker is not in the group, so it has nothing to continue with")]
    NotMember,
    /// The disk could not be read or written.
    #[error("could not use the pacemaker's data on disk")]
    Io(#[from] io::Error),
}

/// The position of an entry in the log. Positions are ordered by term, and then by index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    /// The term of the leader that wrote the entry.
    pub term: u64,
    /// The index of the entry.
    pub index: u64,
}

impl Survivor {
    /// Reads what the pacemaker with this number has in its data directory. Changes nothing.
    ///
    /// # Errors
    /// When the directory is in use or damaged, or belongs to a pacemaker without a group.
    pub async fn open(directory: &Path, member: u64) -> Result<Self, RecoveryError> {
        let replica = Arc::new(Replica::default());
        let opening = {
            let directory = directory.to_owned();
            let replica = Arc::clone(&replica);
            move || -> Result<_, RecoveryError> {
                Identity::load(&directory, member, "", super::has_log(&directory))?;
                if !super::has_log(&directory) {
                    return Err(RecoveryError::NotMember);
                }
                Ok(open(&directory, replica, &LogMetrics::default())?)
            }
        };
        let (mut log, mut machine) = host::spawn_blocking(opening).await.map_err(io::Error::other)??;

        let last = log.get_log_state().await?.last_log_id;
        let first = machine.applied().map_or(0, |applied| applied.index() + 1);
        if last.is_some_and(|last| last.index() >= first) {
            let entries = log.try_get_log_entries(first..).await?;
            let entries = entries.into_iter().map(|entry| Ok((entry, None)));
            machine.apply(stream::iter(entries)).await?;
        }

        let last = machine.applied().ok_or(RecoveryError::NotMember)?;
        if machine.members().all(|(number, _)| number != member) {
            return Err(RecoveryError::NotMember);
        }
        Ok(Self { member, last, log, machine, replica })
    }

    /// The time of the last change that this pacemaker knows.
    pub fn as_of(&self) -> Timestamp {
        self.replica.newest_time()
    }

    /// The term and index of the last entry in its log. If two pacemakers are left, the one with the higher term has
    /// more, or in the same term, the one with the higher index.
    pub fn last_entry(&self) -> EntryId {
        EntryId { term: self.last.committed_leader_id().term, index: self.last.index() }
    }

    /// The other members of the group; none if this pacemaker is already alone.
    pub fn others(&self) -> Vec<LostMember> {
        self.machine
            .members()
            .filter(|(number, _)| *number != self.member)
            .map(|(node, member)| LostMember { node, address: member.address.clone() })
            .collect()
    }

    /// Makes this pacemaker the only member of a new group, which it leads as soon as it starts. The other members are
    /// removed for good. `now` is the time on the wall clock.
    ///
    /// If this is interrupted at any moment, it has either happened or can be repeated.
    ///
    /// # Errors
    /// When the disk cannot be read or written.
    pub async fn continue_alone(mut self, now: Timestamp) -> Result<(), RecoveryError> {
        let elapsed = now.since(self.as_of());
        let voted_term = self.log.read_vote().await?.map_or(0, |vote| vote.leader_id.term);
        let first_id = skip_ahead(self.last, voted_term, elapsed);
        let vote = Vote::new_committed(first_id.committed_leader_id().term, self.member);
        self.log.save_vote(&vote).await?;

        let member = self.member;
        let mut machine = self.machine;
        host::blocking(move || machine.bootstrap(member, first_id, elapsed)).await?;

        self.log.purge(first_id).await?;
        // Saving the vote again returns only when every earlier write to the log is on disk.
        self.log.save_vote(&vote).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use common::time::Span;

    use super::*;
    use crate::peer::PeerAddress;
    use crate::tests::{create_cluster, start, workspace};

    #[tokio::test]
    async fn sole_survivor_keeps_its_state_and_supersedes_the_old_group() {
        let directory = tempfile::tempdir().unwrap();
        let (proposer, replica) = start(&directory).await;
        create_cluster(&proposer).await;
        proposer.propose(workspace(1)).await.unwrap().unwrap();
        let lost = PeerAddress::new("two:1");
        proposer.add_learner(2, lost.clone()).await.unwrap();
        let before = proposer.group();
        proposer.stop().await;
        drop((proposer, replica));

        let survivor = Survivor::open(directory.path(), 1).await.unwrap();
        let expected = LostMember { node: 2, address: lost.address.clone() };
        assert_eq!(survivor.others(), [expected]);
        assert!(survivor.last_entry() >= EntryId { term: before.term, index: before.last });
        let later = survivor.as_of().after(Span::seconds(60));
        survivor.continue_alone(later).await.unwrap();

        let (proposer, replica) = start(&directory).await;
        proposer.barrier().await.unwrap();
        let group = proposer.group();
        assert!(group.is_leader && group.members.len() == 1, "{group:?}");
        assert!(group.term > before.term + INDEX_GAP && group.last > before.last + INDEX_GAP);
        assert!(proposer.removed_members().borrow().contains(&2));

        proposer.propose(workspace(2)).await.unwrap().unwrap();
        let workspaces = replica.read(pacemaker_core::State::workspaces);
        let stubs: Vec<&str> = workspaces.iter().map(|workspace| workspace.stub.as_str()).collect();
        assert_eq!(stubs, ["default", "w1", "w2"]);
        proposer.stop().await;
        drop((proposer, replica));

        // An administrator may run the command again to be sure.
        let survivor = Survivor::open(directory.path(), 1).await.unwrap();
        assert_eq!(survivor.others(), []);
        survivor.continue_alone(later).await.unwrap();
        let (proposer, _replica) = start(&directory).await;
        proposer.barrier().await.unwrap();
    }

    #[tokio::test]
    async fn pacemaker_that_never_joined_a_group_cannot_continue_alone() {
        let directory = tempfile::tempdir().unwrap();
        let refused = Survivor::open(directory.path(), 1).await.unwrap_err();
        assert!(matches!(refused, RecoveryError::NotMember), "{refused:?}");

        let (proposer, replica) = start(&directory).await;
        proposer.stop().await;
        drop((proposer, replica));
        let refused = Survivor::open(directory.path(), 7).await.unwrap_err();
        assert!(matches!(refused, RecoveryError::NotMember), "{refused:?}");
    }
}
