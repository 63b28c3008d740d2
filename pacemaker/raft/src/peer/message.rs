//! Requests between pacemakers, and their answers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use common::api::disks::DiskFill;
use common::assignment::Report;
use common::id::{Generation, NodeId};
use common::time::{Span, Timestamp};
use pacemaker_core::command::{Command, Outcome, Rejection};
use pacemaker_core::node_reports::NodeReports;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::group::Group;

/// A request to a peer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Checks that the peer answers.
    Ping,
    /// Entries for the log, or a heartbeat.
    Append(Append),
    /// A candidate asks for a vote.
    Vote(Ballot),
    /// A candidate asks whether it would get a vote.
    PreVote(Ballot),
    /// A part of a snapshot. The parts come in order.
    Snapshot(SnapshotChunk),
    /// The leader wants another pacemaker to lead.
    TransferLeader(Transfer),
    /// A command for the log; the leader stamps its time.
    Propose(SharedCommand),
    /// Asks up to which entry a state must be applied to include everything that was acknowledged.
    ReadIndex,
    /// A node's report that reached a pacemaker other than the leader.
    Report(Box<Report>),
    /// Asks for what the leader has heard from the nodes.
    Sightings,
    /// An administrator removes a member from the group.
    RemoveMember(NodeId),
    /// Asks for the peer's status.
    Status,
    /// Asks for the group as the peer sees it.
    Group,
    /// Asks which nodes have sent reports to the peer, whether or not it could forward them.
    Heard,
}

/// The answer to a request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PeerResponse {
    /// The request was carried out.
    Done,
    /// To [`Request::Append`].
    Append(AppendResult),
    /// To [`Request::Vote`] and [`Request::PreVote`].
    Ballot(VoteResult),
    /// To the last [`Request::Snapshot`]: the vote of the pacemaker that installed the snapshot.
    Snapshot(StoredVote),
    /// To [`Request::Propose`]: the leader has applied the command.
    Proposed {
        /// The index of its log entry.
        index: u64,
        /// The result of `apply`.
        outcome: Result<Outcome, Rejection>,
    },
    /// To [`Request::ReadIndex`].
    ReadIndex(u64),
    /// To [`Request::Sightings`].
    Sightings(Box<NodeReports>),
    /// To [`Request::Status`].
    Status(Box<MemberStatus>),
    /// To [`Request::Group`].
    Group(Box<Group>),
    /// To [`Request::Heard`]: how long ago each node last reported.
    Heard(BTreeMap<NodeId, Span>),
    /// Nothing was done, because only the leader does this. Contains the member that may be the leader.
    NotLeader(Option<u64>),
    /// Nothing was done: the disk of the leader's log is full.
    DiskFull,
    /// Nothing was done, for this reason.
    Refused(String),
    /// The request may or may not have been carried out.
    Unknown(String),
    /// To [`Request::Report`], instead of `Done`: the node's router lacks instances that another router reaches.
    RouterCutOff,
    /// To [`Request::Report`]: it has only changes, and the leader lacks the report that they refer to.
    WholeReportNeeded,
}

/// The status that a pacemaker reports about itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The last entry that it has applied.
    pub applied: Generation,
    /// Free bytes of the disk that holds its log.
    pub disk_available: Option<u64>,
    /// When its certificate expires.
    pub certificate_expires: Option<Timestamp>,
    /// The version of its `pm`.
    pub release: String,
    /// The time on its clock.
    #[serde(default)]
    pub clock: Option<Timestamp>,
    /// Nodes that told it that their clocks differ from the leader's, and by how many milliseconds.
    #[serde(default)]
    pub differing_clocks: BTreeMap<NodeId, i64>,
    /// The members that the pacemaker has not reached for a while; `None` if its `pm` does not report them.
    #[serde(default)]
    pub unreached: Option<BTreeSet<u64>>,
    /// The term in which the pacemaker leads a majority; `None` if it does not lead a majority.
    #[serde(default)]
    pub leads_in: Option<u64>,
    /// The usage of the disk with its packages.
    #[serde(default)]
    pub packages_disk: DiskFill,
    /// By how many milliseconds the clock of the requesting pacemaker is ahead of this one's; not sent.
    #[serde(skip)]
    pub behind_ms: Option<i64>,
    /// The source line at which a request or a duty has recently hit a bug.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bug: Option<String>,
}

/// A log ID, as stored and sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredLogId {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

/// A vote, as stored and sent.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct StoredVote {
    pub(crate) term: u64,
    pub(crate) node: u64,
    pub(crate) committed: bool,
}

/// Entries, with the entry that must precede them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Append {
    /// Appends of one stream are taken in order; 0 belongs to no stream.
    pub stream: u64,
    /// The leader's vote.
    pub(crate) vote: StoredVote,
    /// The entry before the first.
    pub(crate) previous: Option<StoredLogId>,
    /// How far the leader's log is committed.
    pub(crate) committed: Option<StoredLogId>,
    /// The entries, encoded as on disk.
    pub(crate) entries: Vec<Blob>,
}

/// The result of an [`Append`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum AppendResult {
    /// The logs agree up to here, and the entries are on disk.
    Matched(Option<StoredLogId>),
    /// The entry before the first is missing, or differs.
    Conflict(Option<StoredLogId>),
    /// This member has a higher vote than the leader's.
    HigherVote(StoredVote),
}

/// A candidate's request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Ballot {
    /// The vote that it asks for.
    pub(crate) vote: StoredVote,
    /// The last entry of the candidate's log.
    pub(crate) last: Option<StoredLogId>,
    /// True if the present leader asked the candidate to take over.
    pub(crate) is_transfer: bool,
}

/// The answer to a candidate.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VoteResult {
    /// The vote of the member that was asked.
    pub(crate) vote: StoredVote,
    /// True if the candidate gets the vote.
    pub(crate) is_granted: bool,
    /// The last entry in the log of the member that was asked.
    pub(crate) last: Option<StoredLogId>,
}

/// A part of a snapshot file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SnapshotChunk {
    /// The same number for all parts of one transfer.
    pub(crate) transfer: u64,
    /// The leader's vote.
    pub(crate) vote: StoredVote,
    /// Where the part begins.
    pub(crate) offset: u64,
    /// The size of the whole file.
    pub(crate) total: u64,
    /// The bytes of the part.
    pub(crate) bytes: Blob,
}

/// The leader's request that another pacemaker takes over.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Transfer {
    /// The present leader's vote.
    pub(crate) from: StoredVote,
    /// The pacemaker that should lead.
    pub(crate) to: u64,
    /// The last entry that its log must have for that.
    pub(crate) last: Option<StoredLogId>,
}

/// A command that is shared, because it may be sent several times.
#[derive(Clone, Debug)]
pub struct SharedCommand(pub Arc<Command>);

impl Serialize for SharedCommand {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for SharedCommand {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Command::deserialize(deserializer).map(|command| Self(Arc::new(command)))
    }
}

/// Bytes that are serialized as bytes, not as a list of numbers.
#[derive(Clone, PartialEq, Eq)]
pub struct Blob(pub(crate) Bytes);

impl fmt::Debug for Blob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Blob({} bytes)", self.0.len())
    }
}

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct BytesVisitor;
        impl Visitor<'_> for BytesVisitor {
            type Value = Blob;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<Blob, E> {
                Ok(Blob(Bytes::copy_from_slice(bytes)))
            }

            fn visit_byte_buf<E: serde::de::Error>(self, bytes: Vec<u8>) -> Result<Blob, E> {
                Ok(Blob(bytes.into()))
            }
        }
        deserializer.deserialize_bytes(BytesVisitor)
    }
}
