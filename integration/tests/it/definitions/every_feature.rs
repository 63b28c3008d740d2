//! One application with every feature goes through each operation, by the CLI and by the API alone.

use anyhow::{Context as _, Result};
use integration::{DevProcess, TestApp, default_timeout, eventually};
use serde_json::{Value, json};

use super::driver::{Driver, Interface};
use crate::databases::{POSTGRES, servers};
use crate::notifications::Receivers;
use crate::repositories::{Forge, preview_with_data};
use crate::support::{http_client, is_alive, pm_line};

pub(super) const DOMAIN: &str = "shop.test";
pub(super) const PREVIEW: &str = "web.shop.shop-pr-7.localhost";
const REFERENCE: &str = "${{services.db.url}}";
/// All secrets of this test contain `hidden`.
const PASSWORD: &str = "hidden-password";

#[tokio::test]
async fn application_with_every_feature_is_operated_by_the_cli() -> Result<()> {
    Box::pin(operate(Interface::Cli)).await
}

#[tokio::test]
async fn application_with_every_feature_is_operated_by_the_api() -> Result<()> {
    Box::pin(operate(Interface::Api)).await
}

async fn operate(interface: Interface) -> Result<()> {
    let server = servers::postgres().await?;
    let receivers = Receivers::start("127.0.0.1").await?;
    let dev = DevProcess::start().await?;
    server.offer(&dev, POSTGRES, "admin").await?;
    let http = http_client().timeout(default_timeout()).build()?;
    let shop = Driver { dev: &dev, interface, workspace: "default", http: &http };
    let live = Driver { workspace: "live", ..shop };
    let source = create(&shop).await?;
    add_rules_and_receivers(&shop, &receivers).await?;

    override_and_restart_one_type(&shop).await?;
    roll_back(&shop, &source).await?;
    if interface == Interface::Cli {
        preview(&shop, &source).await?;
    }
    stop_and_start(&shop).await?;
    export_and_apply(&shop).await?;
    publish(&shop, &live).await?;
    delete_and_undelete(&live).await?;

    dev.mark_passed();
    Ok(())
}

async fn create(shop: &Driver<'_>) -> Result<TestApp> {
    let runtime = |command: &str| {
        json!({
            "plugin": "paasmaker.runtime.shell",
            "version": 1,
            "parameters": {"launch_command": command}
        })
    };
    let types = json!([
        {"name": "web", "runtime": runtime("python3 -u shop.py"), "sleep": "1h"},
        {"name": "worker", "runtime": runtime("sleep 1000"), "standalone": true},
    ]);
    let mut source = TestApp::command("shop", "true")?;
    source
        .set("/instances", types)?
        .set("/services", json!([{"name": "db", "plugin": POSTGRES}]))?
        .set("/application/keep", json!(["uploads"]))?;
    source.file("shop.py", include_str!("shop.py"))?;
    source.file("code.txt", "one")?;

    shop.set_token("hidden-first").await?;
    let reference = json!({"name": "ORDERS", "value": REFERENCE});
    shop.set_variable(&format!("ORDERS={REFERENCE}"), reference).await?;
    shop.deploy(&source).await?;
    Ok(source)
}

pub(super) async fn add_rules_and_receivers(shop: &Driver<'_>, receivers: &Receivers) -> Result<()> {
    let id = shop.view().await?.id;
    let url = format!("{}/hidden", receivers.http);
    let add_domain = format!("PUT /v1/SHOP/domains/{DOMAIN}");
    for (line, request, body) in [
        (format!("domain add shop {DOMAIN}"), add_domain.as_str(), json!({})),
        (
            format!("access password shop customer <<< {PASSWORD}"),
            "POST /v1/SHOP/rules",
            json!({"rule": "password", "user": "customer", "password": PASSWORD}),
        ),
        (
            "error-page set shop - <<< <h1>Sorry</h1>".to_owned(),
            "POST /v1/SHOP/rules",
            json!({"rule": "error_page", "statuses": [503], "page": "<h1>Sorry</h1>"}),
        ),
        (format!("log-drain add shop <<< {url}"), "POST /v1/SHOP/log-drains", json!({"url": url})),
        (
            format!("notify add webhook --app shop <<< {url}"),
            "POST /v1/channels",
            json!({"kind": "webhook", "address": url, "scope": {"application": id}}),
        ),
    ] {
        shop.run(&line, request, body).await?;
    }

    shop.add_cron("sweep").await.map(drop)
}

