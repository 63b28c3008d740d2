//! Real workers and a cron's command, through every operation. Each task must start once and finish once.
//!
//! `queue.rs` has the four queues, whose tasks write to the ledgers of `ledger.rs`. `shop.rs` deploys a queue's worker,
//! `feeder.rs` gives it tasks, and `operations.rs` performs the operations and counts the tasks.

mod feeder;
mod ledger;
mod operations;
mod queue;
mod shop;

use anyhow::{Result, ensure};
use integration::eventually;

use self::feeder::Feeder;
use self::operations::{OPERATIONS, Outcome};
use self::queue::{BULLMQ, LARAVEL, Queue, SIDEKIQ};
use self::shop::Shop;

/// A schedule that fires once a year, because the test starts the cron itself.
const MANUAL: &str = "59 23 31 12 *";

/// Prints a table with a row for each operation. It fails only at the end, so that the table is complete.
async fn check_operations(queue: &Queue) -> Result<()> {
    let mut shop = Shop::start(queue, &["pacemaker,heart"], MANUAL).await?;
    let feeder = Feeder::start(queue, &shop)?;

    println!("{}", Outcome::HEADER);
    let mut failed = Vec::new();
    for operation in OPERATIONS {
        let outcome = operation.measure(&mut shop, &feeder).await?;
        println!("| {} | {operation:?} | {outcome} |", queue.name);
        if !outcome.is_right_for(operation) {
            failed.push(operation);
        }
    }

    ensure!(failed.is_empty(), "the table shows faults in {failed:?}");
    let total = shop.tasks.count(0..feeder.next_number())?;
    ensure!(total.is_exactly_once(), "a task ran again during a later operation: {total:?}");
    shop.cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn no_operation_loses_a_task_of_sidekiq() -> Result<()> {
    check_operations(&SIDEKIQ).await
}

#[tokio::test]
async fn no_operation_loses_a_task_of_laravel() -> Result<()> {
    check_operations(&LARAVEL).await
}

#[tokio::test]
async fn no_operation_loses_a_task_of_bullmq_behind_npm() -> Result<()> {
    check_operations(&BULLMQ).await
}

#[tokio::test]
async fn after_a_power_cut_a_worker_runs_elsewhere_and_no_minute_of_a_cron_runs_twice() -> Result<()> {
    let mut shop = Shop::start(&BULLMQ, &["pacemaker", "heart"], "* * * * *").await?;
    let feeder = Feeder::start(&BULLMQ, &shop)?;
    let cron_lock = shop.crons.lock("cron")?;
    let task = feeder.add_long_task(&shop.tasks).await?;
    let interrupted_minute = shop.crons.wait_for_unfinished().await?;
    shop.add_machine(3).await?;

    shop.cluster.cut_power(&[2])?;
    let task_number = task.number;
    drop((task, cron_lock));

    shop.cluster.wait_for_exactly(shop::APP, 1, &[2]).await?;
    shop.tasks.wait_for_finish(feeder.add_task()?).await?;
    shop.cluster.restore_power(2)?;
    shop.cluster.wait_for_contact(2).await?;

    // It is the queue that repeats the interrupted task.
    shop.tasks.wait_for_finish(task_number).await?;
    assert_eq!(shop.tasks.starts_of(task_number)?.len(), 2);

    eventually("the cron has run in a later minute", || async {
        let minutes = shop.crons.finished().ok()?;
        minutes.iter().any(|minute| *minute > interrupted_minute).then_some(())
    })
    .await?;
    let minutes = shop.crons.count(shop.crons.started()?)?;
    assert_eq!(minutes.lost, 1);
    assert_eq!(minutes.doubled, 0);
    shop.cluster.mark_passed();
    Ok(())
}

mod gate {
    use super::queue::CELERY;
    use super::*;

    #[tokio::test]
    async fn no_operation_loses_a_task_of_celery() -> Result<()> {
        check_operations(&CELERY).await
    }
}
