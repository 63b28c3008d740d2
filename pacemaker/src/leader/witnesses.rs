//! Asks the other pacemakers which nodes they hear, when most nodes fall silent at once.
//!
//! Machines rarely fail together. More likely, their reports do not get through to the leader. A report that has
//! reached a follower is a sign of life, like the answer to a probe.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use common::id::NodeId;
use common::time::Span;
use pacemaker_raft::Proposer;
use pacemaker_raft::peer::{PeerResponse, Request};
use parking_lot::Mutex;
use tokio::task::JoinSet;

/// The timeout for a follower's response.
const TIMEOUT: Duration = Duration::from_millis(500);

/// When each node last sent a report to this pacemaker while it followed.
#[derive(Debug, Default)]
pub(super) struct ReceivedReports(Mutex<BTreeMap<NodeId, Instant>>);

impl ReceivedReports {
    pub(super) fn record(&self, node: NodeId) {
        self.0.lock().insert(node, Instant::now());
    }

    /// The time since each node's last report.
    pub(super) fn ages(&self) -> BTreeMap<NodeId, Span> {
        let received = self.0.lock();
        let age = |at: &Instant| Span(u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX));
        received.iter().map(|(node, at)| (*node, age(at))).collect()
    }
}

/// The leader's questions to its followers.
#[derive(Debug)]
pub(super) struct Witnesses {
    proposer: Proposer,
    running: JoinSet<BTreeMap<NodeId, Span>>,
}

impl Witnesses {
    pub(super) fn new(proposer: Proposer) -> Self {
        Self { proposer, running: JoinSet::new() }
    }

    /// Asks every follower, unless the last questions are still in progress.
    pub(super) fn query(&mut self) {
        if !self.running.is_empty() {
            return;
        }
        let group = self.proposer.group();
        for member in group.members.iter().filter(|member| member.number != group.own) {
            let proposer = self.proposer.clone();
            let number = member.number;
            self.running.spawn(async move {
                match proposer.call(number, &Request::Heard, Instant::now() + TIMEOUT).await {
                    Ok(PeerResponse::Heard(ages)) => ages,
                    // The follower is down, or its program does not know the question.
                    Ok(_) | Err(_) => BTreeMap::new(),
                }
            });
        }
    }

    /// Resolves with the next follower's answer: how long ago each node reported to it. Never resolves if no question
    /// is in progress.
    pub(super) async fn next_response(&mut self) -> BTreeMap<NodeId, Span> {
        match self.running.join_next().await {
            // A task that failed counts as an empty answer.
            Some(answer) => answer.unwrap_or_default(),
            None => std::future::pending().await,
        }
    }
}
