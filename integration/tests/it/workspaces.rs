//! The way from a free workspace to a live one, its usage, and its variables on a developer's machine.

use std::fs;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use integration::{DevOptions, DevProcess, PmOutput, TestApp, eventually, pm_program};
use serde_json::{Value, json};
use testing::{need, require};

use crate::databases::POSTGRES;
use crate::databases::writer::query;

async fn pm(dev: &DevProcess, words: &str) -> Result<String> {
    Ok(dev.pm(&words.split(' ').collect::<Vec<_>>()).await?.success()?.stdout)
}

async fn refusal(dev: &DevProcess, words: &str) -> Result<String> {
    Ok(dev.pm(&words.split(' ').collect::<Vec<_>>()).await?.failure()?.stderr)
}

#[tokio::test]
async fn a_free_workspace_gives_its_applications_variables_machines_and_limits() -> Result<()> {
    let arguments = ["--tag", "cluster=sandbox", "--zone", "a"].map(str::to_owned).into();
    let dev = DevProcess::start_with(DevOptions { arguments, ..DevOptions::default() }).await?;
    let mut shop = TestApp::server("shop", "ready")?;
    shop.set("/instances/0/hostnames", json!(["shop.example.com"]))?
        .set("/instances/0/env", json!({"RAILS_ENV": "production"}))?;
    shop.set("/instances/0/placement", json!({"plugin": "paasmaker.placement.default", "parameters": {"zone": "a"}}))?;
    let deploy = format!("--workspace sandbox deploy {}", shop.argument()?);
    pm(&dev, "workspace create sandbox --like free").await?;

    pm(&dev, "workspace set sandbox --env RAILS_ENV=test --tag team=blue --node-tag cluster=live").await?;
    assert!(refusal(&dev, &deploy).await?.contains("cluster=\"live\""));
    pm(&dev, "workspace set sandbox --node-tag cluster=sandbox").await?;
    pm(&dev, &deploy).await?;

    let variables: Value = serde_json::from_str(&dev.get("web.shop.sandbox.localhost", "/environment").await?.text())?;
    let metadata: Value = serde_json::from_str(variables["PM_METADATA"].as_str().context("it has metadata")?)?;
    assert_eq!(
        [&variables["RAILS_ENV"], &metadata["workspace"]["team"], &metadata["node"]["cluster"]],
        ["test", "blue", "sandbox"]
    );
    assert_eq!(dev.get("shop.example.com", "/").await?.status, 404);
    assert!(refusal(&dev, "--workspace sandbox domain add shop shop.example.org").await?.contains("no custom domains"));
    assert!(refusal(&dev, "--workspace sandbox scale shop web=4").await?.contains("may have 3 instances"));
    assert!(pm(&dev, "--workspace sandbox why shop").await?.contains("sleeps after 6h"));
    assert!(pm(&dev, "job list").await?.contains("sandbox"));

    eventually("the usage has the request", || async {
        let csv = pm(&dev, "usage --month --csv").await.ok()?;
        let row: Vec<&str> = csv.lines().nth(1)?.split(',').collect();
        (row[1..3] == ["sandbox", "shop"] && row[4] != "0.000000" && row[6] == "1").then_some(())
    })
    .await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn m4_token_for_two_workspaces_publishes_code_and_a_refusal_names_the_missing_role() -> Result<()> {
    let dev = DevProcess::start().await?;
    let shop = TestApp::server("shop", "ready")?;
    for workspace in ["test", "live", "other"] {
        pm(&dev, &format!("workspace create {workspace}")).await?;
    }
    let token = pm(&dev, "user token create ci --in test --in live").await?;
    let home = tempfile::tempdir()?;
    PmOutput::with_input(home.path(), &["login", dev.api()?, "--token-stdin"], token.trim()).await?.success()?;
    let ci = async |words: &str| PmOutput::of(home.path(), &words.split(' ').collect::<Vec<_>>()).await;

    ci(&format!("--workspace test deploy {}", shop.argument()?)).await?.success()?;
    ci("--workspace test app publish shop --to live --code-only").await?.success()?;
    let refused = ci("--workspace test app publish shop --to other --code-only").await?.failure()?.stderr;

    assert_eq!(dev.get("web.shop.live.localhost", "/").await?.status, 200);
    for part in [
        "to workspace `other`, you need the role `developer` for that workspace",
        "the token `ci` has the role `developer` for workspace `test` and the role `developer` for workspace `live`",
    ] {
        assert!(refused.contains(part), "{refused}");
    }
    assert!(pm(&dev, "user token list").await?.contains("test, live"));
    assert!(pm(&dev, "user audit").await?.contains("for workspace `test` and for workspace `live`"));
    assert!(refusal(&dev, "user token create typo --in test --in lvie").await?.contains("no workspace `lvie`"));
    dev.mark_passed();
    Ok(())
}

mod gate {
    use common::api::definitions::{PUBLISH, PublishRequest};

    use super::*;

    #[tokio::test]
    async fn publish_carries_settings_data_and_domains_and_pulled_variables_work() -> Result<()> {
        require(&[need::POSTGRES]);
        let dev = DevProcess::start().await?;
        let mut shop = TestApp::server("shop", "ready")?;
        shop.set("/services", json!([{"name": "db", "plugin": POSTGRES}]))?
            .set("/application/keep", json!(["uploads"]))?;
        for command in [
            "workspace create live",
            "env set shop TOKEN --generate",
            "env set shop MODE=test",
            "--workspace live env set shop MODE=live",
        ] {
            pm(&dev, command).await?;
        }
        dev.pm(&["deploy", shop.argument()?]).await?.success()?;
        pm(&dev, "domain add shop shop.example.com").await?;
        let store = "echo photo > uploads/a; psql $DATABASE_URL -qc 'create table orders as select 42'";
        dev.pm(&["run", "shop", "--", "sh", "-c", store]).await?.success()?;
        let token = pm(&dev, "run shop -- printenv TOKEN").await?;

        pm(&dev, "publish shop --to live --yes").await?;
        pm(&dev, "--workspace live run shop -- touch uploads/own").await?;
        pm(&dev, "publish shop --to live --yes").await?;
        assert_eq!(pm(&dev, "--workspace live run shop -- ls uploads").await?, "own\n");

        let original = dev.application("shop").await?.id;
        let request = PublishRequest { workspace: "live".parse()?, with_data: false };
        assert!(dev.client()?.change(&PUBLISH, original, &request, None).await.is_err());
        assert!(refusal(&dev, "publish shop --to live --with-data").await?.contains("stops while its data is copied"));
        pm(&dev, "publish shop --to live --with-data --yes").await?;

        let live: Value = serde_json::from_str(&dev.get("shop.example.com", "/environment").await?.text())?;
        assert_eq!([&live["TOKEN"], &live["MODE"]], [token.trim(), "live"]);
        assert_eq!(pm(&dev, "--workspace live run shop -- cat uploads/a").await?, "photo\n");
        assert_eq!(pm(&dev, "run shop -- cat uploads/a").await?, "photo\n");

        let file = dev.directory().join("pulled");
        let mut pull = tokio::process::Command::new(pm_program()?);
        pull.args(["--workspace", "live", "env", "pull", "shop"]).arg(&file).env("XDG_CONFIG_HOME", dev.config_home());
        let _tunnel = pull.stdout(Stdio::null()).kill_on_drop(true).spawn()?;
        let text = eventually("the file is written", || async { fs::read_to_string(&file).ok() }).await?;
        let url = text.lines().find_map(|line| line.strip_prefix("DATABASE_URL=")).context("it has the database")?;
        assert_ne!(url, live["DATABASE_URL"]);
        assert_eq!(query(url.trim_matches('\''), "select * from orders").await.as_deref(), Some("42"));
        assert!(text.contains(token.trim()) && !text.contains("\nPATH="));
        dev.mark_passed();
        Ok(())
    }
}
