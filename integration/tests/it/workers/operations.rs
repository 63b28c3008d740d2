//! Performs an operation while every worker and the cron are busy, and counts what became of their tasks.
//!
//! The test only stops workers that are busy with a long task. If the stop signal arrives just as Celery 5.7 hands a
//! task to its pool, Celery runs the task and also returns it to the queue.

use std::fmt;
use std::time::Duration;

use anyhow::{Context as _, Result};
use common::api::CronRunState;
use common::id::InstanceId;
use integration::{eventually, lasts};

use super::feeder::{Feeder, LongTask};
use super::ledger::TaskCount;
use super::shop::{APP, Shop};

/// How long the long tasks continue after an operation. A wrong signal has ended them by then.
const OBSERVE_FOR: Duration = Duration::from_secs(1);

/// Something that a user does to an application or its machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Deploy,
    ChangeVariable,
    Restart,
    /// Deploys, and rolls back while the first worker is still finishing and the second is busy.
    RollBack,
    ScaleDown,
    Stop,
    Drain,
    /// Restarts every agent, the pacemaker last.
    Upgrade,
    AbortCron,
}

pub(super) const OPERATIONS: [Operation; 9] = [
    Operation::Deploy,
    Operation::ChangeVariable,
    Operation::Restart,
    Operation::RollBack,
    Operation::ScaleDown,
    Operation::Stop,
    Operation::Drain,
    Operation::Upgrade,
    Operation::AbortCron,
];

/// What an operation did to the work: a row of the table.
pub(super) struct Outcome {
    tasks: TaskCount,
    /// True if a worker took a new task before the workers that were told to stop had finished.
    has_taken_new_task: bool,
    cron: TaskCount,
    cron_state: CronRunState,
}

impl Operation {
    pub(super) async fn measure(self, shop: &mut Shop, feeder: &Feeder) -> Result<Outcome> {
        self.run_with_busy_workers(shop, feeder).await.with_context(|| format!("in the operation {self:?}"))
    }

    /// A wait for the work itself may time out without an error, because the outcome then shows the fault.
    async fn run_with_busy_workers(self, shop: &mut Shop, feeder: &Feeder) -> Result<Outcome> {
        let first_number = feeder.next_number();
        let mut long_tasks = vec![feeder.add_long_task(&shop.tasks).await?];
        if self == Self::ScaleDown {
            shop.pm(&["scale", APP, "worker=2"]).await?;
            long_tasks.push(feeder.add_long_task(&shop.tasks).await?);
        }
        let cron_lock = shop.crons.lock("cron")?;
        let cron_name = shop.start_cron().await?;

        feeder.feed_during(self.perform(shop, feeder, &mut long_tasks)).await?;

        // A worker that stays must finish its long task before it can take a new one.
        let running_workers = shop.running_workers().await?;
        long_tasks.retain(|task| !running_workers.contains(&task.worker));
        let new_task = feeder.add_task()?;
        let has_taken_new_task = self != Self::Stop && shop.tasks.wait_for_finish(new_task).await.is_ok();

        if self.ends_cron() {
            let has_ended = async || (!shop.is_cron_program_alive().ok()?).then_some(());
            eventually("the cron's command has ended", has_ended).await.ok();
        }
        drop((long_tasks, cron_lock));
        let cron_state = wait_for_cron_state(shop).await?;
        shop.wait_for_end_of_job().await?;
        if self == Self::Stop {
            shop.pm(&["start", APP]).await?;
        }

        let numbers = first_number..feeder.next_number();
        let have_finished = async || (shop.tasks.count(numbers.clone()).ok()?.lost == 0).then_some(());
        eventually("all tasks have finished", have_finished).await.ok();

        let tasks = shop.tasks.count(numbers)?;
        let cron = shop.crons.count([cron_name])?;
        Ok(Outcome { tasks, has_taken_new_task, cron, cron_state })
    }

