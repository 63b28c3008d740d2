//! A copy of the state for a backup, and the new group that a restore founds with it.
//!
//! As in a [recovery](super::recovery), the new group begins far beyond anything that the old group can have reached.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use bytes::Bytes;
use common::id::{Generation, NodeId};
use common::node::NodeDescription;
use common::time::Timestamp;
use openraft::Membership;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::storage::RaftLogStorage as _;
use pacemaker_core::command::{ApplyContext, Outcome};
use pacemaker_core::{State, recovery};

use super::recovery::skip_ahead;
use super::snapshot_files::{Image, SnapshotFiles};
use super::types::{MemberNode, SnapshotMeta, StoredMembership, Vote};
use super::{Proposer, SNAPSHOT_DIRECTORY, open_log};
use crate::identity::Identity;
use crate::metrics::LogMetrics;

/// The state at one moment, in the form of a snapshot.
#[derive(Debug)]
pub struct StateCopy(Image);

impl Proposer {
    /// Copies the state as it is applied here. Blocks.
    pub fn copy_state(&self) -> StateCopy {
        // The position may be a few entries behind the state. That does not matter, because a restore skips ahead.
        let metrics = self.raft.metrics().borrow_watched().clone();
        StateCopy(Image {
            meta: SnapshotMeta {
                last_log_id: metrics.last_applied,
                last_membership: StoredMembership::clone(&metrics.membership_config),
            },
            replica: self.replica.copy(),
            former: BTreeSet::clone(&self.removed_members.borrow()),
        })
    }
}

impl StateCopy {
    /// Encodes the copy like a snapshot.
    pub fn encode(&self) -> io::Result<Bytes> {
        Ok(Bytes::copy_from_slice(&self.0.encode()?))
    }

    /// The reverse of [`encode`](Self::encode).
    pub fn decode(bytes: &[u8]) -> io::Result<Self> {
        Image::decode(bytes).map(Self)
    }

    /// The copied state.
    pub fn state(&self) -> &State {
        &self.0.replica.state
    }

    /// Adds a machine as a new node, and writes the log and snapshots of a group with only that node. Blocks.
    pub async fn bootstrap(
        self,
        directory: &Path,
        description: &NodeDescription,
        now: Timestamp,
    ) -> io::Result<NodeId> {
        let mut image = self.0;
        let last_id = image.meta.last_log_id.ok_or(io::ErrorKind::InvalidData)?;
        let elapsed = now.since(image.replica.now);
        let first_id = skip_ahead(last_id, 0, elapsed);
        let index = Generation(first_id.index());
        image.replica.now = image.replica.now.max(now);
        let context = ApplyContext { now: image.replica.now, index };
        recovery::supersede(&mut image.replica.state, context, elapsed);

        let added = recovery::add_restored_node(&mut image.replica.state, description, context);
        let Outcome::Node(node) = added.map_err(io::Error::other)? else {
            return Err(io::Error::other("the machine did not become a node"));
        };

        let identity = Identity::load(directory, node.0, &description.key, false).map_err(io::Error::other)?;
        let member_node = MemberNode {
            address: description.api.trim_start_matches("https://").to_owned(),
            incarnation: identity.incarnation.clone(),
        };
        let membership = Membership::new(vec![BTreeSet::from([node.0])], BTreeMap::from([(node.0, member_node)]));
        let lost_members = image.meta.last_membership.nodes().map(|(member, _)| *member);
        image.former.extend(lost_members);
        image.meta = SnapshotMeta {
            last_log_id: Some(first_id),
            last_membership: StoredMembership::new(Some(first_id), membership.map_err(io::Error::other)?),
        };

        let files = SnapshotFiles::open(directory.join(SNAPSHOT_DIRECTORY))?;
        let bytes = image.encode()?;
        // Written twice, because there is no log that could bring an older snapshot up to date.
        for name in [index.0 - 1, index.0] {
            files.write(Generation(name), &bytes)?;
        }

        let mut log = open_log(directory, &LogMetrics::default()).map_err(io::Error::other)?;
        log.purge(first_id).await?;
        // Saving the vote returns only when every earlier write to the log is on disk.
        let vote = Vote::new_committed(first_id.committed_leader_id().term, node.0);
        log.save_vote(&vote).await?;
        identity.save(directory).map_err(io::Error::other)?;
        Ok(node)
    }
}
