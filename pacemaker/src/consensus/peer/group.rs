//! The Raft group as one of its members sees it.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The group at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Group {
    /// This pacemaker's number.
    pub(crate) own: u64,
    pub(crate) term: u64,
    /// The leader, if known.
    pub(crate) leader: Option<u64>,
    /// True when this pacemaker leads.
    pub(crate) is_leader: bool,
    /// All members, sorted by number. They include learners, and this pacemaker if it is a member.
    pub(crate) members: Vec<Member>,
    /// The sets of voters that must each have a majority: one set, or two while the group changes.
    pub(crate) voter_sets: Vec<BTreeSet<u64>>,
    /// True while the last change of the group is not known to be on a majority.
    pub(crate) is_changing: bool,
    /// True while the group switches from one set of voters to another.
    pub(crate) is_joint: bool,
    /// The index of the last entry in the log here.
    pub(crate) last: u64,
    /// The index of the last entry that is known to be on a majority.
    pub(crate) committed: u64,
}

/// A pacemaker of the group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    /// Its number, which is its node's.
    pub(crate) number: u64,
    /// `host:port` of its API.
    pub(crate) address: String,
    /// The incarnation of its log.
    pub(crate) incarnation: String,
    /// True if its disk counts towards the majority that must have an entry.
    pub(crate) is_voter: bool,
    /// The last entry up to which its log is known to agree. Known only on the leader.
    pub(crate) matched: Option<u64>,
    /// How long ago it last answered. Known only on the leader.
    pub(crate) heard: Option<Duration>,
}

/// The address of a peer, and the log that it must have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PeerAddress {
    /// `host:port`.
    pub(crate) address: String,
    /// The incarnation of its log; empty if any log will do.
    pub(crate) incarnation: String,
}

impl PeerAddress {
    /// A peer at this address, with any log.
    #[cfg(test)]
    pub(crate) fn new(address: &str) -> Self {
        Self {
            address: address.to_owned(),
            incarnation: String::new(),
        }
    }
}

impl Member {
    /// Where links find it.
    pub(crate) fn peer_address(&self) -> PeerAddress {
        PeerAddress {
            address: self.address.clone(),
            incarnation: self.incarnation.clone(),
        }
    }
}

impl Group {
    /// The numbers of all voters.
    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        let voters = self.members.iter().filter(|member| member.is_voter);
        voters.map(|member| member.number).collect()
    }

    /// The member with this number.
    pub(crate) fn member(&self, number: u64) -> Option<&Member> {
        self.members.iter().find(|member| member.number == number)
    }
}
