//! The duty that spreads a type whose instances are all on one node, while other nodes could run some.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::id::InstanceId;
use pacemaker_core::State;
use pacemaker_core::command::{Command, MoveInstance};
use pacemaker_core::instances::moving::{self, MoveProgress};
use pacemaker_raft::{Proposer, Replica};
use pacemaker_views::instances::spread::{self, TypeKey, next_spreading_move};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::runner::{AttemptOutcome, Duty, propose_as_platform};
use crate::leader::Leader;

/// For how many TTLs another node must have been available. A machine that comes and goes gets no instances.
const SETTLED_TTLS: u32 = 10;
/// The least time between two attempts for the same type, because its replacement may fail again.
const RETRY_DELAY: Duration = Duration::from_secs(10 * 60);
/// The time between two looks at a move in progress.
const MOVE_DELAY: Duration = Duration::from_millis(500);
/// The timeout for a move, before the next type gets its turn: longer than the usual `start_timeout`.
const MOVE_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// Spreads crowded types, one instance at a time.
#[derive(Clone, Debug)]
pub(crate) struct SpreadDuty {
    proposer: Proposer,
    leader: Leader,
    replica: Arc<Replica>,
    /// From when each crowded type may be spread.
    due_at: BTreeMap<TypeKey, Instant>,
    /// When each type was last tried.
    tried: Arc<Mutex<BTreeMap<TypeKey, Instant>>>,
}

/// The spreading of one type.
pub(crate) struct SpreadingTask {
    key: TypeKey,
    /// The instance that was last moved, and when.
    last_move: Option<(InstanceId, Instant)>,
}

impl SpreadDuty {
    pub(crate) fn new(proposer: &Proposer, leader: &Leader, replica: &Arc<Replica>) -> Self {
        Self {
            proposer: proposer.clone(),
            leader: leader.clone(),
            replica: Arc::clone(replica),
            due_at: BTreeMap::new(),
            tried: Arc::default(),
        }
    }
}

impl Duty for SpreadDuty {
    type Key = TypeKey;
    type Task = SpreadingTask;

    const CONCURRENCY: usize = 1;
    /// Each look examines all instances.
    const POLL_DELAY: Duration = Duration::from_secs(2);

    fn due(&mut self, state: &State) -> Vec<(TypeKey, SpreadingTask)> {
        let now = Instant::now();
        let settled_at = now + state.settings().node_ttl.duration() * SETTLED_TTLS;
        let mut due_at = BTreeMap::new();
        for key in spread::crowded_types(state) {
            let at = self.due_at.get(&key).copied().unwrap_or(settled_at);
            due_at.insert(key, at);
        }
        self.due_at = due_at;

        let mut tried = self.tried.lock();
        tried.retain(|_, at| at.elapsed() < RETRY_DELAY);

        self.due_at
            .iter()
            .filter(|(key, at)| **at <= now && !tried.contains_key(*key))
            .map(|(key, _)| (key.clone(), SpreadingTask { key: key.clone(), last_move: None }))
            .collect()
    }

    async fn attempt(&self, SpreadingTask { key, last_move }: &mut SpreadingTask) -> AttemptOutcome {
        if let Some((instance, since)) = *last_move {
            match self.replica.read(|state| moving::move_progress(state, instance)) {
                MoveProgress::Moving if since.elapsed() < MOVE_TIMEOUT => {
                    return AttemptOutcome::RetryAfter(MOVE_DELAY);
                }
                MoveProgress::Moving | MoveProgress::Staying => return AttemptOutcome::Done,
                MoveProgress::Moved => {}
            }
        }

        let Ok(reports) = self.leader.local_reports().await else {
            return AttemptOutcome::Done;
        };
        // The type counts as tried even if nothing can move now, so that the other types get their turn.
        let now = Instant::now();
        self.tried.lock().insert(key.clone(), now);
        let Some(next) = self.replica.read(|state| next_spreading_move(state, key, &reports)) else {
            return AttemptOutcome::Done;
        };

        let instance = next.instance;
        let to = next.to;
        let command = Command::MoveInstance(MoveInstance { instance, to });
        if let Err(reason) = propose_as_platform(&self.proposer, command).await {
            tracing::debug!(%instance, reason, "could not move an instance");
            return AttemptOutcome::Done;
        }

        tracing::info!(%instance, %to, "moving an instance, because all of its type were on one node");
        *last_move = Some((instance, now));
        AttemptOutcome::RetryAfter(MOVE_DELAY)
    }
}
