//! Files that a protected application has written, but does not keep yet.

use anyhow::{Context as _, Result};
use integration::{DevProcess, TestApp, eventually};
use serde_json::json;
use testing::{need, require};

use super::{attempt, protect, undo_command};
use crate::support::{body, deploy, pm_line};

const SERVE: &str = "exec busybox httpd -f -p $PORT -h data";

/// A protected shop that has generated a key since its start, and serves it.
async fn shop_with_key(shop: TestApp) -> Result<(DevProcess, TestApp)> {
    require(&[need::BUSYBOX, need::ROOT]);
    let dev = DevProcess::start().await?;
    shop.file("start", &format!("mkdir -p data; test -e data/index.html || echo none >data/index.html; {SERVE}"))?;
    deploy(&dev, &shop).await?;

    let instance = dev.instances("shop").await?.pop().context("it has an instance")?.id.to_string();
    let generate = "printf first | tee data/index.html >data/secret_key";
    dev.pm(&["exec", &instance, "--", "sh", "-c", generate]).await?.success()?;
    protect(&dev, "shop").await?;
    eventually("`pm protect` names the files", || async {
        let output = pm_line(&dev, "protect shop").await.ok()?.stdout;
        output.contains("`pm keep shop data` keeps them").then_some(())
    })
    .await?;

    shop.file("start", &format!("printf damaged >data/index.html; {SERVE}"))?;
    Ok((dev, shop))
}

/// F3
#[tokio::test]
async fn found_files_are_kept_before_the_point_of_a_harmful_release() -> Result<()> {
    let shop = TestApp::command("shop", "sh start")?;
    let (dev, shop) = shop_with_key(shop).await?;

    let deployed = dev.pm(&["deploy", &shop.path().to_string_lossy()]).await?.success()?;
    assert_eq!(body(&dev, "shop").await?, "damaged");
    pm_line(&dev, &format!("{} --yes", undo_command(&deployed)?)).await?;

    assert_eq!(body(&dev, "shop").await?, "first");
    dev.mark_passed();
    Ok(())
}

/// F3
#[tokio::test]
async fn other_programs_get_files_that_no_point_has_only_with_an_approval() -> Result<()> {
    let (dev, mut shop) = shop_with_key(TestApp::command("shop", "sh start")?).await?;
    shop.set("/application/keep", json!(["data"]))?;
    let directory = shop.path().to_string_lossy().into_owned();

    let deployment = dev.pm(&["deploy", &directory]).await?.failure()?;
    let command = attempt(&dev, "app exec shop -- rm data/secret_key").await?.failure()?;

    for refusal in [deployment.stderr, command.stderr] {
        assert!(refusal.contains("waits for a person") && refusal.contains("`pm keep shop data`"), "{refusal}");
    }
    pm_line(&dev, "keep shop data").await?;
    let deployed = dev.pm(&["deploy", &directory]).await?.success()?;
    pm_line(&dev, &format!("{} --yes", undo_command(&deployed)?)).await?;
    assert_eq!(body(&dev, "shop").await?, "first");
    dev.mark_passed();
    Ok(())
}
