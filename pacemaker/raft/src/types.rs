//! The types that openraft uses, and our own format for log records.
//!
//! Nothing on disk is in openraft's own serialization. [`Record`] and [`StoredMembers`] are ours: named MessagePack
//! behind a version byte, so that another implementation could read this log. This module converts between the two,
//! and checks what it reads.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use common::time::Timestamp;
use derive_more::Display;
use openraft::entry::RaftEntry as _;
use openraft::vote::leader_id_std;
use openraft::{EntryPayload, Membership};
use pacemaker_core::command::{Command, Outcome, Rejection};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest as _, Sha256};

use crate::peer::{PeerAddress, StoredLogId, StoredVote};

/// In unit tests, tasks and random numbers may belong to a simulated machine.
#[cfg(test)]
use crate::simulation::runtime::Runtime;
#[cfg(not(test))]
use openraft::impls::TokioRuntime as Runtime;

openraft::declare_raft_types!(
    /// The types of this cluster's Raft.
    pub(crate) TypeConfig:
        D = Proposal,
        R = Reply,
        Node = MemberNode,
        // At most one leader in a term, so the term alone is enough to fence off old leaders.
        LeaderId = leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = Runtime,
);

/// A log ID in openraft's form.
pub(crate) type LogId = openraft::LogId<LeaderId>;
/// A vote in openraft's form.
pub(crate) type Vote = openraft::Vote<leader_id_std::LeaderId<u64, u64>>;
/// A log entry in openraft's form.
pub(crate) type Entry = openraft::alias::EntryOf<TypeConfig>;
/// The members, with the ID of the log entry that set them.
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
/// The last log entry and the members in a snapshot.
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
/// How a log ID names the leader.
pub(crate) type LeaderId = leader_id_std::CommittedLeaderId<u64>;

/// The address of a member, and which log it has. This is openraft's node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Display)]
#[display("{address}")]
pub(crate) struct MemberNode {
    /// `host:port`.
    pub(crate) address: String,
    /// Created with the member's log. Empty for a member that was added before incarnations existed.
    pub(crate) incarnation: String,
}

impl MemberNode {
    /// The address at which links reach the member, and which log it must have.
    pub(crate) fn peer_address(&self) -> PeerAddress {
        PeerAddress { address: self.address.clone(), incarnation: self.incarnation.clone() }
    }
}

impl From<PeerAddress> for MemberNode {
    fn from(peer_address: PeerAddress) -> Self {
        Self { address: peer_address.address, incarnation: peer_address.incarnation }
    }
}

/// The payload of a log entry: a command, and when it was proposed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Display)]
#[display("proposal of {now}")]
pub(crate) struct Proposal {
    /// The time on the proposer's clock, which `apply` uses as the current time.
    pub(crate) now: Timestamp,
    /// Shared, because the log keeps the command while the state machine applies it.
    #[serde(serialize_with = "write_shared", deserialize_with = "read_shared")]
    pub(crate) command: Arc<Command>,
    /// The encoded record of the log entry, if known.
    #[serde(skip)]
    encoded: Encoded,
}

impl Proposal {
    /// A proposal that is not in a log yet.
    pub(crate) fn new(now: Timestamp, command: Arc<Command>) -> Self {
        Self { now, command, encoded: Encoded::default() }
    }
}

/// The encoded record of the entry that contains a proposal, as stored and sent. So each entry is encoded only once in
/// the group, however many members it goes to. It contains nothing that the entry does not.
#[derive(Clone, Default)]
struct Encoded(Option<(StoredLogId, Bytes)>);

