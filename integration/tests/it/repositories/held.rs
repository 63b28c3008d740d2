//! If the branch and the live commit differ, every view says why.

use anyhow::{Context as _, Result};
use common::api::ApplicationView;
use common::forge::held::HoldCause;
use integration::{DevProcess, eventually};
use serde_json::json;

use super::checks::{Scenario, job};
use super::wait_for_body;
use crate::console;
use crate::notifications::Receivers;
use crate::support::pm_line;

async fn status(dev: &DevProcess) -> Result<ApplicationView> {
    pm_line(dev, "status shop --format=json").await?.json()
}

/// Waits for a hold, and asserts that each view has its reason and the way to deploy. All commands must succeed.
async fn every_view_explains(dev: &DevProcess, cause: HoldCause, reason: &str) -> Result<()> {
    let id = eventually(&format!("the status has the cause {cause:?}"), || async {
        let view = status(dev).await.ok()?;
        (view.held_commit?.cause == cause).then_some(view.id)
    })
    .await?;

    for command in ["status", "status --format=json", "status shop", "why shop"] {
        let text = pm_line(dev, command).await?.stdout;
        assert!(text.contains(reason), "{command}: {text}");
        assert!(text.contains("`pm repository fetch shop`"), "{command}: {text}");
    }
    for tab in ["", "/deployments"] {
        let page = console::read(dev, &format!("/apps/{id}{tab}")).await?;
        assert!(page.contains(reason), "{page}");
        assert!(page.contains(&format!("/apps/{id}/repository/fetch")), "{page}");
    }
    Ok(())
}

#[tokio::test]
async fn held_commit_is_in_every_view_and_is_announced_once() -> Result<()> {
    let receivers = Receivers::start("127.0.0.1").await?;
    let mut github = Scenario::start("github", "--wait-for-checks").await?;
    let channel = ["webhook", "--app", "shop"];
    receivers.add(&github.dev.config_home(), "/held", &channel).await?.success()?;

    let commit = github.push("second").await?;
    github.set("statuses", json!([job(&commit, 0, "pending")]))?;
    every_view_explains(&github.dev, HoldCause::Waiting, "is waiting for its").await?;

    github.set("statuses", json!([job(&commit, 0, "failure")]))?;
    every_view_explains(&github.dev, HoldCause::FailedChecks, "failed its checks: tests").await?;
    receivers.wait_for("/held", "failed its checks").await?;

    pm_line(&github.dev, "repository fetch shop").await?;
    wait_for_body(&github.dev, "second").await?;
    receivers.wait_for("/held", "Resolved").await?;
    assert_eq!(status(&github.dev).await?.held_commit, None);
    let messages = receivers.received_at("/held");
    assert_eq!(messages.len(), 2, "{messages:?}");
    let first = messages.first().context("a message has arrived")?;
    assert!(first.body.contains("pm repository fetch shop"), "{first:?}");

    pm_line(&github.dev, "rollback shop").await?;
    every_view_explains(&github.dev, HoldCause::Rollback, "in a rollback").await?;
    receivers.wait_for("/held", "in a rollback").await?;
    github.ends_with("first").await
}