/// The response to a visitor with the password, once the application answers.
pub(super) async fn visit(shop: &Driver<'_>, host: &str, path: &str) -> Result<Value> {
    let url = format!("http://{}{path}", shop.dev.router()?);
    eventually(&format!("{host}{path} answers"), || async {
        let response =
            shop.http.get(&url).header("host", host).basic_auth("customer", Some(PASSWORD)).send().await.ok()?;
        response.error_for_status().ok()?.json::<Value>().await.ok()
    })
    .await
}

/// The process of an instance type, once it runs.
pub(super) async fn pid(shop: &Driver<'_>, name: &str) -> Result<u32> {
    eventually(&format!("`{name}` runs"), || async {
        let view = shop.view().await.ok()?;
        let current = view.versions.iter().find(|version| version.is_current)?;
        let type_view = current.instance_types.iter().find(|instance_type| instance_type.name.as_str() == name)?;
        type_view.instances.first()?.pid.filter(|pid| is_alive(*pid))
    })
    .await
}

async fn override_and_restart_one_type(shop: &Driver<'_>) -> Result<()> {
    let before = shop.export().await?;
    let health = json!({"values": {"health": "/up"}});
    let output = shop.run("set shop health=/up --dry-run", "POST /v1-dry-run/SHOP/overrides", health.clone()).await?;
    assert!(output.contains("override `web/health`: /up"), "{output}");
    assert_eq!(shop.export().await?, before);
    assert_eq!(shop.view().await?.versions.len(), 1);

    shop.run("set shop health=/up", "POST /v1/SHOP/overrides", health).await?;
    assert_eq!(visit(shop, DOMAIN, "/state").await?["is_probed"], true);

    let web = pid(shop, "web").await?;
    let worker = pid(shop, "worker").await?;
    let queue = json!({"name": "QUEUE", "value": "mail", "instance_type": "worker"});
    let output = shop.set_variable("QUEUE=mail --type worker", queue).await?;
    assert!(output.contains("`web` keeps running"), "{output}");
    assert_eq!(pid(shop, "web").await?, web);
    assert_ne!(pid(shop, "worker").await?, worker);
    Ok(())
}

async fn roll_back(shop: &Driver<'_>, source: &TestApp) -> Result<()> {
    source.file("code.txt", "two")?;
    shop.deploy(source).await?;
    shop.set_token("hidden-second").await?;

    let output = shop.run("rollback shop --yes", "POST /v1/SHOP/rollback", Value::Null).await?;
    assert!(output.contains("the secret `TOKEN` gets back"), "{output}");
    assert!(!output.contains("hidden"), "{output}");
    let state = visit(shop, DOMAIN, "/state").await?;
    assert_eq!([&state["code"], &state["token"]], ["two", "hidden-first"]);

    shop.set_token("hidden-third").await?;
    shop.run("rollback shop --code-only", "POST /v1/SHOP/code-rollback", json!({})).await?;
    let state = visit(shop, DOMAIN, "/state").await?;
    assert_eq!([&state["code"], &state["token"]], ["one", "hidden-third"]);
    Ok(())
}

async fn preview(shop: &Driver<'_>, source: &TestApp) -> Result<()> {
    visit(shop, DOMAIN, "/write").await?;
    let forge = Forge::start(shop.dev).await?;
    source.file("code.txt", "one")?;
    for name in ["manifest.yml", "shop.py", "code.txt"] {
        std::fs::copy(source.path().join(name), forge.work_tree().join(name))?;
    }
    forge.push("main", "the shop").await?;
    pm_line(shop.dev, "repository previews shop TOKEN=test").await?;

    preview_with_data(shop.dev, &forge, "printf scrubbed > uploads/photo", "uploads").await?;

    let state = visit(shop, PREVIEW, "/state").await?;
    assert_eq!([&state["order"], &state["kept"], &state["token"]], ["42", "scrubbed", "test"]);
    pm_line(shop.dev, "repository previews shop --unset TOKEN").await?;
    end_previews(shop).await
}

