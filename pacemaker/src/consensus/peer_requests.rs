//! The other pacemakers of the group, and HTTP requests to them.
//!
//! The members of the group come from Raft, and are read again each time; only connections are kept. Pacemakers have
//! their own paths below `/v1/replicas`, which return what the receiver itself has, without asking any other.
//!
//! This module neither decides what is sent nor repeats a request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use common::id::{JobId, NodeId, RunId};
use http::header::AUTHORIZATION;
use http::{HeaderValue, Method};
use pacemaker_client::Connections;
use pacemaker_raft::peer;
use reqwest::RequestBuilder;

/// HEAD, GET, PUT: a package on the receiver's disk.
pub(crate) const REPLICA_PACKAGE: &str = "/v1/replicas/packages/{digest}";
/// GET: the digests of the packages that the receiver lacks, as JSON.
pub(crate) const REPLICA_PACKAGES: &str = "/v1/replicas/packages";
/// GET `?after=N`, POST `?offset=N&term=T`: a job's log on the receiver's disk.
pub(crate) const REPLICA_JOB_LOG: &str = "/v1/replicas/jobs/{job}/log";
/// GET `?after=N`: a cron run's log on the receiver's disk.
pub(crate) const REPLICA_CRON_LOG: &str = "/v1/replicas/cron-runs/{run}/log";
/// POST: searches the receiver's copies of the logs of instances.
pub(crate) const REPLICA_LOG_SEARCH: &str = "/v1/replicas/logs/search";
/// `PM-Log-Length`: how long the log is on the disk of the pacemaker that answers.
pub(crate) const LOG_LENGTH: &str = "pm-log-length";
/// `PM-Forwarded`: marks a request that another pacemaker forwarded. It is not forwarded again.
pub(crate) const FORWARDED_HEADER: &str = "pm-forwarded";

/// How long a peer may take to answer a request that only needs its disk.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The Raft group as one of its members sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Group {
    /// The member whose view this is.
    pub(crate) local_id: u64,
    /// The newest term that this member knows.
    pub(crate) term: u64,
    /// The leader, if known.
    pub(crate) leader: Option<u64>,
    /// The sets of voters that must each have a majority: one set, or two while the group changes.
    pub(crate) voters: Vec<BTreeSet<u64>>,
    /// The addresses of all members, including learners, as `host:port`.
    pub(crate) members: BTreeMap<u64, String>,
}

/// Another pacemaker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    /// The peer's member number in the Raft group.
    pub(crate) member: u64,
    /// `host:port` of its API.
    address: String,
}

impl From<peer::Group> for Group {
    fn from(group: peer::Group) -> Self {
        Self {
            local_id: group.own,
            term: group.term,
            leader: group.leader,
            voters: group.voter_sets,
            members: group.members.iter().map(|member| (member.number, member.address.clone())).collect(),
        }
    }
}

impl Group {
    /// All members except this pacemaker.
    pub(crate) fn others(&self) -> Vec<Peer> {
        self.members
            .iter()
            .filter(|(member, _)| **member != self.local_id)
            .map(|(member, address)| Peer { member: *member, address: address.clone() })
            .collect()
    }

    /// Another member by its number.
    pub(crate) fn other(&self, member: u64) -> Option<Peer> {
        self.others().into_iter().find(|peer| peer.member == member)
    }

    /// True if what is stored on `members` can be acknowledged: they have a majority of every set of voters.
    pub(crate) fn has_majority(&self, members: &BTreeSet<u64>) -> bool {
        let is_majority = |voters: &BTreeSet<u64>| voters.intersection(members).count() * 2 > voters.len();
        !self.voters.is_empty() && self.voters.iter().all(is_majority)
    }
}

/// A cloneable handle to the other pacemakers.
#[derive(Clone)]
pub(crate) struct Pacemakers {
    get_group: Arc<dyn Fn() -> Group + Send + Sync>,
    connections: Connections,
    /// Sent if there are no certificates. Marked as sensitive, so that it is never printed.
    authorization: Option<HeaderValue>,
}

common::debug_fields!(Pacemakers);

impl Pacemakers {
    /// `get_group` returns the current group. The other pacemakers recognize this pacemaker by its certificate, or else
    /// by the token.
    pub(crate) fn new(
        get_group: impl Fn() -> Group + Send + Sync + 'static,
        connections: Connections,
        node_token: &str,
    ) -> Self {
        let authorization = (!connections.is_tls()).then(|| {
            let mut value = HeaderValue::from_str(&format!("Bearer {node_token}"))
                .expect("the configuration was checked: a token has visible characters");
            value.set_sensitive(true);
            value
        });
        Self { get_group: Arc::new(get_group), connections, authorization }
    }

    /// The group as it is now.
    pub(crate) fn group(&self) -> Group {
        (self.get_group)()
    }

    /// Begins a request to a peer.
    ///
    /// # Errors
    /// When no client can be made.
    pub(crate) fn request(
        &self,
        peer: &Peer,
        method: Method,
        path: &str,
    ) -> Result<RequestBuilder, pacemaker_client::Error> {
        let scheme = if self.connections.is_tls() { "https" } else { "http" };
        let request =
            self.connections.to(NodeId(peer.member))?.request(method, format!("{scheme}://{}{path}", peer.address));
        Ok(match &self.authorization {
            Some(authorization) => request.header(AUTHORIZATION, authorization),
            None => request,
        })
    }
}

/// The path of a job's log on a peer.
pub(crate) fn job_log_path(job: JobId) -> String {
    REPLICA_JOB_LOG.replace("{job}", &job.to_string())
}

/// The path of a cron run's log on a peer.
pub(crate) fn cron_log_path(run: RunId) -> String {
    REPLICA_CRON_LOG.replace("{run}", &run.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorum_needs_a_majority_of_every_voter_set() {
        let check = |voters: &[&[u64]], stored: &[u64], expected: bool| {
            let group =
                Group { voters: voters.iter().map(|set| set.iter().copied().collect()).collect(), ..Group::default() };
            let stored = stored.iter().copied().collect();
            assert_eq!(group.has_majority(&stored), expected, "{voters:?} {stored:?}");
        };

        check(&[&[1]], &[1], true);
        check(&[&[1, 2, 3]], &[1], false);
        check(&[&[1, 2, 3]], &[1, 3], true);
        check(&[&[1, 2, 3]], &[1, 4, 5], false);
        check(&[&[1, 2], &[1, 2, 3]], &[1, 3], false);
        check(&[&[1, 2], &[1, 2, 3]], &[1, 2], true);
        check(&[], &[1, 2], false);
    }
}
