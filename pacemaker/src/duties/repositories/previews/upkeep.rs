//! Keeps running previews in step with their original, records their use, and wakes their workers.

use std::net::SocketAddr;
use std::time::Duration;

use common::application::renewal;
use common::id::{ApplicationId, InstanceId, WorkspaceStub};
use pacemaker_core::State;
use pacemaker_core::command::Command;
use pacemaker_views::definition::previews::outdated_previews;
use pacemaker_views::previews::upkeep::{due_commands, instances_to_keep_awake};
use pacemaker_views::routes::table::sleep_of;

use crate::duties::repositories::{RETRY_DELAY, Repositories};
use crate::duties::runner::{AttemptOutcome, Duty};

/// The pause after a preview could not follow its original.
const FOLLOW_RETRY_DELAY: Duration = Duration::from_secs(120);

/// The duty to pass changes of an application on to its previews.
#[derive(Clone)]
pub(super) struct OutdatedPreviews(pub(super) Repositories);

impl Duty for OutdatedPreviews {
    type Key = WorkspaceStub;
    /// The original and the workspace; none once the update was tried.
    type Task = Option<(ApplicationId, WorkspaceStub)>;
    const POLL_DELAY: Duration = Duration::from_secs(1);

    fn due(&mut self, state: &State) -> Vec<(Self::Key, Self::Task)> {
        let outdated = outdated_previews(state).into_iter();
        outdated.map(|(original, workspace)| (workspace.clone(), Some((original, workspace)))).collect()
    }

    async fn attempt(&self, task: &mut Self::Task) -> AttemptOutcome {
        let Some((original, workspace)) = task.take() else {
            return AttemptOutcome::Done;
        };
        let Err(error) = self.0.follow(original, &workspace).await else {
            return AttemptOutcome::Done;
        };
        tracing::warn!(%workspace, %error, "could not update a preview: trying again");
        AttemptOutcome::RetryAfter(FOLLOW_RETRY_DELAY)
    }
}

/// The duty to record visits, to enforce the limit and the expiry, and to repeat deployments that lacked something.
#[derive(Clone)]
pub(super) struct PullRequestRecords(pub(super) Repositories);

impl Duty for PullRequestRecords {
    /// The application and its pull request.
    type Key = (ApplicationId, u64);
    /// None once the command was proposed.
    type Task = Option<Command>;
    const POLL_DELAY: Duration = Duration::from_secs(1);

    fn due(&mut self, state: &State) -> Vec<(Self::Key, Self::Task)> {
        let now = self.0.context.replica.now();
        due_commands(state, now).into_iter().map(|(key, command)| (key, Some(command))).collect()
    }

    async fn attempt(&self, task: &mut Self::Task) -> AttemptOutcome {
        let Some(command) = task.take() else {
            return AttemptOutcome::Done;
        };
        let Err(error) = self.0.propose(command).await else {
            return AttemptOutcome::Done;
        };
        tracing::debug!(%error, "could not change the record of a pull request: trying again");
        AttemptOutcome::RetryAfter(RETRY_DELAY)
    }
}

/// The duty to keep the workers of a preview awake for as long as it has visitors.
#[derive(Clone)]
pub(super) struct AwakeWorkers(pub(super) Repositories);

impl Duty for AwakeWorkers {
    type Key = InstanceId;
    /// None once the instance was woken.
    type Task = Option<InstanceId>;

    fn due(&mut self, state: &State) -> Vec<(InstanceId, Self::Task)> {
        instances_to_keep_awake(state).into_iter().map(|instance| (instance, Some(instance))).collect()
    }

    async fn attempt(&self, task: &mut Self::Task) -> AttemptOutcome {
        let target = task.take().and_then(|instance| {
            self.0.context.read(|state| {
                let sleep = sleep_of(state, instance)?;
                let port = state.instances().get(&instance)?.seen.port.unwrap_or_default();
                Some((instance, SocketAddr::new(state.node_summary(sleep.node)?.address, port), sleep))
            })
        });
        let Some((instance, address, sleep)) = target else {
            return AttemptOutcome::Done;
        };

        self.0.one_offs.waker().wake(instance, address, &sleep).await;
        AttemptOutcome::RetryAfter(renewal(sleep.after).duration())
    }
}
