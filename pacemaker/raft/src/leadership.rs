//! A view of the vote, the leader and the members that wakes its watchers only when one of them changes.
//!
//! openraft's own view also has the time of the last contact with the leader. On a follower, every heartbeat and every
//! write would wake all tasks that wait for a new leader.

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::metrics::RaftServerMetrics;
use tokio::sync::watch;

use super::Raft;
use super::types::TypeConfig;

/// The view. It is closed when Raft has stopped.
pub(super) type Leadership = watch::Receiver<RaftServerMetrics<TypeConfig>>;

/// Starts the task that keeps the view current.
pub(super) fn follow(raft: &Raft) -> Leadership {
    let mut source = raft.server_metrics();
    let (sender, receiver) = watch::channel(without_contact(&source.borrow_and_update()));
    host::spawn(async move {
        while source.changed().await.is_ok() {
            let newest = without_contact(&source.borrow_and_update());
            if *sender.borrow() != newest {
                sender.send_replace(newest);
            }
        }
    });
    receiver
}

fn without_contact(metrics: &RaftServerMetrics<TypeConfig>) -> RaftServerMetrics<TypeConfig> {
    RaftServerMetrics { last_leader_contact: None, ..metrics.clone() }
}
