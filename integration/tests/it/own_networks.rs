//! Own networks on one machine: the names and ports that they reach, and the paths that need no relay.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result};
use integration::{DevProcess, TestApp, eventually, lasts};
use serde_json::{Value, json};
use testing::{need, require};

/// An instance type that runs `command`, and also has the manifest entries in `keys`.
pub(crate) fn instance_type(name: &str, command: &str, mut keys: Value) -> Value {
    keys["name"] = name.into();
    keys["runtime"] =
        json!({ "plugin": "paasmaker.runtime.shell", "version": 1, "parameters": { "launch_command": command } });
    keys
}

/// An application whose page shows its name. Its script `serve` listens on each port that it gets as an argument.
fn application(name: &str, types: &[Value]) -> Result<TestApp> {
    require(&[need::ROOT, need::BUSYBOX, need::NFTABLES]);
    let mut application = TestApp::command(name, "true")?;
    application.file("index.html", name)?;
    application.file("serve", "for port; do busybox httpd -f -p $port & done; wait")?;
    application.set("/instances", json!(types))?;
    Ok(application)
}

async fn deploy(dev: &DevProcess, application: &TestApp) -> Result<()> {
    dev.pm(&["deploy", application.argument()?]).await?.success().map(drop)
}

/// Runs a script with `pm run` or `pm exec`, as the type `web`.
async fn run_script(dev: &DevProcess, verb: &str, application: &str, script: &str) -> Result<String> {
    let script = format!("get() {{ timeout ${{2:-30}} busybox wget -qO- http://$1/ || printf none; }}; {script}");
    Ok(dev.pm(&[verb, application, "--type", "web", "--", "sh", "-c", &script]).await?.success()?.stdout)
}

#[tokio::test]
async fn types_and_commands_reach_all_ports_and_wake_a_sleeping_type() -> Result<()> {
    let mut shop = application(
        "shop",
        &[
            instance_type("web", "sh serve 8080 8081", json!({ "port": 8080 })),
            instance_type("api", "sh serve 8080 9001", json!({ "port": 8080, "sleep": "5s" })),
            instance_type("worker", "sh serve 7000 127.0.0.1:7001", json!({ "standalone": true, "own_network": true })),
        ],
    )?;
    let dev = DevProcess::start().await?;
    deploy(&dev, &shop).await?;
    let release = json!({ "commands": ["busybox wget -qO- http://worker:7000/ http://web:8081/"] });
    deploy(&dev, shop.set("/application/release", release)?).await?;

    for verb in ["exec", "run"] {
        let pages = run_script(&dev, verb, "shop", "get api:8080; get worker.shop.internal:7000; get web:8081").await?;
        assert_eq!(pages, "shopshopshop", "{verb}");
    }
    assert_eq!(run_script(&dev, "exec", "shop", "get worker:7001 1").await?, "none");

    eventually("`api` sleeps", || async {
        dev.pm(&["exec", "shop", "--type", "api", "--", "true"]).await.ok()?.failure().ok()
    })
    .await?;
    assert_eq!(run_script(&dev, "exec", "shop", "get api:9001").await?, "shop");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn another_application_gets_in_only_while_the_manifest_allows_it() -> Result<()> {
    let web = [instance_type("web", "sh serve 8080 8081", json!({ "port": 8080 }))];
    let mut billing = application("billing", &web)?;
    let dev = DevProcess::start().await?;
    for name in ["shop", "blog"] {
        deploy(&dev, &application(name, &web)?).await?;
    }
    let page = async |caller| {
        run_script(
            &dev,
            "exec",
            caller,
            "grep -q billing /etc/hosts && get web.billing.internal:8081 || printf unknown",
        )
        .await
    };

    deploy(&dev, billing.set("/instances/0/allow_from", json!(["shop"]))?).await?;
    eventually("the shop gets in", || async { page("shop").await.ok().filter(|text| text == "billing") }).await?;
    assert_eq!(page("blog").await?, "unknown");

    deploy(&dev, billing.set("/instances/0/allow_from", json!([]))?).await?;
    eventually("the shop is refused", || async { page("shop").await.ok().filter(|text| text == "none") }).await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn forwarder_of_an_idle_application_sleeps() -> Result<()> {
    let web = instance_type("web", "busybox httpd -f -p 8080", json!({ "port": 8080 }));
    let dev = DevProcess::start().await?;
    deploy(&dev, &application("shop", &[web])?).await?;
    let instance = dev.instances("shop").await?.pop().context("it has an instance")?;

    // A process that has exited has no files, which reads as empty text.
    let read = |pid: &str, name: &str| fs::read_to_string(format!("/proc/{pid}/{name}")).unwrap_or_default();
    let status = read(&instance.pid.context("it runs")?.to_string(), "status");
    let shim = status.lines().find_map(|line| line.strip_prefix("PPid:")).context("it has a shim")?.trim();
    let children = read(shim, &format!("task/{shim}/children"));
    let forwarder = children
        .split_whitespace()
        .find(|child| read(child, "comm").trim() == "pm-forwarder")
        .context("it has a forwarder")?;

    eventually("it gets no processor time for four seconds", || async {
        let before = read(forwarder, "schedstat");
        lasts(Duration::from_secs(4)).await;
        (!before.is_empty() && read(forwarder, "schedstat") == before).then_some(())
    })
    .await?;

    assert_eq!(dev.get(&DevProcess::host("shop"), "/").await?.text(), "shop");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn requests_and_queries_pass_no_relay_and_the_rest_of_the_machine_stays_closed() -> Result<()> {
    require(&[need::POSTGRES]);
    let mut shop = application("shop", &[instance_type("web", "sh serve 8080", json!({ "port": 8080 }))])?;
    let dev = DevProcess::start().await?;
    deploy(&dev, shop.set("/services", json!([{ "name": "db", "plugin": "paasmaker.service.postgres" }]))?).await?;

    // A relay would connect from the loopback interface.
    let client = run_script(&dev, "exec", "shop", "psql \"$DATABASE_URL\" -Atc 'SELECT inet_client_addr()'").await?;
    assert!(client.starts_with("198.19."), "{client}");

    let port = dev.instances("shop").await?.pop().and_then(|instance| instance.port).context("it has a port")?;
    let connections = || anyhow::Ok(fs::read_to_string("/proc/net/tcp")?.matches(&format!(":{port:04X} ")).count());
    let before = connections()?;
    for _ in 0..5 {
        assert_eq!(dev.get(&DevProcess::host("shop"), "/").await?.text(), "shop");
    }
    assert!(connections()? <= before, "the router used the allocated port");

    let attempts = format!(
        "get 198.19.252.0:{port} 1; get db:{port} 1; curl -sm 1 --interface eth0 127.0.0.1:{port} || printf none"
    );
    assert_eq!(run_script(&dev, "exec", "shop", &attempts).await?, "nonenonenone");
    dev.mark_passed();
    Ok(())
}
