//! A leader whose disk is nearly full hands over to a pacemaker with more room. A leader refuses new changes when its
//! disk is full, and one full disk must not stop the whole cluster.

use std::time::Duration;

use common::assignment::DISK_KEPT_BYTES;

use super::Members;
use crate::consensus::peer::{Group, PeerResponse, Request};

/// With less free space than this, a leader looks for a successor. It starts to refuse changes only at half of it.
const SHORT_BYTES: u64 = 2 * DISK_KEPT_BYTES;
/// How much more room the next leader must have, so that two pacemakers whose disks fill up do not take turns.
const MORE_BYTES: u64 = DISK_KEPT_BYTES;
/// How long the others may take to report their free space.
const ANSWER_PATIENCE: Duration = Duration::from_millis(500);

impl Members {
    /// Hands over the cluster if this pacemaker leads it, has too little room on its disk, and another has more.
    /// Returns true if another took over.
    pub(super) async fn make_way(&self, group: &Group) -> bool {
        let own = self.own_status().disk_available;
        let Some(own) = own.filter(|free| *free < SHORT_BYTES) else {
            return false;
        };
        let deadline = std::time::Instant::now() + ANSWER_PATIENCE;
        // A member that lacks entries would refuse, but only after this pacemaker has stopped leading.
        let successors = group.successors();
        let successors = successors.filter(|member| self.has_caught_up(group, member));
        let asking = successors.map(|member| async move {
            let answer = self.proposer.ask(member.number, &Request::Status, deadline);
            match answer.await {
                Ok(PeerResponse::Status(status)) => Some((status.disk_available?, member.number)),
                Ok(_) | Err(_) => None,
            }
        });
        let answers = futures_util::future::join_all(asking).await;
        let roomiest = answers.into_iter().flatten().max();
        let Some((free, successor)) = roomiest.filter(|(free, _)| *free >= own + MORE_BYTES) else {
            return false;
        };
        tracing::warn!(
            own,
            free,
            successor,
            "the disk is nearly full: handing the cluster over to a pacemaker with more room"
        );
        self.proposer.hand_over_to(successor).await
    }
}
