//! Finding out why a database is slow.

use anyhow::{Context as _, Result, bail};
use futures_util::FutureExt as _;
use futures_util::future::{join, try_join};
use integration::{DevProcess, PmOutput, eventually};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use testing::{need, require};

use super::addresses::database_url;
use super::writer::query;
use super::{MYSQL, POSTGRES, application};
use crate::support::{deploy, pm_line};

const WHY: &[&str] = &["why", "shop"];
const SHOW: &[&str] = &["service", "show", "shop"];

/// Waits until the output of a command has all parts.
async fn output_with(dev: &DevProcess, command: &[&str], parts: &[&str]) -> Result<String> {
    let expected = format!("{command:?} prints {parts:?}");
    eventually(&expected, || async {
        let output = dev.pm(command).await.ok()?.stdout;
        parts.iter().all(|part| output.contains(part)).then_some(output)
    })
    .await
}

/// Runs the command that ends the blocking session, and returns the number of that session's process.
async fn end_blocking_session(dev: &DevProcess, explanation: &str) -> Result<String> {
    let prefix = "pm service end-session shop db ";
    let process = explanation.split('`').find_map(|part| part.strip_prefix(prefix)).context("it names a command")?;
    pm_line(dev, &format!("service end-session shop db {process}")).await?;
    Ok(process.to_owned())
}

async fn explain_to_viewer(dev: &DevProcess) -> Result<String> {
    let invite = ["user", "invite", "ada", "--role=viewer", "--whole-cluster", "--format=json"];
    let invited: Value = dev.pm(&invite).await?.success()?.json()?;
    let invitation = invited["invitation"].as_str().context("it is printed")?;

    let home = tempfile::tempdir()?;
    let login = ["login", dev.api()?, "--invitation"];
    let input = format!("{invitation}\nfour green words\n");
    PmOutput::with_input(home.path(), &login, &input).await?.success()?;
    Ok(PmOutput::with_input(home.path(), WHY, "").await?.success()?.stdout)
}

/// Repeats a search while another query is slow. `pm why` names the missing index only until it is added.
async fn add_index_under_load(dev: &DevProcess, url: &str, search: &str) -> Result<()> {
    let load = async { while query(url, search).await.is_some() {} };
    let observe = Box::pin(async {
        output_with(dev, WHY, &["WHERE email = $1", "missing index"]).await?;
        query(url, "CREATE INDEX ON orders (email)").await.context("the index is created")?;

        eventually("the search is forgotten", || async {
            let why = dev.pm(WHY).await.ok()?.stdout;
            let is_forgotten = !why.contains("WHERE email = $1") && !why.contains("missing index");
            (why.contains("AS report") && is_forgotten).then_some(())
        })
        .await
    });

    tokio::select! {
        observed = observe => observed,
        () = load => bail!("the search failed"),
        ended = query(url, "SELECT pg_sleep(600) AS report") => bail!("the slow query ended: {ended:?}"),
    }
}