    /// Commands that wait for the workers to end are detached, because the long tasks wait for the test.
    async fn perform(self, shop: &mut Shop, feeder: &Feeder, long_tasks: &mut Vec<LongTask>) -> Result<()> {
        let busy_workers: &[InstanceId] = &long_tasks.iter().map(|task| task.worker).collect::<Vec<_>>();
        match self {
            Self::Deploy => {
                shop.deploy_change("a new feature").await?;
                wait_for_one_to_stop(shop, busy_workers).await?;
            }
            Self::ChangeVariable => stop_one_with(shop, &["env", "set", APP, "LEVEL=debug"], busy_workers).await?,
            Self::Restart => stop_one_with(shop, &["restart", APP], busy_workers).await?,
            Self::RollBack => {
                shop.deploy_change("a mistake").await?;
                wait_for_one_to_stop(shop, busy_workers).await?;
                long_tasks.push(feeder.add_long_task(&shop.tasks).await?);
                shop.pm(&["rollback", APP, "--yes"]).await?;
            }
            Self::ScaleDown => stop_one_with(shop, &["scale", APP, "worker=1", "--detach"], busy_workers).await?,
            Self::Stop => stop_one_with(shop, &["stop", APP, "--yes", "--detach"], busy_workers).await?,
            Self::Drain => {
                shop.add_machine(2).await?;
                let node = shop.cluster.node(1)?.to_string();
                stop_one_with(shop, &["node", "drain", &node, "--detach"], busy_workers).await?;
            }
            Self::Upgrade => {
                for machine in [2, 1] {
                    shop.cluster.end_agent(machine).await?;
                    shop.cluster.start_agent(machine)?;
                }
                shop.cluster.wait_for_contact(2).await?;
            }
            Self::AbortCron => {
                let run = shop.newest_cron_run().await?.id.to_string();
                // A refusal shows in the table, as a command that has finished.
                let output = shop.cluster.pm(&["cron", "abort", &run]).await?;
                eprint!("{}", output.stderr);
            }
        }

        lasts(OBSERVE_FOR).await;
        Ok(())
    }

    fn ends_cron(self) -> bool {
        matches!(self, Self::Stop | Self::AbortCron)
    }
}

/// Runs a `pm` command, and waits until it has told one of these workers to stop.
async fn stop_one_with(shop: &Shop, arguments: &[&str], workers: &[InstanceId]) -> Result<()> {
    shop.pm(arguments).await?;
    wait_for_one_to_stop(shop, workers).await
}

async fn wait_for_one_to_stop(shop: &Shop, workers: &[InstanceId]) -> Result<()> {
    eventually("a busy worker is told to stop", || async {
        let running = shop.running_workers().await.ok()?;
        workers.iter().any(|worker| !running.contains(worker)).then_some(())
    })
    .await
}

async fn wait_for_cron_state(shop: &Shop) -> Result<CronRunState> {
    eventually("the cron's run has ended", || async {
        let state = shop.newest_cron_run().await.ok()?.state;
        state.is_final().then_some(state)
    })
    .await
}

impl Outcome {
    pub(super) const HEADER: &str = "\
| queue | operation | tasks | lost | doubled | takes new tasks | cron's command | cron's history |
| --- | --- | --- | --- | --- | --- | --- | --- |";

    pub(super) fn is_right_for(&self, operation: Operation) -> bool {
        let is_working = self.has_taken_new_task || operation == Operation::Stop;
        let has_cron_succeeded = self.cron_state == CronRunState::Succeeded;
        let is_cron_right = if operation.ends_cron() {
            self.cron.lost == 1 && self.cron.doubled == 0 && !has_cron_succeeded
        } else {
            self.cron.is_exactly_once() && has_cron_succeeded
        };

        self.tasks.is_exactly_once() && is_working && is_cron_right
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TaskCount { total, lost, doubled } = self.tasks;
        let takes_new_tasks = if self.has_taken_new_task { "yes" } else { "no" };
        let cron = match self.cron {
            TaskCount { doubled: 1.., .. } => "doubled",
            TaskCount { lost: 1.., .. } => "ended early",
            _ => "finished once",
        };
        write!(formatter, "{total} | {lost} | {doubled} | {takes_new_tasks} | {cron} | {:?}", self.cron_state)
    }
}
