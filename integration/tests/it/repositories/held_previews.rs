//! A preview whose repository has production's address of an outside database.

use std::fs;

use anyhow::Result;
use integration::{DevProcess, eventually};

use super::{Forge, connect, pull_request_event};
use crate::sources::MANIFEST;
use crate::support::pm_line;

const PREVIEW: &str = "web.shop.shop-pr-7.localhost";
const ADVICE: &str = "`pm repository previews shop PLACE`";

#[tokio::test]
async fn preview_waits_for_its_own_database_and_is_then_deployed() -> Result<()> {
    let dev = DevProcess::start().await?;
    let forge = Forge::start(&dev).await?;
    let manifest = MANIFEST.replace("- name: web\n", "- name: web\n    env: {PLACE: 'postgres://live.invalid/shop'}\n");
    fs::write(forge.work_tree().join("manifest.yml"), manifest)?;
    forge.push("main", "with a database").await?;
    let hook = connect(&dev, &forge, &["--pull-requests", "--public-previews"]).await?;
    forge.push("idea", "an idea").await?;

    hook.deliver("pull_request", &pull_request_event("opened", "acme/shop")).await?;
    let shown = eventually("the pull request has a result", || async {
        let shown = pm_line(&dev, "repository show shop").await.ok()?.stdout;
        shown.lines().any(|line| line.starts_with("#7")).then_some(shown)
    })
    .await?;

    let statuses = fs::read_to_string(forge.directory.join("statuses"))?;
    for text in [&shown, &statuses] {
        assert!(text.contains(ADVICE) && !text.contains("live.invalid"), "{text}");
    }
    assert_eq!(dev.get(PREVIEW, "/").await?.status, 404);

    pm_line(&dev, "repository previews shop PLACE <<< postgres://test.invalid/shop").await?;
    eventually("the forge has heard of the deployment", || async {
        let (_, state) = forge.statuses().ok()?.pop()?;
        (state == "success").then_some(())
    })
    .await?;
    assert_eq!(dev.get(PREVIEW, "/place").await?.body, b"postgres://test.invalid/shop\n");
    dev.mark_passed();
    Ok(())
}
