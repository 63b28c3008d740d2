//! Follows the node's assignment: requests newer ones, keeps the newest on disk, and passes it on.
//!
//! An assignment is stored before it is applied. So a heart that starts while no pacemaker responds continues with it,
//! and the highest term and generation that were ever applied survive the heart. Assignments that are older, or of
//! other clusters, are refused, and a pacemaker that sends one does not count as confirming the current assignment.
//!
//! If pacemakers keep saying for a while that this node was removed from its cluster, and none disagrees, the
//! assignment is emptied, on disk too, and all instances are stopped.

use std::sync::Arc;
use std::time::Duration;

use common::api::WatchQuery;
use common::api::nodes::ASSIGNMENT;
use common::assignment::Assignment;
use common::changes::{Continuity, Followed as _, Mismatch};
use common::id::{Generation, NodeId, is_other_cluster};
use host::{Backoff, error_chain};
use node::DiskKey;
use pacemaker_client::Removal;
use tokio::sync::watch;
use tokio::time::Instant;

use super::contact::{PacemakerContext, REMOVED_DELAY};
use super::stored_assignment::AssignmentStore;
use crate::crash_point::CrashPoint;

/// The pauses after failed requests. A restarted pacemaker is noticed within a second.
const WATCH_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// Follows the assignment until the heart shuts down.
#[derive(Debug)]
pub(crate) struct Follower {
    pub(crate) context: PacemakerContext,
    /// The newest assignment. This is a state, not a queue, so the main loop may skip older ones.
    pub(crate) newest: watch::Sender<Option<Arc<Assignment>>>,
    /// The key that encrypts the stored assignment.
    pub(crate) key: Arc<DiskKey>,
}

impl Follower {
    /// Requests assignments until the heart shuts down.
    pub(crate) async fn run(self) {
        let mut backoff = WATCH_BACKOFF;
        // The first request returns immediately: it confirms the current assignment.
        let mut is_confirmed = false;
        let current = self.newest.borrow().clone();
        let path = self.context.directories.assignment();
        let mut store = AssignmentStore::new(&path, Arc::clone(&self.key), current.as_deref());
        let mut removal = Removal::default();

        loop {
            let after = if is_confirmed { self.generation() } else { Generation(0) };
            let sent = self.context.clock.now();
            let answer = tokio::select! {
                () = self.context.shutdown.cancelled() => return,
                answer = self.poll(after, is_confirmed, &mut store) => answer,
            };
            let Some(answer) = answer else {
                is_confirmed = false;
                continue;
            };

            if removal.is_confirmed(&answer, Instant::now().into_std()) {
                self.clear_assignment(&mut store).await;
            }
            let problem = match answer {
                Ok(None) => None,
                Ok(Some(assignment)) => {
                    self.apply(assignment, &mut store).await.err().map(|refusal| refusal.to_string())
                }
                Err(error) => Some(error_chain(&error)),
            };

            match problem {
                None => {
                    // If asked for a newer assignment, a pacemaker that lags behind answers from its own state. Only a
                    // request from generation zero returns the newest assignment that has been acknowledged anywhere.
                    if after == Generation(0) {
                        self.context.contact.record_confirmed(sent);
                    }
                    self.context.contact.record_removed(false);
                    is_confirmed = true;
                    backoff.reset();
                }
                Some(reason) => {
                    if backoff.is_fresh() {
                        tracing::warn!(reason, "could not get an assignment from any pacemaker: retrying");
                    }
                    is_confirmed = false;
                    let is_removed = removal.is_reported() && self.context.contact.is_removed();
                    let delay = if is_removed { REMOVED_DELAY } else { backoff.next_wait() };
                    if tokio::time::timeout(delay, self.context.shutdown.cancelled()).await.is_ok() {
                        return;
                    }
                }
            }
        }
    }

