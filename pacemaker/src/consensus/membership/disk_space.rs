//! A leader whose disk is nearly full hands over to a pacemaker with more room. A leader refuses new changes when its
//! disk is full, and one full disk must not stop the whole cluster.

use std::time::Duration;

use common::assignment::DISK_RESERVE_BYTES;
use pacemaker_raft::peer::{Group, PeerResponse, Request};

use super::Members;

/// With less free space than this, a leader looks for a successor. It starts to refuse changes only at half of this.
const LOW_SPACE_BYTES: u64 = 2 * DISK_RESERVE_BYTES;
/// How much more room the next leader must have, so that two pacemakers whose disks fill up do not take turns.
const MARGIN_BYTES: u64 = DISK_RESERVE_BYTES;
/// How long the others may take to report their free space.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

impl Members {
    /// Hands over the cluster if this pacemaker leads it, has too little room on its disk, and another pacemaker has
    /// more. Returns true if another pacemaker took over.
    pub(super) async fn yield_if_full(&self, group: &Group) -> bool {
        if group.members.len() <= 1 {
            return false;
        }
        let Some(local_free) = self.local_status().disk_available.filter(|free| *free < LOW_SPACE_BYTES) else {
            return false;
        };

        let deadline = std::time::Instant::now() + ANSWER_TIMEOUT;
        // A member that lacks entries would refuse, but only after this pacemaker has stopped leading.
        let successors = group.successors().filter(|member| self.has_caught_up(group, member));
        let requests = successors.map(|member| async move {
            match self.proposer.call(member.number, &Request::Status, deadline).await {
                Ok(PeerResponse::Status(status)) => Some((status.disk_available?, member.number)),
                Ok(_) | Err(_) => None,
            }
        });
        let answers = futures_util::future::join_all(requests).await;

        let most_free = answers.into_iter().flatten().max();
        let Some((free, successor)) = most_free.filter(|(free, _)| *free >= local_free + MARGIN_BYTES) else {
            return false;
        };

        tracing::warn!(
            local_free,
            free,
            successor,
            "the disk is nearly full: handing the cluster over to a pacemaker with more room"
        );
        self.proposer.hand_over_to(successor).await
    }
}
