//! The duty to move a managed server to its standby's node, if its application can only reach that node.

use std::time::Duration;

use common::id::ApplicationId;
use pacemaker_core::State;
use pacemaker_core::command::Command;
use pacemaker_views::data::standbys::files::follow::{can_follow, follow_move};

use crate::data::BackupRunner;
use crate::duties::runner::{AttemptOutcome, Duty, propose_as_platform};

/// The time between two looks at the links, which are checked once a second.
const DELAY: Duration = Duration::from_secs(1);

/// Lets managed servers with an asynchronous standby follow their applications.
#[derive(Clone, Debug)]
pub(crate) struct FollowingServers(pub(crate) BackupRunner);

impl Duty for FollowingServers {
    type Key = ApplicationId;
    type Task = ApplicationId;

    /// Each look examines all applications.
    const POLL_DELAY: Duration = Duration::from_millis(500);

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, ApplicationId)> {
        state.applications().values().filter(|server| can_follow(server)).map(|server| (server.id, server.id)).collect()
    }

    async fn attempt(&self, &mut id: &mut ApplicationId) -> AttemptOutcome {
        let runner = &self.0;
        let conditions = runner.leader.conditions();
        let decision = runner.context.read(|state| {
            let server = state.applications().get(&id).filter(|server| can_follow(server))?;
            Some(follow_move(state, server, &conditions))
        });
        let Some(due_move) = decision else {
            return AttemptOutcome::Done;
        };

        if let Some(command) = due_move {
            let node = command.node;
            match propose_as_platform(&runner.proposer, Command::MoveFiles(command)).await {
                Ok(()) => tracing::info!(server = %id, %node, "moving a server that its application cannot reach"),
                Err(reason) => tracing::debug!(server = %id, reason, "cannot move a server to its application yet"),
            }
        }
        AttemptOutcome::RetryAfter(DELAY)
    }
}
