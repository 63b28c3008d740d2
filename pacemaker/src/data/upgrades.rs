//! Upgrades and restarts of managed servers: the leader carries out their steps, and deletes old data after a week.
//!
//! The work is done by tasks in the server's own sandbox (`heart::runtimes::server`, module `upgrade`). Each task can
//! be repeated, so that the next leader can take over.

use std::io;
use std::time::Duration;

use common::id::{ApplicationId, NodeId};
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordOldDataDeleted, RecordUpgrade};
use pacemaker_core::data::upgrades::{UpgradeOutcome, has_order, rolling, upgrade_of};
use pacemaker_core::records::services::ServiceReference;
use pacemaker_core::records::upgrades::{MajorVersions, Upgrade, UpgradeStep};
use pacemaker_views::data::upgrades;
use pacemaker_views::protection;

use super::{BackupRunner, DELAY, TRIES};
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::services;

/// The exit code of a task that has failed, as opposed to a task that was killed.
const TASK_FAILED: u8 = 1;
/// The time between two attempts to delete old data, which is not urgent.
const DELETION_DELAY: Duration = Duration::from_secs(60);

/// Why a step of an upgrade failed.
#[derive(Debug, thiserror::Error)]
enum StepError {
    /// The task itself reported a failure, with this message.
    #[error("{0}")]
    TaskFailed(String),
    /// Any other failure. The next attempt may succeed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The duty to carry out upgrades.
#[derive(Clone, Debug)]
pub(crate) struct Upgrades(pub(crate) BackupRunner);

/// A step of an upgrade, and how often it has been tried.
#[derive(Debug)]
pub(crate) struct PendingStep {
    server: ApplicationId,
    serves: ServiceReference,
    upgrade: Upgrade,
    attempt_count: u32,
}

/// Identifies a step of an upgrade.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StepKey {
    server: ApplicationId,
    order_number: u64,
    step: UpgradeStep,
}

impl Duty for Upgrades {
    type Key = StepKey;
    type Task = PendingStep;

    fn due(&mut self, state: &State) -> Vec<(StepKey, PendingStep)> {
        let steps = state.applications().values().filter_map(|server| {
            let (serves, upgrade) = server.serves.as_ref().zip(server.upgrade.as_deref())?;
            let pending =
                PendingStep { server: server.id, serves: serves.clone(), upgrade: upgrade.clone(), attempt_count: 0 };
            let key = StepKey { server: server.id, order_number: upgrade.order, step: upgrade.step };
            Some((key, pending))
        });
        steps.collect()
    }

    async fn attempt(&self, pending: &mut PendingStep) -> AttemptOutcome {
        pending.attempt_count += 1;
        let server = pending.server;
        let upgrade = &pending.upgrade;

        let is_gone = |state: &State| {
            let is_gone = upgrade_of(state, server).is_none() || state.node(upgrade.node).is_none();
            is_gone.then_some(())
        };
        let outcome = tokio::select! {
            biased;
            () = self.0.context.replica.wait_for(is_gone) => {
                Ok(UpgradeOutcome::Failed("its machine was removed".to_owned()))
            }
            outcome = self.0.take_step(pending) => outcome,
        };

        let outcome = match outcome {
            Ok(outcome) => outcome,
            // Another attempt at a task that has failed would only keep the server stopped for longer.
            Err(StepError::Io(error)) if pending.attempt_count < TRIES => {
                tracing::info!(%server, %error, "could not carry out a step of an upgrade: trying again");
                return AttemptOutcome::RetryAfter(DELAY);
            }
            Err(error) => UpgradeOutcome::Failed(error.to_string()),
        };

        let command = RecordUpgrade { server, order: upgrade.order, step: upgrade.step, outcome };
        self.0.propose_or_log(Command::RecordUpgrade(command)).await;
        AttemptOutcome::Done
    }
}

/// The duty to delete the data that upgrades replaced.
#[derive(Clone, Debug)]
pub(crate) struct OldDataDeletions(pub(crate) BackupRunner);

impl Duty for OldDataDeletions {
    type Key = RecordOldDataDeleted;
    type Task = RecordOldDataDeleted;

    fn due(&mut self, state: &State) -> Vec<(Self::Key, Self::Task)> {
        upgrades::expired_old_data(state, self.0.context.replica.now())
            .into_iter()
            .map(|old_data| (old_data, old_data))
            .collect()
    }

    async fn attempt(&self, old_data: &mut RecordOldDataDeleted) -> AttemptOutcome {
        let server = old_data.server;
        let replica = &self.0.context.replica;
        let now = replica.now();
        if !replica.read(|state| upgrades::expired_old_data(state, now).contains(old_data)) {
            return AttemptOutcome::Done;
        }

        if let Err(error) = self.0.server_task(server, "delete", &[old_data.number]).await {
            tracing::info!(
                %server,
                %error,
                "could not delete the data that an upgrade replaced: trying again in a minute"
            );
            return AttemptOutcome::RetryAfter(DELETION_DELAY);
        }

        self.0.propose_or_log(Command::RecordOldDataDeleted(*old_data)).await;
        AttemptOutcome::Done
    }
}