    /// Requests a newer assignment, and stores the current assignment meanwhile. `None` if the current assignment must
    /// be confirmed first.
    async fn poll(
        &self,
        after: Generation,
        is_confirmed: bool,
        store: &mut AssignmentStore,
    ) -> Option<Result<Option<Assignment>, pacemaker_client::Error>> {
        let PacemakerContext { client, node, .. } = &self.context;
        let basis = self.newest.borrow().as_ref().and_then(|current| current.continuity.basis);
        // After any failure, and for a confirmation, the heart gets the whole assignment.
        let query = WatchQuery { basis: if is_confirmed { basis } else { None }, ..WatchQuery::after(after) };
        let mut watch = std::pin::pin!(client.watch(&ASSIGNMENT, *node, query));
        loop {
            tokio::select! {
                () = self.context.contact.confirm.notified(), if is_confirmed => return None,
                () = store.due() => store.store().await,
                answer = &mut watch => return Some(answer),
            }
        }
    }

    fn generation(&self) -> Generation {
        self.newest.borrow().as_ref().map_or(Generation(0), |current| current.generation)
    }

    /// Applies a newer assignment, or one of the same generation with a later term.
    async fn apply(&self, received: Assignment, store: &mut AssignmentStore) -> Result<(), Refusal> {
        let changes = (!received.is_whole()).then(|| received.clone());
        let assignment = received.complete(self.newest.borrow().as_deref())?;
        let verdict = evaluate(&assignment, self.context.node, &self.context.cluster, self.newest.borrow().as_deref());
        if verdict? == Verdict::Same {
            return Ok(());
        }

        let assignment = Arc::new(assignment);
        // If writing fails, the assignment is applied anyway: a full disk must not prevent applications from being
        // stopped.
        store.write(&assignment, changes).await;
        // After a power cut, instances from before a takeover must not start without the lease that they had.
        let previous_fences = self.newest.borrow().as_ref().and_then(|current| current.fences.clone());
        if previous_fences != assignment.fences {
            store.store().await;
        }
        self.context.crash.at(CrashPoint::AfterAssignment);
        self.newest.send_replace(Some(assignment));
        Ok(())
    }

    /// Empties the assignment, because the cluster has removed this node.
    async fn clear_assignment(&self, store: &mut AssignmentStore) {
        self.context.contact.record_removed(true);
        let current = self.newest.borrow().clone();
        let Some(current) = current.filter(|current| !is_empty(current)) else {
            return;
        };

        tracing::error!(
            instances = current.instances.len(),
            "this node was removed from its cluster: stopping all its instances"
        );
        let empty = Arc::new(Assignment {
            continuity: Continuity::default(),
            instances: Vec::new(),
            builds: Vec::new(),
            commands: Vec::new(),
            log_drains: Vec::new(),
            fences: None,
            ..(*current).clone()
        });
        store.write(&empty, None).await;
        // Flush first: it may be that no pacemaker ever reports the removal again, and the leases of data go with it.
        store.store().await;
        self.newest.send_replace(Some(empty));
    }
}

fn is_empty(assignment: &Assignment) -> bool {
    assignment.all_instances().next().is_none()
        && assignment.builds.is_empty()
        && assignment.log_drains.is_empty()
        && assignment.fences.is_none()
}

/// How an assignment relates to the current one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// Newer, or of the same generation with a later term: it is stored and applied.
    Newer,
    /// The same as the current one.
    Same,
}

/// Why an assignment is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum Refusal {
    /// It has only changes, which refer to another assignment than the current one.
    #[error(transparent)]
    Incomplete(#[from] Mismatch),
    /// The pacemaker or this node's own ID is wrong.
    #[error("refused the assignment of node {0}: this is another node")]
    OtherNode(NodeId),
    /// The cluster was created again, or the node uses the addresses of another cluster.
    #[error(
        "refused the assignment of cluster {found}: this node belongs to cluster {own_cluster}; \
         give it the addresses of its own pacemakers, or let it join the other cluster with a new data directory"
    )]
    OtherCluster {
        /// This node's cluster.
        own_cluster: String,
        /// The assignment's cluster.
        found: String,
    },
    /// The leader that created it was replaced, or the pacemaker that sent it lags behind.
    #[error(
        "refused an assignment of term {term}, generation {generation}: \
         older than the current one of term {current_term}, generation {current_generation}"
    )]
    Older {
        /// The term of the refused assignment.
        term: u64,
        /// The generation of the refused assignment.
        generation: Generation,
        /// The highest term seen.
        current_term: u64,
        /// The highest generation seen.
        current_generation: Generation,
    },
}