impl PartialEq for Encoded {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

common::debug_fields!(Encoded);

fn write_shared<S: Serializer>(command: &Arc<Command>, serializer: S) -> Result<S::Ok, S::Error> {
    command.serialize(serializer)
}

fn read_shared<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<Command>, D::Error> {
    Command::deserialize(deserializer).map(Arc::new)
}

/// The result of `apply`; `None` for entries without a command.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Reply(pub(crate) Option<Result<Outcome, Rejection>>);

/// A snapshot as it is sent: the bytes of its file.
pub(crate) type SnapshotBytes = Bytes;

/// A log record as stored on disk.
#[derive(Debug, Serialize, Deserialize)]
struct Record {
    term: u64,
    index: u64,
    body: Body,
}

#[derive(Debug, Serialize, Deserialize)]
enum Body {
    Blank,
    Command(Proposal),
    Members(StoredMembers),
}

/// The members of the Raft group, as stored on disk.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct StoredMembers {
    voters: Vec<BTreeSet<u64>>,
    addresses: BTreeMap<u64, String>,
    #[serde(default)]
    incarnations: BTreeMap<u64, String>,
}

impl From<&Membership<u64, MemberNode>> for StoredMembers {
    fn from(membership: &Membership<u64, MemberNode>) -> Self {
        Self {
            voters: membership.get_joint_config().clone(),
            addresses: membership.nodes().map(|(id, member)| (*id, member.address.clone())).collect(),
            incarnations: membership.nodes().map(|(id, member)| (*id, member.incarnation.clone())).collect(),
        }
    }
}

impl StoredMembers {
    /// Converts the members into openraft's form.
    pub(crate) fn membership(mut self) -> io::Result<Membership<u64, MemberNode>> {
        if self.voters.is_empty() {
            return Ok(Membership::default());
        }
        let nodes: BTreeMap<u64, MemberNode> = self
            .addresses
            .into_iter()
            .map(|(id, address)| {
                // Members that were added before incarnations existed have none.
                let incarnation = self.incarnations.remove(&id).unwrap_or_default();
                let member = MemberNode { address, incarnation };
                (id, member)
            })
            .collect();
        Membership::new(self.voters, nodes).map_err(damaged)
    }
}

impl From<LogId> for StoredLogId {
    fn from(id: LogId) -> Self {
        Self { term: id.committed_leader_id().term, index: id.index() }
    }
}

impl From<StoredLogId> for LogId {
    fn from(id: StoredLogId) -> Self {
        Self::new(LeaderId { term: id.term }, id.index)
    }
}

impl From<&Vote> for StoredVote {
    fn from(vote: &Vote) -> Self {
        Self { term: vote.leader_id.term, node: vote.leader_id.voted_for, committed: vote.committed }
    }
}

impl From<StoredVote> for Vote {
    fn from(vote: StoredVote) -> Self {
        if vote.committed { Self::new_committed(vote.term, vote.node) } else { Self::new(vote.term, vote.node) }
    }
}

/// Encodes an entry for the disk and the wire.
pub(crate) fn encode_entry(entry: &Entry) -> io::Result<Bytes> {
    let id = StoredLogId::from(entry.log_id);
    if let EntryPayload::Normal(proposal) = &entry.payload
        && let Some((encoded_id, bytes)) = &proposal.encoded.0
        && *encoded_id == id
    {
        return Ok(bytes.clone());
    }

    let record = encode(&Record {
        term: id.term,
        index: id.index,
        body: match &entry.payload {
            EntryPayload::Blank => Body::Blank,
            EntryPayload::Normal(proposal) => Body::Command(proposal.clone()),
            EntryPayload::Membership(membership) => Body::Members(membership.into()),
        },
    })?;
    Ok(record.into())
}

/// Decodes an entry from the disk or the wire.
pub(crate) fn decode_entry(bytes: &[u8]) -> io::Result<Entry> {
    let record: Record = decode(bytes)?;
    let id = StoredLogId { term: record.term, index: record.index };
    let payload = match record.body {
        Body::Blank => EntryPayload::Blank,
        Body::Command(proposal) => EntryPayload::Normal(proposal),
        Body::Members(members) => EntryPayload::Membership(members.membership()?),
    };
    Ok(Entry::new(id.into(), payload))
}

/// Keeps the encoded bytes of an entry with it. Returns false if the entry has no place for them.
pub(crate) fn attach(entry: &mut Entry, bytes: &Bytes) -> bool {
    let id = StoredLogId::from(entry.log_id);
    let EntryPayload::Normal(proposal) = &mut entry.payload else {
        return false;
    };
    proposal.encoded = Encoded(Some((id, bytes.clone())));
    true
}

