//! Previews that lack a variable, or whose repository has production's address of an outside database.

use std::fs;

use anyhow::Result;
use integration::{DevProcess, eventually};

use super::{Forge, connect, pull_request_event, wait_for_preview};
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

#[tokio::test]
async fn preview_loses_a_secret_that_is_no_longer_shared_although_its_release_needs_it() -> Result<()> {
    let dev = DevProcess::start().await?;
    let forge = Forge::start(&dev).await?;
    let manifest = MANIFEST.replace("name: shop\n", "name: shop\n  release: {commands: ['test -n \"$PLACE\"']}\n");
    fs::write(forge.work_tree().join("manifest.yml"), manifest)?;
    forge.push("main", "with a secret").await?;
    pm_line(&dev, "env set shop PLACE <<< live-secret").await?;
    let hook = connect(&dev, &forge, &["--pull-requests", "--public-previews"]).await?;
    let place_is = async |expected: &str| {
        let place = || async { (dev.get(PREVIEW, "/place").await.ok()?.text() == expected).then_some(()) };
        eventually(&format!("the preview has `{expected}`"), place).await
    };

    // The first deployment fails without the secret, and is repeated once it is shared.
    forge.push("idea", "an idea").await?;
    hook.deliver("pull_request", &pull_request_event("opened", "acme/shop")).await?;
    assert!(wait_for_preview(&dev).await.is_err());
    pm_line(&dev, "repository previews shop --share PLACE").await?;
    place_is("live-secret\n").await?;

    pm_line(&dev, "repository previews shop --unset PLACE").await?;

    place_is("\n").await?;
    dev.mark_passed();
    Ok(())
}
