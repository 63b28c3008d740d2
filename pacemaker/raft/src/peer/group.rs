//! The Raft group as one of its members sees it.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The group at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// This pacemaker's number.
    pub own: u64,
    /// The current term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<u64>,
    /// True when this pacemaker leads.
    pub is_leader: bool,
    /// All members, sorted by number. They include learners, and this pacemaker if it is a member.
    pub members: Vec<Member>,
    /// The sets of voters that must each have a majority: one set, or two while the group changes.
    pub voter_sets: Vec<BTreeSet<u64>>,
    /// True while the last change of the group is not known to be on a majority.
    pub is_changing: bool,
    /// True while the group switches from one set of voters to another.
    pub is_joint: bool,
    /// The index of the last entry in the log here.
    pub last: u64,
    /// The index of the last entry that is known to be on a majority.
    pub committed: u64,
}

/// A pacemaker of the group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The member's number, which is also the number of its node.
    pub number: u64,
    /// `host:port` of its API.
    pub address: String,
    /// The incarnation of its log.
    pub incarnation: String,
    /// True if its disk counts towards the majority that must have an entry.
    pub is_voter: bool,
    /// The last entry up to which its log is known to agree. Known only on the leader.
    pub matched: Option<u64>,
    /// How long ago it last answered. Known only on the leader.
    pub heard: Option<Duration>,
}

/// The address of a peer, and the log that it must have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerAddress {
    /// `host:port`.
    pub address: String,
    /// The incarnation of its log; empty if any log will do.
    pub incarnation: String,
}

impl PeerAddress {
    /// A peer at this address, with any log.
    #[cfg(test)]
    pub fn new(address: &str) -> Self {
        Self { address: address.to_owned(), incarnation: String::new() }
    }
}

impl Member {
    /// The address at which links reach this member.
    pub fn peer_address(&self) -> PeerAddress {
        PeerAddress { address: self.address.clone(), incarnation: self.incarnation.clone() }
    }
}

impl Group {
    /// The numbers of all voters.
    pub fn voters(&self) -> BTreeSet<u64> {
        self.members.iter().filter(|member| member.is_voter).map(|member| member.number).collect()
    }

    /// The member with this number.
    pub fn member(&self, number: u64) -> Option<&Member> {
        self.members.iter().find(|member| member.number == number)
    }
}
