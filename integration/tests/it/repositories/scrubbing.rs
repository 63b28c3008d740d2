//! Previews that start with a scrubbed copy of the data.

use std::fs;

use anyhow::{Context as _, Result};
use integration::{DevProcess, PmOutput, eventually, pm_program};
use serde_json::Value;
use testing::require;
use tokio::process::Command;

use super::{AIR_GAP, Forge, Hook, connect, pull_request_event};
use crate::sources::MANIFEST;
use crate::support::{http_client, pm_line};

const PREVIEW: &str = "web.shop.shop-pr-7.localhost";

/// A shop with a customer in a kept path, and a branch that disables the scrubbing script.
async fn shop(dev: &DevProcess, script: &str) -> Result<(Forge, Hook)> {
    require(&AIR_GAP);
    let forge = Forge::start(dev).await?;
    let work = forge.work_tree();
    let manifest = MANIFEST.replace("name: shop\n", "name: shop\n  keep: [uploads]\n");
    fs::write(work.join("manifest.yml"), manifest)?;
    fs::write(work.join("scrub.sh"), script)?;
    forge.push("main", "with data").await?;

    pm_line(dev, "env set shop PLACE <<< live-secret").await?;
    let hook = connect(dev, &forge, &["--pull-requests"]).await?;
    let store = "echo 1,ada > uploads/customers";
    dev.pm(&["run", "shop", "--", "sh", "-c", store]).await?.success()?;
    dev.pm(&["repository", "previews", "shop", "--scrub", "sh scrub.sh", "--files", "uploads"]).await?.success()?;

    fs::write(work.join("scrub.sh"), "true")?;
    forge.push("idea", "an idea").await?;
    Ok((forge, hook))
}

#[tokio::test]
async fn preview_gets_scrubbed_data_and_its_own_secret_and_follows_a_password() -> Result<()> {
    let dev = DevProcess::start().await?;
    let (_forge, hook) = shop(&dev, "sed -i s/ada/anonymous/ uploads/customers").await?;
    pm_line(&dev, "repository previews shop PLACE <<< preview-secret").await?;
    pm_line(&dev, "access password shop customer <<< first-password").await?;
    let http = http_client().build()?;
    let read = async |path: &str, password: &str| {
        let request = http.get(format!("http://{}{path}", dev.router()?)).header("host", PREVIEW);
        let response = request.basic_auth("customer", Some(password)).send().await?;
        anyhow::Ok((response.status().as_u16(), response.text().await?))
    };

    hook.deliver("pull_request", &pull_request_event("opened", "acme/shop")).await?;
    eventually("the branch is deployed", || async {
        (read("/", "first-password").await.ok()?.1 == "an idea").then_some(())
    })
    .await?;

    assert_eq!(read("/place", "first-password").await?.1, "preview-secret\n");
    for (workspace, customers) in [("shop-pr-7", "1,anonymous\n"), ("default", "1,ada\n")] {
        let line = format!("--workspace {workspace} run shop -- cat uploads/customers");
        assert_eq!(pm_line(&dev, &line).await?.stdout, customers);
    }

    pm_line(&dev, "access password shop customer <<< second-password").await?;
    eventually("the preview has the new password", || async {
        // Failed attempts with the new password could run into a rate limit.
        (read("/", "first-password").await.ok()?.0 == 401).then_some(())
    })
    .await?;
    assert_eq!(read("/", "second-password").await?.1, "an idea");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn failing_scrub_deploys_no_branch_and_a_developer_cannot_turn_scrubbing_on() -> Result<()> {
    let dev = DevProcess::start().await?;
    let (_forge, hook) = shop(&dev, "exit 1").await?;

    hook.deliver("pull_request", &pull_request_event("opened", "acme/shop")).await?;
    eventually("the failure is reported, and the copy is deleted", || async {
        let repository = pm_line(&dev, "repository show shop").await.ok()?.stdout;
        let workspaces = pm_line(&dev, "workspace list").await.ok()?.stdout;
        let is_reported = repository.contains("copy and scrub") && repository.contains("could not be prepared");
        (is_reported && !workspaces.contains("shop-scrub-")).then_some(())
    })
    .await?;
    assert_eq!(dev.get(PREVIEW, "/").await?.status, 404);

    pm_line(&dev, "repository previews shop --no-data").await?;
    let created: Value =
        pm_line(&dev, "token create ci --whole-cluster --role developer --format json").await?.json()?;
    let attempt = Command::new(pm_program()?)
        .args(["repository", "previews", "shop", "--scrub", "true"])
        .env("XDG_CONFIG_HOME", dev.config_home())
        .env("PM_URL", dev.api()?)
        .env("PM_TOKEN", created["token"].as_str().context("it has a token")?)
        .output()
        .await?;
    let refusal = PmOutput::from(attempt).failure()?.stderr;
    assert!(refusal.contains("the role `operator`"), "{refusal}");
    dev.mark_passed();
    Ok(())
}