/// Drops the encoded bytes that are kept with an entry.
pub(crate) fn detach(entry: &mut Entry) {
    if let EntryPayload::Normal(proposal) = &mut entry.payload {
        proposal.encoded = Encoded::default();
    }
}

/// The version of the record format that this version of `pm` writes.
const RECORD_VERSION: u8 = 1;
/// How many bytes of the SHA-256 protect a record. A flipped bit goes unnoticed with a probability of 2^-64.
const CHECK_BYTES: usize = 8;

/// Encodes a value as a version byte, a checksum, and named MessagePack.
pub(crate) fn encode<T: Serialize>(value: &T) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; 1 + CHECK_BYTES];
    bytes[0] = RECORD_VERSION;
    crate::encoding::write_named(value, &mut bytes)?;
    let check = Sha256::digest(&bytes[1 + CHECK_BYTES..]);
    bytes[1..=CHECK_BYTES].copy_from_slice(&check[..CHECK_BYTES]);
    Ok(bytes)
}

/// The reverse of [`encode`]. An unknown version and a wrong checksum have their own errors.
pub(crate) fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    let [version, rest @ ..] = bytes else {
        return Err(damaged("a record is empty"));
    };
    if *version != RECORD_VERSION {
        return Err(damaged(format!(
            "a record has format {version}, but this version of pm reads format {RECORD_VERSION}"
        )));
    }

    let Some((check, body)) = rest.split_at_checked(CHECK_BYTES) else {
        return Err(damaged("a record is cut off"));
    };
    if Sha256::digest(body)[..CHECK_BYTES] != *check {
        return Err(damaged("the checksum of a record does not match its content"));
    }
    rmp_serde::from_slice(body).map_err(damaged)
}

/// The error for data that cannot be right.
pub(crate) fn damaged(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause)
}

#[cfg(test)]
mod tests {
    use pacemaker_core::command::ForgetPackages;

    use super::*;

    #[test]
    fn encoded_bytes_are_cached_only_for_the_same_entry() {
        let command = Arc::new(Command::ForgetPackages(ForgetPackages { digests: BTreeSet::new() }));
        let proposal = Proposal::new(Timestamp(1), command);
        let id = |index| LogId::new(LeaderId { term: 3 }, index);
        let entry = Entry::new(id(7), EntryPayload::Normal(proposal));
        let bytes = encode_entry(&entry).unwrap();

        let mut received = decode_entry(&bytes).unwrap();
        assert!(attach(&mut received, &bytes));
        assert_eq!(received, entry);
        let reencoded = encode_entry(&received).unwrap();
        assert_eq!(reencoded.as_ptr(), bytes.as_ptr(), "not encoded again");

        received.log_id = id(8);
        let other = decode_entry(&encode_entry(&received).unwrap()).unwrap();
        assert_eq!(other.log_id, id(8));

        received.log_id = id(7);
        detach(&mut received);
        let reencoded = encode_entry(&received).unwrap();
        assert_eq!(reencoded, bytes);
        assert_ne!(reencoded.as_ptr(), bytes.as_ptr());
    }

    #[test]
    fn record_round_trips_and_a_flipped_bit_is_detected() {
        let id = LogId::new(LeaderId { term: 3 }, 7);
        let members = Membership::new(
            vec![BTreeSet::from([1])],
            BTreeMap::from([(1, MemberNode::from(PeerAddress::new("one")))]),
        )
        .unwrap();
        let entry = Entry::new(id, EntryPayload::Membership(members));

        let bytes = encode_entry(&entry).unwrap();
        assert_eq!(decode_entry(&bytes).unwrap(), entry);

        for position in 0..bytes.len() {
            let mut broken = bytes.to_vec();
            broken[position] ^= 0x10;
            assert!(decode_entry(&broken).is_err(), "byte {position}");
        }
        assert!(decode_entry(&bytes[..5]).is_err());
        assert!(decode_entry(&[]).is_err());
    }
}
