//! Databases that PostgreSQL cannot rebuild from their own dumps, on each way back. `postgres/ways.sh` has the steps.

use anyhow::Result;
use integration::{DevOptions, DevProcess};
use testing::{need, require};

use super::run;
use crate::catalog::site::Site;
use crate::protection::{accept_invitation, invite};

async fn check(scenario: &str) -> Result<()> {
    require(&[need::ROOT, need::POSTGRES]);
    let options = DevOptions { isolated: true, intervals: "archive=2000", ..DevOptions::default() };
    let dev = DevProcess::start_with(options).await?;
    // Points need an approver.
    invite(&dev.client()?).await?;
    accept_invitation(&dev.client()?).await?;

    run_steps(&dev, scenario).await?;

    dev.mark_passed();
    Ok(())
}

async fn run_steps(dev: &DevProcess, steps: &str) -> Result<()> {
    run(&Site::Dev(dev), "postgres", &format!(". \"$here/postgres/ways.sh\"; {steps}")).await
}

/// F2, F4
#[tokio::test]
async fn rows_that_fail_their_checks_come_back() -> Result<()> {
    check("aged_database_comes_back").await
}

/// F2
#[tokio::test]
async fn restore_without_a_unique_index_keeps_a_copy() -> Result<()> {
    check("broken_database_becomes_a_copy").await
}

/// F4
#[tokio::test]
async fn settings_of_the_role_are_swapped_with_the_data() -> Result<()> {
    check("replaced_data_keeps_the_settings_of_its_role").await
}

mod soak {
    use super::*;

    /// F1
    #[tokio::test]
    async fn four_thousand_tables_come_back() -> Result<()> {
        check("many_tables_come_back").await
    }

    #[tokio::test]
    async fn copies_under_writes_are_of_one_moment() -> Result<()> {
        check("sum_stays_constant_under_writes").await
    }
}
