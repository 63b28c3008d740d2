//! Operations on the definition of an application, and the comparisons that they show.

mod compose;
mod driver;
mod every_feature;

use anyhow::Result;
use integration::{DevProcess, TestApp, default_timeout, eventually, pm_program};
use serde_json::Value;
use tokio::process::Command;

use crate::support::{body, deploy, pm_line};

async fn token(dev: &DevProcess) -> Result<Value> {
    let response = dev.get(&DevProcess::host("shop"), "/environment").await?;
    Ok(serde_json::from_slice::<Value>(&response.body)?["TOKEN"].take())
}

/// Runs `pm rollback` on a terminal, types the answer, and returns the exit code.
async fn roll_back_on_terminal(dev: &DevProcess, answer: &str) -> Result<Option<i32>> {
    let terminal = nix::pty::openpty(None, None)?;
    nix::unistd::write(&terminal.master, answer.as_bytes())?;
    let child = Command::new(pm_program()?)
        // A detached command prints too little to fill the terminal's buffer.
        .args(["rollback", "shop", "--detach"])
        .env("XDG_CONFIG_HOME", dev.config_home())
        .env_remove("PM_URL")
        .env_remove("PM_TOKEN")
        .env_remove("PM_WORKSPACE")
        .stdin(terminal.slave.try_clone()?)
        .stdout(terminal.slave.try_clone()?)
        .stderr(terminal.slave)
        .kill_on_drop(true)
        .status();
    Ok(tokio::time::timeout(default_timeout(), child).await??.code())
}

#[tokio::test]
async fn failed_first_deployment_is_corrected_and_retried_without_a_build() -> Result<()> {
    let dev = DevProcess::start().await?;
    let mut shop = TestApp::command("shop", "sh -c 'echo built=$(cat index.html); exit 1'")?;
    shop.prepare(&["date +%s%N > index.html"])?;
    let failed = dev.pm(&["deploy", shop.argument()?]).await?.failure()?.stderr;

    let set = ["set", "shop", "command=python3 -m http.server %(port)d"];
    let saved = dev.pm(&set).await?.success()?.stderr;
    pm_line(&dev, "restart shop").await?;

    assert!(saved.contains("`pm restart shop`"), "{saved}");
    let built: u128 = body(&dev, "shop").await?.trim().parse()?;
    assert!(failed.contains(&format!("built={built}")), "{failed}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn replaced_secret_stays_replaced_in_a_promotion_and_a_rollback_asks_first() -> Result<()> {
    let dev = DevProcess::start().await?;
    let shop = TestApp::server("shop", "one")?;
    pm_line(&dev, "env set shop TOKEN <<< leaked-token").await?;
    deploy(&dev, &shop).await?;
    shop.file("body.txt", "two")?;
    dev.pm(&["deploy", shop.argument()?, "--no-promote"]).await?.success()?;

    pm_line(&dev, "env set shop TOKEN <<< fresh-token").await?;
    pm_line(&dev, "release promote shop 2").await?;
    assert_eq!(body(&dev, "shop").await?, "two");
    assert_eq!(token(&dev).await?, "fresh-token");

    pm_line(&dev, "env set shop TOKEN <<< newest-token").await?;
    assert_eq!(roll_back_on_terminal(&dev, "no\n").await?, Some(1));
    assert_eq!(dev.application("shop").await?.job, None);
    assert_eq!(token(&dev).await?, "newest-token");
    assert_eq!(roll_back_on_terminal(&dev, "yes\n").await?, Some(0));
    eventually("the confirmed rollback is done", || async { (token(&dev).await.ok()? == "fresh-token").then_some(()) })
        .await?;
    dev.mark_passed();
    Ok(())
}
