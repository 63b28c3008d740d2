//! `pm dev`: a deployment, a switch under load, and a cron.

use anyhow::Result;
use integration::{DevOptions, DevProcess, Load, Receiver, TestApp, body, deploy, eventually};
use serde_json::json;

/// Connections that each send one request after the other.
const CONNECTIONS: usize = 8;

#[tokio::test]
async fn first_deploy_answers_through_the_router() -> Result<()> {
    let dev = DevProcess::start().await?;
    let application = TestApp::site("hello", "one")?;

    let output = dev.pm(&["deploy", application.argument()?]).await?.success()?;

    assert_eq!(body(&dev, "hello").await?, "one");
    let url = format!("http://{}:{}/", DevProcess::host("hello"), dev.router()?.port());
    assert!(output.stdout.lines().any(|line| line == url), "{}", output.stdout);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn promote_and_rollback_lose_no_request() -> Result<()> {
    let dev = DevProcess::start().await?;
    let mut application = TestApp::site("hello", "one")?;
    application.set("/instances/0/quantity", 2.into())?;
    deploy(&dev, &application).await?;
    let load = Load::start_unpaced(dev.router()?, &DevProcess::host("hello"), CONNECTIONS);
    load.wait_for(500).await?;

    application.file("site/index.html", "two")?;
    deploy(&dev, &application).await?;
    assert_eq!(body(&dev, "hello").await?, "two");
    load.wait_for(1_000).await?;
    dev.pm(&["rollback", "hello"]).await?.success()?;
    assert_eq!(body(&dev, "hello").await?, "one");
    load.wait_for(500).await?;

    let tally = load.stop().await;
    tally.all_answered()?;
    assert!(tally.answered >= 2_000, "{tally:?}");
    let bodies: Vec<&str> = tally.bodies.keys().map(String::as_str).collect();
    assert_eq!(bodies, ["one", "two"]);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn cron_sends_a_signed_request_on_its_schedule() -> Result<()> {
    // The cluster's clock starts at second 40, which leaves time to deploy, but spares the rest of a minute.
    let second = i64::try_from(std::time::UNIX_EPOCH.elapsed()?.as_secs() % 60)?;
    let options = DevOptions { seconds_ahead: 40 - second, ..DevOptions::default() };
    let dev = DevProcess::start_with(options).await?;
    let mut receiver = Receiver::new("chores")?;
    receiver.cron("clean", "* * * * *", "/ok", &json!({}))?;

    deploy(&dev, receiver.application()).await?;

    let call = eventually("the cron has run", async || receiver.calls_of("/ok").ok()?.pop()).await?;
    assert!(call.is_signed && call.scheduled.ends_with(":00Z"), "{call:?}");
    dev.mark_passed();
    Ok(())
}
