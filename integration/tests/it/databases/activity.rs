//! The sessions of a managed PostgreSQL, and its indexes that depend on ICU.

use anyhow::{Context as _, Result};
use integration::{DevProcess, eventually};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use reqwest::Url;
use testing::{need, require};

use super::addresses::database_url;
use super::writer::query;
use super::{COUNT_IN_POSTGRES, POSTGRES, application};
use crate::support::deploy;

/// Makes the server believe that another version of ICU built its indexes, and stops it.
async fn fake_icu_version(dev: &DevProcess, url: &str) -> Result<()> {
    let server = dev.instances("db.shop").await?[0].pid.context("the server runs")?;
    let environment = std::fs::read_to_string(format!("/proc/{server}/environ"))?;
    let password = environment.split('\0').find_map(|variable| variable.strip_prefix("SERVER_PASSWORD="));
    let mut url = Url::parse(url)?;
    url.set_username("paasmaker").and_then(|()| url.set_password(password)).ok().context("the URL has a host")?;
    let fake_sql = "UPDATE pg_database SET datcollversion = '1' WHERE datname = current_database()";
    query(url.as_str(), fake_sql).await.context("the administrator logs in")?;
    Ok(kill(Pid::from_raw(server.try_into()?), Signal::SIGINT)?)
}

#[tokio::test]
async fn locks_are_shown_and_text_indexes_are_rebuilt_when_icu_changes() -> Result<()> {
    require(&[need::POSTGRES]);
    let dev = DevProcess::start_isolated().await?;
    deploy(&dev, &application("shop", POSTGRES, COUNT_IN_POSTGRES)?).await?;
    let url = database_url(&dev).await?;
    query(&url, "CREATE TABLE words (word text PRIMARY KEY)").await.context("a table is created")?;
    let index_file = "SELECT pg_relation_filenode('words_pkey')";
    let before = query(&url, index_file).await;

    let lock = || query(&url, "LOCK starts; SELECT pg_sleep(60)");
    let sessions = eventually("both sessions are shown", || async {
        let output = dev.pm(&["service", "show", "shop"]).await.ok()?.stdout;
        (output.contains("waited for a lock") && output.contains("running a query")).then_some(output)
    });
    let output = tokio::select! {
        output = sessions => output?,
        ended = futures_util::future::join(lock(), lock()) => anyhow::bail!("the sessions ended: {ended:?}"),
    };
    let refusal = dev.pm(&["service", "standby", "shop"]).await?.failure()?.stderr;

    fake_icu_version(&dev, &url).await?;
    let has_restarted = "SELECT datcollversion <> '1' FROM pg_database WHERE datname = current_database()";
    eventually("the server has restarted", || async {
        query(&url, has_restarted).await.filter(|answer| answer == "t")
    })
    .await?;

    assert!(output.contains("2 of 200 connections") && output.contains("LOCK starts"), "{output}");
    assert!(refusal.contains("no other machine has PostgreSQL"), "{refusal}");
    assert_ne!(query(&url, index_file).await, before);
    dev.mark_passed();
    Ok(())
}
