//! Connections between pacemakers: numbered requests and answers over one port.
//!
//! ```text
//! GET /v1/peer, Upgrade: pm-peer/1 ──► u32 length | u8 version | u64 number | MessagePack
//! ```
//! A [`Link`] is the requesting side of a connection to one peer; the pacemaker has the answering side. A link
//! reconnects whenever its connection ends. Its requests are pipelined, and answered in any order. Each pair of
//! pacemakers has two links in each direction: one for what must be quick (votes, heartbeats, forwarded requests), and
//! one for what may be large (entries, snapshots).
//!
//! The handshake refuses everything that can be refused: another cluster, a member that was removed, a member whose
//! log is not the one that was added, an address that belongs to another pacemaker, and a program that does not know
//! the protocol version in force.
//!
//! Nothing here decides anything about the log. There are limits for frames, for requests in progress, and for how
//! long a peer may be silent.

mod adopt;
mod answers;
mod connect;
pub mod frame;
mod group;
mod link;
mod links;
mod message;
mod refusals;

pub use self::adopt::adopt;
pub use self::answers::ResponseSender;
pub use self::connect::{Credentials, Hello, MEMBER_REMOVED, PROTOCOL, PROTOCOL_TOO_OLD, headers, is_expiry};
pub use self::group::{Group, Member, PeerAddress};
pub use self::link::{CallError, Event, Lane, Link};
pub use self::links::Peers;
pub use self::message::{
    Append, AppendResult, Ballot, Blob, MemberStatus, PeerResponse, Request, SharedCommand, SnapshotChunk, Transfer,
    VoteResult,
};
pub(crate) use self::message::{StoredLogId, StoredVote};