impl BackupRunner {
    async fn take_step(&self, pending: &PendingStep) -> Result<UpgradeOutcome, StepError> {
        let server = pending.server;
        let serves = &pending.serves;
        let upgrade = &pending.upgrade;
        let replica = &self.context.replica;
        let is_idle = |state: &State| (!has_order(state, serves)).then_some(());

        match upgrade.step {
            UpgradeStep::Check => {
                replica.wait_for(is_idle).await;
                // The upgrade ends the chain, which must reach the point that was made for it.
                if let Some(point) = replica.read(|state| protection::newest_point(state, serves.application)) {
                    let key = (serves.application, serves.service.clone());
                    self.archive_until(&key, point).await?;
                }

                let output = match upgrade.fetches {
                    Some(major) => self.server_task(server, "check-to", &[major.into()]).await?,
                    None => self.server_task(server, "check", upgrade.undoes.as_slice()).await?,
                };
                // Malformed output yields empty versions, which `parse_major_version` rejects.
                let (from, to) = output.split_once(' ').unwrap_or_default();
                let from = parse_major_version(from)?;
                let to = parse_major_version(to)?;
                Ok(UpgradeOutcome::Possible(MajorVersions { from, to }))
            }
            UpgradeStep::BackUp => {
                replica.wait_for(is_idle).await;
                Ok(UpgradeOutcome::Done)
            }
            UpgradeStep::Fetch => Ok(replica.wait_for(|state| upgrades::outcome_of_fetch(state, server)).await),
            // The duty that watches standbys takes these steps, as long as there is a standby.
            UpgradeStep::Roll(_) => {
                replica.wait_for(|state| rolling::standby_node(state, server).is_none().then_some(())).await;
                Ok(UpgradeOutcome::Failed("its standby was removed".to_owned()))
            }
            UpgradeStep::Switch if upgrade.is_restart => {
                self.await_stopped(server, Some(upgrade.node)).await?;
                Ok(UpgradeOutcome::Done)
            }
            UpgradeStep::Start if upgrade.is_restart => self.await_restarted(server, upgrade.node).await,
            UpgradeStep::Switch => {
                self.await_stopped(server, Some(upgrade.node)).await?;
                let (task, number) = match upgrade.undoes {
                    Some(number) => ("undo", number),
                    None => ("upgrade", upgrade.order),
                };
                let numbers = [number, upgrade.versions.to.into()];
                self.server_task(server, task, &numbers).await?;
                Ok(UpgradeOutcome::Done)
            }
            UpgradeStep::Start => {
                self.await_arrival(server).await?;
                let context = self.context.clone();
                let version = services::version(serves.application, &serves.service, &context).await?;
                Ok(UpgradeOutcome::Serving(parse_major_version(&version)?))
            }
        }
    }

    /// Waits until a restarted server responds. Gives up if its machine is down, so that a standby can take over.
    async fn await_restarted(&self, server: ApplicationId, node: NodeId) -> Result<UpgradeOutcome, StepError> {
        tokio::select! {
            arrival = self.await_arrival(server) => {
                arrival?;
                Ok(UpgradeOutcome::Done)
            }
            () = self.context.replica.wait_for(|state| state.is_silent(node).then_some(())) => {
                Ok(UpgradeOutcome::Failed("its machine does not respond".to_owned()))
            }
        }
    }

    /// Runs a task in a server's sandbox, and returns its output.
    async fn server_task(&self, server: ApplicationId, task: &str, numbers: &[u64]) -> Result<String, StepError> {
        let numbers: Vec<String> = numbers.iter().map(u64::to_string).collect();
        let words = Vec::from_iter(["task", task].into_iter().chain(numbers.iter().map(String::as_str)));
        let outcome = self.server_command(server, &words).await?.finish().await;

        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        match (outcome.end.code, outcome.end.message) {
            (Some(0), _) => Ok(text(&outcome.output)),
            (Some(TASK_FAILED), _) => Err(StepError::TaskFailed(text(&outcome.errors))),
            (_, Some(message)) => Err(io::Error::other(message).into()),
            (_, None) => Err(io::Error::other("its process was killed").into()),
        }
    }
}

/// The major version, such as `17` for `17.2`.
fn parse_major_version(version: &str) -> io::Result<u32> {
    let major = version.split('.').next().unwrap_or_default().parse();
    major.map_err(|_| io::Error::other(format!("`{version}` is not a version of PostgreSQL")))
}