/// Decides what to do with an assignment. Within a cluster, a generation always has the same content.
fn evaluate(
    assignment: &Assignment,
    node: NodeId,
    cluster: &str,
    current: Option<&Assignment>,
) -> Result<Verdict, Refusal> {
    if assignment.node != node {
        return Err(Refusal::OtherNode(assignment.node));
    }

    let own_cluster = match (cluster, current) {
        ("", Some(current)) => current.cluster.as_str(),
        (cluster, _) => cluster,
    };
    if is_other_cluster(own_cluster, &assignment.cluster) {
        return Err(Refusal::OtherCluster { own_cluster: own_cluster.to_owned(), found: assignment.cluster.clone() });
    }

    let Some(current) = current else {
        return Ok(Verdict::Newer);
    };
    if assignment.term < current.term || assignment.generation < current.generation {
        return Err(Refusal::Older {
            term: assignment.term,
            generation: assignment.generation,
            current_term: current.term,
            current_generation: current.generation,
        });
    }

    let is_same = (assignment.term, assignment.generation) == (current.term, current.generation)
        && assignment.cluster == current.cluster
        // An older `pm` stored this generation without its log drains or its fences.
        && assignment.log_drains.len() == current.log_drains.len()
        && assignment.fences.is_some() == current.fences.is_some();
    Ok(if is_same { Verdict::Same } else { Verdict::Newer })
}

/// The newest assignment; none until one comes from a pacemaker or the disk.
pub(crate) type Assignments = watch::Receiver<Option<Arc<Assignment>>>;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use common::fence::{AssignedFences, LEASE_MIN};
    use common::secret::Secret;

    use super::*;
    use crate::tests::samples;

    fn verdict_for(term: u64, generation: u64) -> Result<Verdict, Refusal> {
        let mut current = samples::assignment(Vec::new());
        current.term = 5;
        current.generation = Generation(10);
        let mut next = current.clone();
        next.term = term;
        next.generation = Generation(generation);
        evaluate(&next, NodeId(1), "", Some(&current))
    }

    #[test]
    fn only_newer_assignments_from_a_current_term_are_accepted() {
        assert_eq!(verdict_for(5, 11), Ok(Verdict::Newer));
        assert_eq!(verdict_for(6, 11), Ok(Verdict::Newer));
        assert_eq!(verdict_for(6, 10), Ok(Verdict::Newer));
        assert_eq!(verdict_for(5, 10), Ok(Verdict::Same));
        for (term, generation) in [(5, 9), (4, 11), (4, 10), (6, 9)] {
            assert!(matches!(verdict_for(term, generation), Err(Refusal::Older { .. })));
        }
    }

    #[test]
    fn generation_that_an_older_heart_stored_without_fences_is_applied_again() {
        let stored = samples::assignment(Vec::new());
        let fences = AssignedFences { key: Secret::default(), lease: LEASE_MIN, roles: BTreeMap::new() };
        let complete = Assignment { fences: Some(fences), ..stored.clone() };

        assert_eq!(evaluate(&complete, NodeId(1), "", Some(&stored)), Ok(Verdict::Newer));
    }

    #[test]
    fn assignment_for_another_node_is_refused() {
        assert_eq!(evaluate(&samples::assignment(Vec::new()), NodeId(2), "", None), Err(Refusal::OtherNode(NodeId(1))));
    }

    #[test]
    fn assignment_from_another_cluster_is_refused() {
        let assignment_of = |cluster: &str| Assignment {
            cluster: cluster.to_owned(),
            generation: Generation(99),
            ..samples::assignment(Vec::new())
        };
        let refusal = |own_cluster: &str| {
            Err(Refusal::OtherCluster { own_cluster: own_cluster.to_owned(), found: "b".to_owned() })
        };

        assert_eq!(evaluate(&assignment_of("b"), NodeId(1), "a", None), refusal("a"));
        assert_eq!(evaluate(&assignment_of("b"), NodeId(1), "", Some(&assignment_of("a"))), refusal("a"));
        assert_eq!(evaluate(&assignment_of(""), NodeId(1), "a", None), Ok(Verdict::Newer));
        // The first cluster that an assignment names is accepted.
        assert_eq!(evaluate(&assignment_of("b"), NodeId(1), "", Some(&assignment_of(""))), Ok(Verdict::Newer));
    }
}
