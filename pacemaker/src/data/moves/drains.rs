//! The duty to move the files and managed servers of a node that is being drained, as `pm service move` would.

use std::time::Duration;

use common::id::{ApplicationId, NodeId};
use pacemaker_core::State;
use pacemaker_core::command::Command;
use pacemaker_views::data::moves::draining;
use tokio::time::Instant;

use crate::data::BackupRunner;
use crate::duties::runner::{AttemptOutcome, Duty, propose_as_platform};

/// The delay at the start of a drain, and after a user's own move, so that a script can choose the targets itself.
const HEAD_START: Duration = Duration::from_secs(5);
/// The time between two attempts while the application is busy, or no node can take it.
const DELAY: Duration = Duration::from_secs(1);
/// The time until a node is tried again after a move to it has failed. Each attempt may stop the application.
const RETRY_DELAY: Duration = Duration::from_secs(600);

/// Moves data away from drained nodes.
#[derive(Clone, Debug)]
pub(crate) struct DataDrains(pub(crate) BackupRunner);

/// The files of one application that must leave a node.
pub(crate) struct Departure {
    application: ApplicationId,
    not_before: Instant,
    /// The targets of its moves so far, and when each began.
    tried: Vec<(NodeId, Instant)>,
}

/// The state of a departure that has not ended yet.
enum DepartureStatus {
    /// The files are moving, and nothing else is to be done.
    Moving,
    /// A user is moving files from the same node.
    BehindManualMove,
    /// The files are on a drained node.
    Due,
}

impl Duty for DataDrains {
    type Key = ApplicationId;
    type Task = Departure;

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, Departure)> {
        let departure =
            |application| Departure { application, not_before: Instant::now() + HEAD_START, tried: Vec::new() };
        state
            .applications()
            .values()
            .filter(|owner| draining::drained_node_of(state, owner).is_some())
            .map(|owner| (owner.id, departure(owner.id)))
            .collect()
    }

    async fn attempt(&self, departure: &mut Departure) -> AttemptOutcome {
        let runner = &self.0;
        let id = departure.application;
        let status = runner.context.read(|state| {
            let owner = state.applications().get(&id)?;
            match draining::drained_node_of(state, owner) {
                Some(node) if draining::has_manual_move_from(state, node) => Some(DepartureStatus::BehindManualMove),
                Some(_) => Some(DepartureStatus::Due),
                None => owner.orders().any(|order| order.moves().is_some()).then_some(DepartureStatus::Moving),
            }
        });

        match status {
            None => return AttemptOutcome::Done,
            Some(DepartureStatus::BehindManualMove) => departure.not_before = Instant::now() + HEAD_START,
            Some(DepartureStatus::Due) if departure.not_before <= Instant::now() => self.begin_move(departure).await,
            Some(DepartureStatus::Due | DepartureStatus::Moving) => {}
        }
        AttemptOutcome::RetryAfter(DELAY)
    }
}

impl DataDrains {
    async fn begin_move(&self, departure: &mut Departure) {
        let runner = &self.0;
        let application = departure.application;

        departure.tried.retain(|(_, at)| at.elapsed() < RETRY_DELAY);
        let tried: Vec<NodeId> = departure.tried.iter().map(|(node, _)| *node).collect();
        let node = runner.node_for_files(application, &tried).await;
        let Some(command) =
            node.and_then(|node| runner.context.read(|state| draining::move_of(state, application, node)))
        else {
            return;
        };

        let node = command.node;
        match propose_as_platform(&runner.proposer, Command::MoveFiles(command)).await {
            Ok(()) => departure.tried.push((node, Instant::now())),
            Err(reason) => {
                tracing::debug!(%application, reason, "cannot move data from a drained node yet");
            }
        }
    }
}