#[tokio::test]
async fn why_leads_to_a_missing_index_and_a_lock() -> Result<()> {
    require(&[need::POSTGRES]);
    let dev = DevProcess::start_isolated().await?;
    deploy(&dev, &application("shop", POSTGRES, "true")?).await?;
    let url = database_url(&dev).await?;
    let create = "CREATE TABLE orders AS SELECT md5(n::text) AS email FROM generate_series(1, 100000) n";
    query(&url, create).await.context("the table is created")?;

    let search = "SELECT * FROM orders WHERE email = 'ada@example.com';".repeat(20);
    query(&url, &search).await.context("the table is read")?;
    output_with(&dev, SHOW, &["WHERE email = $1", "missing index"]).await?;
    let while_healthy = pm_line(&dev, "why shop").await?.stdout;
    assert!(!while_healthy.contains("missing index"), "{while_healthy}");
    add_index_under_load(&dev, &url, &search).await?;

    let dump = dev.pm(&["service", "export", "shop"]).await?.success()?;
    let lock = || query(&url, "LOCK orders; SELECT 'ada@example.com', pg_sleep(600)");
    let observe = Box::pin(async {
        let parts = ["waited for a lock", "LOCK orders", "end-session"];
        let why = output_with(&dev, WHY, &parts).await?;
        let log = output_with(&dev, &["logs", "db.shop"], &["still waiting", "LOCK orders"]).await?;
        let for_viewer = explain_to_viewer(&dev).await?;
        end_blocking_session(&dev, &why).await?;
        eventually("no session waits", || async { (!dev.pm(WHY).await.ok()?.stdout.contains(parts[0])).then_some(()) })
            .await?;
        anyhow::Ok((log, for_viewer))
    });

    let (log, for_viewer) = tokio::select! {
        observed = observe => observed?,
        ended = join(lock(), lock()) => bail!("the sessions ended: {ended:?}"),
    };

    assert!(!log.contains("ada@example.com"), "{log}");
    assert!(for_viewer.contains("waiting for a lock") && !for_viewer.contains("orders"), "{for_viewer}");
    assert!(!dump.stdout.contains("pg_stat_statements"));
    dev.mark_passed();
    Ok(())
}

/// F17
#[tokio::test]
async fn why_leads_to_the_locks_of_mysql_and_leaves_out_backups() -> Result<()> {
    require(&[need::MARIADB]);
    let dev = DevProcess::start_isolated().await?;
    deploy(&dev, &application("shop", MYSQL, "true")?).await?;
    let url = database_url(&dev).await?;
    query(&url, "CREATE TABLE orders (id int PRIMARY KEY) SELECT 1 AS id").await.context("the table is created")?;
    let as_in_backups = "SELECT /*!40001 SQL_NO_CACHE */ SLEEP(1.1) AS dumped FROM orders";
    query(&url, as_in_backups).await.context("the table is read")?;

    for lock in ["BEGIN; UPDATE orders SET id = id", "LOCK TABLES orders WRITE"] {
        let statements = format!("{lock}; DO SLEEP(600)");
        let sessions = join(query(&url, &statements), query(&url, &statements));
        let observe = Box::pin(async {
            // Ending the first session lets the second one take the lock.
            let why = output_with(&dev, WHY, &["waited for a lock of process", "end-session"]).await?;
            let first = end_blocking_session(&dev, &why).await?;

            let sleeper = "SELECT id FROM information_schema.processlist WHERE info = 'DO SLEEP(600)'";
            let second = eventually("the second session has the lock", || async {
                let id = query(&url, sleeper).await?.trim().to_owned();
                (!id.is_empty() && id != first).then_some(id)
            })
            .await?;
            pm_line(&dev, &format!("service end-session shop db {second}")).await?;
            anyhow::Ok(why)
        });

        let (_, why) = try_join(sessions.map(anyhow::Ok), observe).await?;

        assert!(!why.contains("dumped"), "{why}");
    }
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn slow_query_of_mysql_and_a_server_that_hangs_are_named() -> Result<()> {
    require(&[need::MARIADB]);
    let dev = DevProcess::start_isolated().await?;
    deploy(&dev, &application("shop", MYSQL, "true")?).await?;
    let url = database_url(&dev).await?;
    let server = dev.instances("db.shop").await?[0].pid;
    let server = Pid::from_raw(server.context("the server runs")?.try_into()?);

    query(&url, "SELECT SLEEP(1.1) AS monthly_report").await.context("the query runs")?;
    output_with(&dev, SHOW, &["monthly_report"]).await?;
    kill(server, Signal::SIGSTOP)?;
    let explained = dev.pm(WHY).await;
    kill(server, Signal::SIGCONT)?;

    let output = explained?.success()?.stdout;
    assert!(output.contains("`db` does not respond: there was no answer within 2s"), "{output}");
    dev.mark_passed();
    Ok(())
}
