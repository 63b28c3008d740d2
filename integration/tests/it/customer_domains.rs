//! An application whose customers bring their own domains.

use anyhow::{Context as _, Result};
use integration::{DevProcess, PmOutput, TestApp, eventually};
use pacemaker_client::Client;
use serde_json::{Value, json};

use crate::support::{deploy, http_client, pm_line};

async fn token_for_domains(dev: &DevProcess) -> Result<String> {
    let created: Value = pm_line(dev, "token create signup --app shop --domains-only --format json").await?.json()?;
    Ok(created["token"].as_str().context("it has a token")?.to_owned())
}

#[tokio::test]
async fn token_for_domains_can_do_nothing_else() -> Result<()> {
    let dev = DevProcess::start().await?;
    deploy(&dev, TestApp::site("shop", "open")?.set("/instances/0/hostnames", json!(["main.localhost"]))?).await?;
    deploy(&dev, &TestApp::site("blog", "open")?).await?;
    pm_line(&dev, "env set shop KEY <<< swordfish").await?;
    let token = token_for_domains(&dev).await?;
    let logins = dev.directory().join("signup");
    PmOutput::with_input(&logins, &["login", dev.api()?, "--token-stdin"], &token).await?.success()?;
    let pm = async |line: &str| PmOutput::of(&logins, &Vec::from_iter(line.split(' '))).await;

    pm("domain add shop customer.localhost").await?.success()?;

    assert!(pm("domain list shop").await?.success()?.stdout.contains("customer.localhost"));
    let answers = async || (dev.get("customer.localhost", "/").await.ok()?.text() == "open").then_some(());
    eventually("the domain answers", answers).await?;
    pm_line(&dev, "domain add shop own.localhost --primary").await?;
    for line in [
        "env get shop KEY",
        "logs shop",
        "run shop -- env",
        "stop shop --yes",
        "token create more --app shop",
        "domain add blog other.localhost",
        "domain add shop customer.localhost --primary",
        "domain remove shop own.localhost",
        "domain add shop main.localhost --redirect-to customer.localhost",
    ] {
        let output = pm(line).await?.failure().context(line)?;
        assert!(!(output.stdout + &output.stderr).contains("swordfish"));
    }
    let listed = Client::new(&[dev.api()?.to_owned()], &token)?.applications(None, Some("shop")).await?;
    assert_eq!(listed[0].versions, []);
    pm("domain remove shop customer.localhost").await?.success()?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn application_has_up_to_two_thousand_domains() -> Result<()> {
    let dev = DevProcess::start().await?;
    deploy(&dev, &TestApp::site("shop", "open")?).await?;
    let token = token_for_domains(&dev).await?;
    let url = format!("{}/v1/applications/{}/domains", dev.api()?, dev.application("shop").await?.id);
    let client = http_client().build()?;
    let add = async |number: u32| {
        let request = client.put(format!("{url}/c{number}.localhost")).bearer_auth(&token);
        request.header("content-type", "application/json").body("{}").send().await
    };

    for number in 1..=2_000 {
        add(number).await?.error_for_status()?;
    }

    let refusal = add(2_001).await?.text().await?;
    assert!(refusal.contains("limit"), "{refusal}");
    for host in ["c1.localhost", "c2000.localhost"] {
        eventually("the domain answers", async || (dev.get(host, "/").await.ok()?.text() == "open").then_some(()))
            .await?;
    }
    dev.mark_passed();
    Ok(())
}
