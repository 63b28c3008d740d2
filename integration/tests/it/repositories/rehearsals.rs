//! A connected repository rehearses each push before it goes live.

use std::fs;

use anyhow::{Context as _, Result};
use common::api::rehearsals::{Rehearsal, Verdict};
use common::api::repositories::{FetchView, RepositoryView};
use integration::{DevProcess, eventually};
use testing::{need, require};

use super::{Forge, Hook, connect, push_event};
use crate::needs::assert_has;
use crate::rehearsals::project::{Engine, Project, Release};
use crate::support::pm_line;

async fn repository(dev: &DevProcess) -> Result<RepositoryView> {
    pm_line(dev, "repository show shop --format json").await?.json()
}

/// Pushes the work tree, and returns the result of its commit.
async fn push(dev: &DevProcess, forge: &Forge, hook: &Hook, subject: &str) -> Result<FetchView> {
    let earlier = repository(dev).await?.fetches.len();
    forge.push("main", subject).await?;
    hook.deliver("push", &push_event("acme/shop", "main")).await?;

    eventually("the push has a result", || async { repository(dev).await.ok()?.fetches.into_iter().nth(earlier) }).await
}

#[tokio::test]
async fn push_goes_live_only_after_its_rehearsal_has_passed() -> Result<()> {
    Engine::Sqlite.require();
    let dev = DevProcess::start_isolated().await?;
    let forge = Forge::start(&dev).await?;
    let project = Project::new(forge.work_tree(), Engine::Sqlite);
    project.write(Release::First)?;
    forge.push("main", "Open the shop").await?;

    // The first deployment has no data to rehearse on.
    let hook = connect(&dev, &forge, &["--rehearse"]).await?;
    Project::fill_on(&dev).await?;
    pm_line(&dev, "service backup shop --all").await?;
    let first = dev.application("shop").await?.current;

    project.write(Release::UniqueIndex)?;
    let error = push(&dev, &forge, &hook, "One order per customer").await?.error.context("it has failed")?;

    assert_eq!(error.code, "rehearsal_failed", "{error:?}");
    assert_eq!(dev.application("shop").await?.current, first);
    assert!(repository(&dev).await?.not_live.is_some());
    assert_eq!(forge.statuses()?.pop().map(|(_, state)| state).as_deref(), Some("failure"));

    project.write(Release::Harmless)?;
    let fetch = push(&dev, &forge, &hook, "Add notes").await?;

    assert_eq!(fetch.error, None);
    assert_eq!(dev.application("shop").await?.current, fetch.fetched.version);
    assert_has(&dev.get(&DevProcess::host("shop"), "/orders/3/").await?.text(), &["note: None"]);
    assert_has(&pm_line(&dev, "release rehearsals shop").await?.stdout, &["passed", "failed"]);
    let results: Vec<Rehearsal> = pm_line(&dev, "release rehearsals shop --format json").await?.json()?;
    assert_eq!(results.first().context("it was rehearsed")?.release, fetch.fetched.version);

    // The option stays if it is not repeated.
    pm_line(&dev, &format!("repository connect shop {} --detach", forge.url)).await?;
    assert!(repository(&dev).await?.rehearses);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn push_without_a_working_page_goes_live_unless_a_pass_is_required() -> Result<()> {
    require(&[need::ROOT, need::IPROUTE, need::NFTABLES]);
    let dev = DevProcess::start_isolated().await?;
    let forge = Forge::start(&dev).await?;
    fs::write(forge.work_tree().join("site/_redirects"), "/* https://login.example.com/ 302!\n")?;
    forge.push("main", "Send everyone to the login").await?;
    let hook = connect(&dev, &forge, &["--rehearse"]).await?;

    let fetch = push(&dev, &forge, &hook, "second").await?;

    assert_eq!(fetch.error, None);
    assert_eq!(dev.application("shop").await?.current, fetch.fetched.version);
    let results: Vec<Rehearsal> = pm_line(&dev, "release rehearsals shop --format json").await?.json()?;
    let result = results.first().context("it was rehearsed")?;
    assert!(result.verdict == Some(Verdict::Inconclusive) && result.lacks_working_page(), "{result:#?}");

    forge.push("main", "third").await?;
    dev.pm(&["repository", "connect", "shop", &forge.url, "--require-pass"]).await?.failure()?;

    let held = repository(&dev).await?.fetches.pop().and_then(|fetch| fetch.error).context("it is held back")?;
    assert_eq!(held.code, "rehearsal_inconclusive", "{held:?}");
    assert_eq!(dev.application("shop").await?.current, fetch.fetched.version);

    let proof = dev.pm(&["release", "rehearse", "shop"]).await?.failure()?;

    assert_has(&proof.stdout, &["is inconclusive", "no page has worked"]);
    dev.mark_passed();
    Ok(())
}
