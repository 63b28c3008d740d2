//! `pm cluster isolate` on one machine, with its exceptions.

mod memory;

use anyhow::{Context as _, Result};
use integration::{DevProcess, PmOutput, TestApp, eventually};
use serde_json::{Value, json};
use testing::{need, require};

use crate::support::{body, deploy, pm_line};

/// The output of a command that must succeed.
async fn pm(dev: &DevProcess, line: &str) -> Result<String> {
    let output = pm_line(dev, line).await?;
    Ok(output.stdout + &output.stderr)
}

/// What the running instance of `shop` can do: reach a port of the machine, and make all system calls.
async fn abilities(dev: &DevProcess, port: u16) -> Result<String> {
    let script = format!(
        "busybox wget -qO /dev/null http://127.0.0.1:{port}/ && printf 'network '; grep -q '^Seccomp_filters:.[2-9]' /proc/self/status || printf calls"
    );
    Ok(dev
        .pm(&["exec", "shop", "--", "sh", "-c", &script])
        .await?
        .success()?
        .stdout)
}

async fn start() -> Result<DevProcess> {
    require(&[need::ROOT, need::IPROUTE, need::NFTABLES, need::BUSYBOX]);
    DevProcess::start().await
}

#[tokio::test]
async fn isolating_and_going_back_loses_no_request() -> Result<()> {
    let dev = start().await?;
    deploy(&dev, &TestApp::site("wiki", "private")?).await?;
    let mut shop = TestApp::server("shop", "goods")?;
    deploy(&dev, shop.set("/application/keep", json!(["uploads/"]))?).await?;
    let password = ["access", "password", "wiki", "reader"];
    let access = PmOutput::with_input(&dev.config_home(), &password, "four green words\n").await?;
    assert!(access.success()?.stdout.contains("can connect past them"));
    let wiki_port = async || {
        dev.instances("wiki")
            .await?
            .iter()
            .rev()
            .find_map(|instance| instance.port)
            .context("a port")
    };
    assert_eq!(abilities(&dev, wiki_port().await?).await?, "network calls");
    let load = dev.load(&DevProcess::host("shop"), 4)?;

    let unconfirmed = dev.pm(&["cluster", "isolate"]).await?.failure()?.stderr;
    let isolated = pm(&dev, "cluster isolate --yes").await?;

    assert!(
        unconfirmed.contains("restarts default/wiki, default/shop"),
        "{unconfirmed}"
    );
    assert!(
        isolated.contains("Applications are isolated") && !isolated.contains("problem"),
        "{isolated}"
    );
    assert_eq!(abilities(&dev, wiki_port().await?).await?, "");
    assert!(!pm(&dev, "access show wiki").await?.contains("past them"));
    pm(&dev, "cluster isolate --off --yes").await?;
    assert_eq!(abilities(&dev, wiki_port().await?).await?, "network calls");
    load.wait_for(20).await?;
    load.stop().await.all_answered()?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn administrator_opens_an_address_and_exempts_an_application() -> Result<()> {
    let dev = start().await?;
    pm(&dev, "cluster isolate").await?;
    deploy(&dev, &TestApp::site("wiki", "private")?).await?;
    deploy(&dev, &TestApp::server("shop", "goods")?).await?;
    let port = dev.instances("wiki").await?[0].port.context("a port")?;
    let becomes = async |expected: &str| {
        eventually(&format!("shop has `{expected}`"), || async {
            (abilities(&dev, port).await.ok()? == expected).then_some(())
        })
        .await
    };

    pm(&dev, &format!("cluster isolate open 127.0.0.1:{port}")).await?;
    becomes("network ").await?;
    pm(&dev, &format!("cluster isolate close 127.0.0.1:{port}")).await?;
    becomes("").await?;
    for (change, expected) in [
        ("exempt shop --system-calls", "calls"),
        ("exempt shop --network", "network "),
        ("include shop", ""),
    ] {
        pm(&dev, &format!("cluster isolate {change}")).await?;
        assert_eq!(abilities(&dev, port).await?, expected, "{change}");
    }

    let request = format!(
        "busybox wget -qO- --header Host:{} http://{}/",
        DevProcess::host("wiki"),
        dev.router()?
    );
    assert_eq!(
        pm_line(&dev, &format!("run shop -- {request}"))
            .await?
            .stdout,
        "private"
    );
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn application_that_needs_the_machines_network_keeps_running_and_is_named() -> Result<()> {
    let dev = start().await?;
    let mut shop = TestApp::server("shop", "goods")?;
    deploy(
        &dev,
        shop.startup(&[&format!("busybox wget -qO- {}/readyz", dev.api()?)])?,
    )
    .await?;

    let output = dev.pm(&["cluster", "isolate", "--yes"]).await?.failure()?;

    assert!(output.stdout.contains("`pm restart shop`"), "{output:?}");
    assert_eq!(body(&dev, "shop").await?, "goods");
    let status: Value = dev
        .pm(&["cluster", "status", "--format", "json"])
        .await?
        .json()?;
    assert!(
        status["problems"]
            .to_string()
            .contains("does not run with the chosen isolation"),
        "{status}"
    );
    dev.mark_passed();
    Ok(())
}
