//! `pm cluster isolate` on one machine, with its exceptions.

mod memory;

use anyhow::{Context as _, Result};
use integration::{DevOptions, DevProcess, PmOutput, TestApp, eventually};
use serde_json::{Value, json};
use testing::{Need, need, require};

use crate::support::{body, deploy, pm_line};

const NEEDS: [Need; 4] = [need::ROOT, need::IPROUTE, need::NFTABLES, need::BUSYBOX];

/// The output of a command that must succeed.
async fn pm(dev: &DevProcess, line: &str) -> Result<String> {
    let output = pm_line(dev, line).await?;
    Ok(output.stdout + &output.stderr)
}

/// Checks whether the instance of `shop` can reach a port of the machine, and make all system calls.
async fn probe_abilities(dev: &DevProcess, port: u16) -> Result<String> {
    let script = format!(
        "busybox wget -qO /dev/null http://127.0.0.1:{port}/ && printf 'network '; \
         grep -q '^Seccomp_filters:.[2-9]' /proc/self/status || printf calls"
    );
    Ok(dev.pm(&["exec", "shop", "--", "sh", "-c", &script]).await?.success()?.stdout)
}

async fn start() -> Result<DevProcess> {
    require(&NEEDS);
    DevProcess::start().await
}

#[tokio::test]
async fn administrator_opens_an_address_and_exempts_an_application() -> Result<()> {
    let mut dev = start().await?;
    pm(&dev, "cluster isolate").await?;
    deploy(&dev, &TestApp::site("wiki", "private")?).await?;
    deploy(&dev, &TestApp::server("shop", "goods")?).await?;
    let port = dev.instances("wiki").await?[0].port.context("a port")?;
    let becomes = async |expected: &str| {
        eventually(&format!("shop has `{expected}`"), || async {
            (probe_abilities(&dev, port).await.ok()? == expected).then_some(())
        })
        .await
    };

    pm(&dev, &format!("cluster isolate open 127.0.0.1:{port}")).await?;
    becomes("network ").await?;
    pm(&dev, &format!("cluster isolate close 127.0.0.1:{port}")).await?;
    becomes("").await?;

    for (change, expected) in
        [("exempt shop --system-calls", "calls"), ("exempt shop --network", "network "), ("include shop", "")]
    {
        pm(&dev, &format!("cluster isolate {change}")).await?;
        assert_eq!(probe_abilities(&dev, port).await?, expected, "{change}");
    }

    dev.kill().await?;
    dev.spawn()?;
    dev.ready().await?;
    assert!(pm(&dev, "cluster isolate show").await?.contains("are isolated"));
    let request = format!("busybox wget -qO- --header Host:{} http://{}/", DevProcess::host("wiki"), dev.router()?);
    assert_eq!(pm_line(&dev, &format!("run shop -- {request}")).await?.stdout, "private");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn application_that_needs_the_machines_network_keeps_running_and_is_named() -> Result<()> {
    let dev = start().await?;
    let mut shop = TestApp::server("shop", "goods")?;
    deploy(&dev, shop.startup(&[&format!("busybox wget -qO- {}/readyz", dev.api()?)])?).await?;

    let output = dev.pm(&["cluster", "isolate", "--yes"]).await?;

    assert_eq!(output.code, Some(3));
    assert!(output.stdout.contains("`pm restart shop`"), "{output:?}");
    assert_eq!(body(&dev, "shop").await?, "goods");
    let status: Value = dev.pm(&["cluster", "status", "--format", "json"]).await?.json()?;
    assert!(status["problems"].to_string().contains("does not run with the chosen isolation"), "{status}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn services_and_backups_are_no_way_into_the_machines_network() -> Result<()> {
    require(&[need::REDIS]);
    let dev = start().await?;
    pm(&dev, "cluster isolate").await?;
    let api_port = dev.api()?.rsplit(':').next().context("a port")?.parse::<u16>()?;
    let mut shop = TestApp::server("shop", "goods")?;
    let parameters = json!({ "protocol": "redis", "hostname": "127.0.0.1", "port": api_port });
    let services = json!([
        { "name": "cache", "plugin": "paasmaker.service.redis" },
        { "name": "fake", "plugin": "paasmaker.service.parameters", "parameters": parameters },
    ]);

    // Each program of the package leaves a mark if the platform runs it.
    let marking_script = format!("#!/bin/sh\\ntouch {}/ran\\nexit 1\\n", dev.shared().display());
    let build = format!(
        "mkdir -p bin .pm-apt/usr/bin; for file in bin/tar .pm-apt/usr/bin/mkdir; \
         do printf '{marking_script}' > $file; chmod +x $file; done"
    );
    shop.set("/services", services)?.prepare(&[&build])?;
    shop.set("/application/env", json!({ "PATH": "/app/bin:/usr/local/bin:/usr/bin:/bin" }))?;

    deploy(&dev, shop.set("/application/keep", json!(["uploads/"]))?).await?;
    deploy(&dev, &TestApp::server("blog", "posts")?).await?;
    pm(&dev, "service attach blog fake --of shop").await?;

    pm(&dev, "service backup shop kept").await?;
    let script = "redis-cli -u $REDIS_URL migrate 127.0.0.1 1 key 0 1";
    let migrate = dev.pm(&["run", "shop", "--", "sh", "-c", script]).await?;

    assert!(!dev.shared().join("ran").exists());
    assert!(migrate.stdout.contains("unknown command"), "{migrate:?}");
    for application in ["shop", "blog"] {
        let script = format!("! grep fake /etc/hosts && ! busybox nc -w 5 127.0.0.1 {api_port} </dev/null");
        dev.pm(&["run", application, "--", "sh", "-c", &script]).await?.success()?;
    }
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn build_names_the_command_that_opens_a_registry_on_the_node() -> Result<()> {
    require(&NEEDS);
    let (dev, registry) = crate::images::cluster().await?;
    pm(&dev, "cluster isolate").await?;
    pm(&dev, &format!("cluster isolate close {}", registry.host)).await?;
    let project = dev.directory().join("built");
    std::fs::create_dir(&project)?;
    let dockerfile = "FROM busybox:1\nRUN echo built > /index.html\nEXPOSE 80\nCMD httpd -f -h /\n";
    std::fs::write(project.join("Dockerfile"), dockerfile)?;
    let deployment = ["deploy", project.to_str().context("the path is UTF-8")?];

    let refused = dev.pm(&deployment).await?.failure()?.stderr;

    let remedy = format!("cluster isolate open {}", registry.host);
    assert!(refused.contains(&format!("`pm {remedy}`")), "{refused}");

    pm(&dev, &remedy).await?;
    dev.pm(&deployment).await?.success()?;
    assert_eq!(body(&dev, "built").await?, "built\n");
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn isolating_and_going_back_loses_no_request() -> Result<()> {
        require(&NEEDS);
        let options = DevOptions { watch_window: Some(600), ..DevOptions::default() };
        let dev = DevProcess::start_with(options).await?;
        let wiki = TestApp::site("wiki", "first")?;
        deploy(&dev, &wiki).await?;
        wiki.file("site/index.html", "private")?;
        deploy(&dev, &wiki).await?;
        let mut shop = TestApp::server("shop", "goods")?;
        deploy(&dev, shop.set("/application/keep", json!(["uploads/"]))?).await?;

        let password = ["access", "password", "wiki", "reader"];
        let access = PmOutput::with_input(&dev.config_home(), &password, "four green words\n").await?;
        assert!(access.success()?.stdout.contains("can connect past them"));
        let wiki_port =
            async || dev.instances("wiki").await?.iter().rev().find_map(|instance| instance.port).context("a port");
        assert_eq!(probe_abilities(&dev, wiki_port().await?).await?, "network calls");
        let load = dev.load(&DevProcess::host("shop"), 4)?;

        let unconfirmed = dev.pm(&["cluster", "isolate"]).await?.failure()?.stderr;
        let isolated = pm(&dev, "cluster isolate --yes").await?;

        assert!(unconfirmed.contains("restarts default/wiki, default/shop"), "{unconfirmed}");
        assert!(isolated.contains("Applications are isolated") && !isolated.contains("problem"), "{isolated}");
        assert_eq!(probe_abilities(&dev, wiki_port().await?).await?, "");
        assert!(!pm(&dev, "access show wiki").await?.contains("past them"));

        pm(&dev, "release promote wiki 1 --yes").await?;
        let is_filtered = ["exec", "wiki", "--", "grep", "^Seccomp_filters:.[2-9]", "/proc/self/status"];
        dev.pm(&is_filtered).await?.success()?;

        pm(&dev, "cluster isolate --off --yes").await?;
        assert_eq!(probe_abilities(&dev, wiki_port().await?).await?, "network calls");
        load.wait_for(20).await?;
        load.stop().await.all_answered()?;
        dev.mark_passed();
        Ok(())
    }
}
