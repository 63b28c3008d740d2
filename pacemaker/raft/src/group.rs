//! The Raft group as this pacemaker sees it, and changes of its members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, Instant as _, RaftMetrics, ServerState};

use crate::peer::{Group, Member, PeerAddress};
use crate::types::{MemberNode, TypeConfig};
use crate::{ProposeError, Proposer};

/// A leader that has heard from no majority for this long may have been replaced, so it stops acknowledging reports of
/// nodes: a heart with exclusive instances takes an acknowledgment as a promise that they are not started elsewhere
/// within a TTL. This is shorter than any TTL (at least a second), and longer than a machine stalls while it runs two
/// compilers.
const QUORUM_TIMEOUT: Duration = Duration::from_millis(900);

impl Group {
    pub(super) fn from_metrics(metrics: &RaftMetrics<TypeConfig>) -> Self {
        let membership = &metrics.membership_config;
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let is_leader = metrics.state == ServerState::Leader;

        let members = membership.nodes().map(|(number, node)| {
            let is_local_leader = is_leader && *number == metrics.id;
            Member {
                number: *number,
                address: node.address.clone(),
                incarnation: node.incarnation.clone(),
                is_voter: voters.contains(number),
                matched: if is_local_leader { metrics.last_log_index } else { matched_index(metrics, *number) },
                heard: if is_local_leader { Some(Duration::ZERO) } else { time_since_heard(metrics, *number) },
            }
        });

        Self {
            own: metrics.id,
            term: metrics.current_term,
            leader: metrics.current_leader,
            is_leader,
            members: members.collect(),
            voter_sets: membership.get_joint_config().clone(),
            is_changing: membership.log_id() != metrics.committed_membership_config.log_id(),
            is_joint: membership.get_joint_config().len() > 1,
            last: metrics.last_log_index.unwrap_or(0),
            committed: metrics.cluster_committed.map_or(0, |id| id.index()),
        }
    }
}

/// The index of the last entry that a member is known to have. Only the leader knows this.
fn matched_index(metrics: &RaftMetrics<TypeConfig>, member: u64) -> Option<u64> {
    let last_matched = metrics.replication.as_ref()?.get(&member)?.as_ref()?;
    Some(last_matched.index())
}

/// The time since the last heartbeat that a member has acknowledged. Only the leader knows this.
fn time_since_heard(metrics: &RaftMetrics<TypeConfig>, member: u64) -> Option<Duration> {
    let last_heard = metrics.heartbeat.as_ref()?.get(&member)?.as_ref()?;
    Some(last_heard.elapsed())
}

impl Proposer {
    /// The group as it is now.
    pub fn group(&self) -> Group {
        Group::from_metrics(&self.raft.metrics().borrow_watched())
    }

    /// True on a leader that a majority has answered recently.
    pub fn has_quorum(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let is_alone = metrics.membership_config.voter_ids().count() <= 1;
        let is_recent = metrics.last_quorum_acked.as_ref().is_some_and(|at| at.elapsed() < QUORUM_TIMEOUT);
        metrics.state == ServerState::Leader && (is_alone || is_recent)
    }

    /// Resolves when the group may differ from `seen`.
    pub async fn group_changed(&self, seen: &Group) {
        let seen = seen.normalized();
        // A learner's replication progress appears only in the metrics that change constantly.
        let has_learners = seen.members.iter().any(|member| !member.is_voter);
        self.wait_until(|metrics| Group::from_metrics(metrics).normalized() != seen, has_learners).await;
    }

    /// Adds a pacemaker that follows the log without a vote.
    pub async fn add_learner(&self, number: u64, address: PeerAddress) -> Result<(), ProposeError> {
        change_result(self.raft.add_learner(number, MemberNode::from(address), false).await)
    }

    /// Gives learners a vote.
    pub async fn promote(&self, learners: BTreeSet<u64>) -> Result<(), ProposeError> {
        self.change_members(ChangeMembers::AddVoterIds(learners)).await
    }

    /// Completes a change that a former leader left half done.
    pub async fn finish_change(&self) -> Result<(), ProposeError> {
        self.change_members(ChangeMembers::AddVoterIds(BTreeSet::new())).await
    }

    /// Records the new addresses of members.
    pub async fn move_members(&self, addresses: BTreeMap<u64, PeerAddress>) -> Result<(), ProposeError> {
        let nodes = addresses.into_iter().map(|(number, address)| (number, MemberNode::from(address)));
        self.change_members(ChangeMembers::SetNodes(nodes.collect())).await
    }

    /// Removes a member, and gives `replacements` a vote in the same change.
    pub async fn remove_member(&self, number: u64, replacements: BTreeSet<u64>) -> Result<(), ProposeError> {
        let group = self.group();
        if group.member(number).is_some_and(|member| member.is_voter) {
            let mut voters = group.voters();
            voters.remove(&number);
            voters.extend(replacements);
            self.change_members(ChangeMembers::ReplaceAllVoters(voters)).await
        } else {
            self.change_members(ChangeMembers::RemoveNodes(BTreeSet::from([number]))).await
        }
    }

    async fn change_members(&self, change: ChangeMembers<u64, MemberNode>) -> Result<(), ProposeError> {
        change_result(self.raft.change_membership(change, false).await)
    }
}

impl Group {
    /// The group, without what changes all the time.
    fn normalized(&self) -> Self {
        let mut normalized = self.clone();
        normalized.last = 0;
        normalized.committed = 0;
        for member in &mut normalized.members {
            let is_caught_up = |matched: u64| self.last.saturating_sub(matched) < CAUGHT_UP_ENTRIES;
            // Only whether the member has caught up matters.
            member.matched = member.matched.map(|matched| u64::from(is_caught_up(matched)));
            member.heard = None;
        }
        normalized
    }
}

/// A learner that lacks fewer entries than this will have them within a few heartbeats.
pub const CAUGHT_UP_ENTRIES: u64 = 200;

fn change_result<T>(
    result: Result<T, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>,
) -> Result<(), ProposeError> {
    match result {
        Ok(_) => Ok(()),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
            Err(forward.leader_id.map_or(ProposeError::NoLeader, ProposeError::OtherLeader))
        }
        Err(RaftError::APIError(error)) => Err(ProposeError::Membership(error.to_string())),
        Err(RaftError::Fatal(error)) => Err(ProposeError::Failed(error.into())),
    }
}
