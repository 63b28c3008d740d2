//! Nodes that follow their documents by changes, next to every command of every story and simulation.
//!
//! Whatever a node puts together must be exactly what the whole would have given it. Responses get lost, so a node may
//! be many commands behind, and a new leader is another source.

use std::collections::BTreeMap;
use std::fmt::Debug;

use common::assignment::{Assignment, HeartReport};
use common::certificate::{Certificate, Certificates};
use common::changes::{Continuity, Followed};
use common::id::NodeId;
use common::routing_table::RoutingTable;
use common::secret::Secret;
use pacemaker_core::State;
use pacemaker_views::certificates::for_routers::missing_at_router;
use pacemaker_views::changes::Watcher;
use pacemaker_views::instances::assignment::{assignment, assignment_changes};
use pacemaker_views::routes::table::{route_changes, routes};

use crate::random::Random;

/// One response or acknowledgment in this many is lost.
const LOSS: u64 = 4;

pub(crate) struct Watchers {
    /// Not the world's generator, because the regression seeds depend on its sequence.
    random: Random,
    /// The pacemaker that answers.
    source: u64,
    assignments: BTreeMap<NodeId, Assignment>,
    table: Option<RoutingTable>,
    certificates: Option<Certificates>,
    /// The last report of each heart that was acknowledged, and the last that the leader has.
    acknowledged: BTreeMap<NodeId, HeartReport>,
    at_leader: BTreeMap<NodeId, HeartReport>,
}

impl Watchers {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed),
            source: 0,
            assignments: BTreeMap::new(),
            table: None,
            certificates: None,
            acknowledged: BTreeMap::new(),
            at_leader: BTreeMap::new(),
        }
    }

    /// Another pacemaker leads and answers from now on.
    pub(crate) fn change_leader(&mut self) {
        self.source += 1;
        self.at_leader.clear();
    }

    /// Lets each node ask for its changes, unless the response is lost.
    pub(crate) fn follow(&mut self, state: &State) {
        for node in state.node_records().keys() {
            if !self.random.one_in(LOSS) {
                let known = self.assignments.remove(node);
                let ask = |watcher| assignment_changes(state, *node, 1, watcher).unwrap();
                let next = self.advance(known.as_ref(), ask, assignment(state, *node, 1).unwrap());
                self.assignments.insert(*node, next);
            }
        }

        if !self.random.one_in(LOSS) {
            self.table = Some(self.advance(self.table.as_ref(), |router| route_changes(state, router), routes(state)));

            let mut whole = certificates(state, Watcher::default());
            whole.continuity = Continuity::default();
            // A known certificate may have lost a name, and the router then asks for all.
            let ask = |router: Watcher| match certificates(state, router) {
                changes if changes.clone().complete(self.certificates.as_ref()).is_ok() => changes,
                _ => certificates(state, Watcher { known: None, ..router }),
            };
            self.certificates = Some(self.advance(self.certificates.as_ref(), ask, whole));
        }
    }

    fn advance<T: Followed + Debug + PartialEq>(
        &self,
        known: Option<&T>,
        ask: impl Fn(Watcher) -> T,
        mut whole: T,
    ) -> T {
        let watcher = Watcher { known: known.and_then(|known| known.continuity().basis), source: self.source };
        let next = ask(watcher).complete(known).unwrap();

        whole.continuity_mut().basis = next.continuity().basis;
        assert_eq!(next, whole, "the changes give another result than the whole");
        next
    }

    /// Sends a heart's report as its changes. The leader must end up with the whole report.
    pub(crate) fn report(&mut self, node: NodeId, whole: &HeartReport) {
        let sent = match self.acknowledged.remove(&node) {
            Some(acknowledged) => whole.clone().changes_since(&acknowledged),
            None => whole.clone(),
        };
        if self.random.one_in(LOSS) {
            return;
        }

        // After a refusal, the heart sends the whole report.
        let received = sent.complete(self.at_leader.get(&node)).unwrap_or_else(|_| whole.clone());
        assert_eq!(received, *whole, "the changes give another report than the whole");
        self.at_leader.insert(node, received);
        if !self.random.one_in(LOSS) {
            self.acknowledged.insert(node, whole.clone());
        }
    }
}

/// The certificates for a router, with their keys still sealed.
fn certificates(state: &State, router: Watcher) -> Certificates {
    let missing = missing_at_router(state, router);
    let certificates = missing.certificates.into_iter().map(|(number, names, known)| {
        Certificate { number, names, chain: known.chain.clone(), key: Secret::new(known.key.0.clone()) }.into()
    });
    Certificates {
        generation: state.certificates().generation,
        certificates: certificates.collect(),
        continuity: missing.continuity,
        checksum: missing.checksum,
        ..Certificates::default()
    }
}
