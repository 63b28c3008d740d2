//! The leader dies while databases are made and removed.

use anyhow::{Result, ensure};
use integration::{DevProcess, eventually};

use super::writer::query;
use super::{COUNT_IN_POSTGRES, POSTGRES, application, read, servers};

const ACCOUNTS: &str = "select count(*) from pg_roles where rolname like 'shop%'";
const DATABASES: &str = "select count(*) from pg_database where datname like 'shop%'";

/// Waits until a query returns `answer`.
async fn wait_for_query_result(url: &str, sql: &str, answer: &str) -> Result<()> {
    let description = format!("`{sql}` gives {answer}");
    eventually(&description, || async { (query(url, sql).await? == answer).then_some(()) }).await
}

async fn crash(dev: &mut DevProcess) -> Result<()> {
    dev.kill().await?;
    dev.spawn()?;
    dev.ready().await
}

#[tokio::test]
async fn leader_crash_never_duplicates_or_leaks_a_database_account() -> Result<()> {
    let server = servers::postgres().await?;
    let mut dev = DevProcess::start_isolated().await?;
    server.offer(&dev, POSTGRES, "admin").await?;
    let url = format!("postgresql://admin@127.0.0.1:{}/postgres", server.port);
    let shop = application("shop", POSTGRES, COUNT_IN_POSTGRES)?;

    // The leader crashes immediately, after the step for the account, and after the step for the database.
    for (made, dropped) in [("select 1", "select 1"), (ACCOUNTS, DATABASES), (DATABASES, ACCOUNTS)] {
        let deploy = ["deploy", "--detach", "--yes", shop.argument()?];
        dev.pm(&deploy).await?.success()?;
        wait_for_query_result(&url, made, "1").await?;
        crash(&mut dev).await?;

        eventually("the application has its database", || async {
            // The application may have started both before and after the crash.
            let starts = read(&dev, "shop", "/count").await.ok()?;
            starts.parse::<u32>().ok()
        })
        .await?;
        for sql in [ACCOUNTS, DATABASES] {
            let count = query(&url, sql).await;
            ensure!(count.as_deref() == Some("1"), "`{sql}` gives {count:?}");
        }

        // The deployment is not quite finished when the application first responds.
        eventually("the application can be deleted", || async {
            let delete = ["delete", "shop", "--yes", "--detach", "--no-backup"];
            dev.pm(&delete).await.ok()?.success().ok()
        })
        .await?;
        let answer = if dropped == "select 1" { "1" } else { "0" };
        wait_for_query_result(&url, dropped, answer).await?;
        crash(&mut dev).await?;
        wait_for_query_result(&url, DATABASES, "0").await?;
        wait_for_query_result(&url, ACCOUNTS, "0").await?;
        eventually("the application is gone", || async { dev.application("shop").await.err() }).await?;
    }
    dev.mark_passed();
    Ok(())
}