/// Disconnects the repository, which a published copy would not have.
pub(super) async fn end_previews(shop: &Driver<'_>) -> Result<()> {
    pm_line(shop.dev, "repository previews shop --no-data").await?;
    pm_line(shop.dev, "repository disconnect shop").await.map(drop)
}

async fn stop_and_start(shop: &Driver<'_>) -> Result<()> {
    visit(shop, DOMAIN, "/write").await?;
    let web = pid(shop, "web").await?;
    let worker = pid(shop, "worker").await?;

    shop.run("stop shop", "POST /v1/SHOP/stop", Value::Null).await?;
    assert!(!is_alive(web) && !is_alive(worker));

    shop.run("start shop", "POST /v1/SHOP/start", Value::Null).await?;
    assert_eq!(visit(shop, DOMAIN, "/state").await?["unkept"], "note");
    Ok(())
}

async fn export_and_apply(shop: &Driver<'_>) -> Result<()> {
    let export = shop.export().await?;
    let release = shop.view().await?.current;
    let names = "TOKEN worker/QUEUE /up customer Sorry sweep log_drains channels";
    for name in names.split(' ').chain([DOMAIN, REFERENCE]) {
        assert!(export.contains(name), "{name}: {export}");
    }
    assert!(!export.contains("hidden"), "{export}");

    shop.add_cron("extra").await?;
    let extended = shop.export().await?;

    shop.apply(&export, "").await?;
    assert_eq!(shop.export().await?, extended);

    let output = shop.apply(&export, "--prune").await?;
    assert!(output.contains("cron `web/extra`: removed"), "{output}");
    assert_eq!(shop.export().await?, export);
    assert_eq!(shop.view().await?.current, release);
    Ok(())
}

async fn publish(shop: &Driver<'_>, live: &Driver<'_>) -> Result<()> {
    let export = shop.export().await?;
    let worker = pid(shop, "worker").await?;
    let workspace = json!({"name": "live", "stub": "live"});
    shop.run("workspace create live", "POST /v1/workspaces", workspace).await?;

    let line = "app publish shop --to live --with-data --yes --detach --format json";
    shop.run(line, "POST /v1/SHOP/publications", json!({"workspace": "live", "with_data": true})).await?;

    check_copy(live, &export).await?;
    let original = visit(shop, &DevProcess::host("shop"), "/state").await?;
    assert_eq!([&original["order"], &original["unkept"]], ["42", "note"]);
    assert!(!is_alive(worker));
    let stopped = shop.view().await?.stopped.context("the original is partly stopped")?;
    assert_eq!(stopped.describe(), "workers and crons stopped");
    Ok(())
}

async fn delete_and_undelete(live: &Driver<'_>) -> Result<()> {
    let export = live.export().await?;

    live.run("app delete shop --yes", "DELETE /v1/SHOP", Value::Null).await?;
    assert_eq!(live.dev.get(DOMAIN, "/").await?.status, 404);
    live.run("app undelete shop", "POST /v1/workspaces/live/undelete", json!({"application": "shop"})).await?;

    check_copy(live, &export).await
}

/// Checks the definition, data, secret, password and worker. The unkept file would show that the original answers.
async fn check_copy(live: &Driver<'_>, export: &str) -> Result<()> {
    assert_eq!(live.export().await?, export);
    pid(live, "worker").await?;
    let expected = json!({
        "code": "one",
        "token": "hidden-third",
        "order": "42",
        "kept": "photo",
        "unkept": null,
        "is_probed": true
    });
    assert_eq!(visit(live, DOMAIN, "/state").await?, expected);
    assert_eq!(live.dev.get(DOMAIN, "/").await?.status, 401);
    Ok(())
}
