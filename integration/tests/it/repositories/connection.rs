//! Renewing the credentials of a repository, and connecting it again.

use std::os::unix::fs::symlink;

use anyhow::Result;
use common::api::NoQuery;
use common::api::repositories::{RENEW, RepositoryView, VIEW};
use common::repository::Keys;
use integration::{DevProcess, PmOutput, eventually};

use super::{Forge, PASSWORD, USER, connect, push_event, wait_for_body};
use crate::support::{body, pm_line};

const PRODUCTION: [&str; 3] = ["--branch", "production", "--pull-requests"];

/// A forge whose main branch is ahead of `production`.
async fn start() -> Result<(DevProcess, Forge)> {
    let dev = DevProcess::start().await?;
    let forge = Forge::start(&dev).await?;
    forge.push("production", "released").await?;
    forge.push("main", "unfinished").await?;
    Ok((dev, forge))
}

async fn view(dev: &DevProcess) -> Result<RepositoryView> {
    let id = dev.application("shop").await?.id;
    Ok(dev.client()?.get(&VIEW, id, &NoQuery {}).await?)
}

async fn connect_again(dev: &DevProcess, url: &str, flags: &str) -> Result<PmOutput> {
    let line = format!("repository connect shop {url} --user {USER} {flags} <<< {PASSWORD}");
    pm_line(dev, &line).await
}

/// Gives the repository a second URL.
fn second_url(forge: &Forge) -> Result<String> {
    symlink("shop.git", forge.directory.join("acme/store.git"))?;
    Ok(forge.url.replace("shop.git", "store.git"))
}

/// B9
#[tokio::test]
async fn renewing_a_token_changes_and_deploys_nothing_else() -> Result<()> {
    let (dev, forge) = start().await?;
    let hook = connect(&dev, &forge, &PRODUCTION).await?;
    pm_line(&dev, "repository credentials shop <<< expired").await?;
    let refused = dev.pm(&["repository", "fetch", "shop"]).await?.failure()?;
    assert!(refused.stderr.contains("pm repository credentials"), "{refused:?}");
    forge.push("production", "next").await?;
    let before = view(&dev).await?;

    let renewed = pm_line(&dev, &format!("repository credentials shop <<< {PASSWORD}")).await?;

    assert!(renewed.stderr.contains("`credentials`: changed"), "{renewed:?}");
    assert_eq!(view(&dev).await?, before);
    assert_eq!(body(&dev, "shop").await?, "released");
    hook.deliver("push", &push_event("acme/shop", "production")).await?;
    wait_for_body(&dev, "next").await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn empty_credentials_do_not_replace_a_token() -> Result<()> {
    let (dev, forge) = start().await?;
    connect(&dev, &forge, &[]).await?;
    let client = dev.client()?;
    let id = view(&dev).await?.application;

    let result = client.change(&RENEW, id, &Keys::default(), None).await;

    assert_eq!(result.err().and_then(|error| error.status()), Some(400));
    pm_line(&dev, "repository fetch shop").await?;
    dev.mark_passed();
    Ok(())
}

/// B9
#[tokio::test]
async fn omitted_options_stay_until_they_are_named() -> Result<()> {
    let (dev, forge) = start().await?;
    connect(&dev, &forge, &PRODUCTION).await?;

    for url in [&forge.url, &second_url(&forge)?] {
        connect_again(&dev, url, "").await?;

        let view = view(&dev).await?;
        assert_eq!(view.branch.as_deref(), Some("production"));
        assert!(view.polls && view.has_previews, "{view:?}");
        assert_eq!(body(&dev, "shop").await?, "released");
    }

    connect_again(&dev, &forge.url, "--branch HEAD").await?;
    assert_eq!(view(&dev).await?.branch, None);
    assert_eq!(body(&dev, "shop").await?, "unfinished");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn dry_run_names_the_options_that_would_change() -> Result<()> {
    let (dev, forge) = start().await?;
    connect(&dev, &forge, &PRODUCTION).await?;
    let before = view(&dev).await?;

    let changes = connect_again(&dev, &forge.url, "--pull-requests=false --dry-run").await?.stdout;

    assert!(changes.contains("`previews`: private → off"), "{changes}");
    assert!(!changes.contains("`branch`"), "{changes}");
    assert_eq!(view(&dev).await?, before);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn connecting_again_keeps_a_rollback_until_there_is_a_new_commit() -> Result<()> {
    let (dev, forge) = start().await?;
    connect(&dev, &forge, &PRODUCTION).await?;
    forge.push("production", "broken").await?;
    pm_line(&dev, "repository fetch shop").await?;
    pm_line(&dev, "rollback shop --yes").await?;

    for url in [&forge.url, &second_url(&forge)?] {
        let output = connect_again(&dev, url, "").await?;

        assert!(output.stderr.contains("stays live"), "{output:?}");
        eventually("the rollback is the reason", || async {
            let reason = view(&dev).await.ok()?.not_live?;
            reason.contains("rollback").then_some(())
        })
        .await?;
        assert_eq!(body(&dev, "shop").await?, "released");
    }

    forge.push("production", "fixed").await?;
    connect_again(&dev, &forge.url, "").await?;
    wait_for_body(&dev, "fixed").await?;
    dev.mark_passed();
    Ok(())
}
