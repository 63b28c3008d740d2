//! Points to return to: which operations make them, and what restoring one brings back.

use anyhow::{Context as _, Result};
use integration::{DevProcess, PmOutput, TestApp};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use testing::{need, require};

use super::{PASSWORD, TOKEN, approve, attempt, protect, run, shop_with_data, undo_command, with_approval};
use crate::support::{body, deploy, http_client, pm_line};

/// A shop that does not start if its files are from a newer release.
pub(super) async fn shop_with_files() -> Result<(DevProcess, TestApp)> {
    require(&[need::BUSYBOX]);
    let dev = DevProcess::start().await?;
    let mut shop = TestApp::command("shop", "sh start")?;
    shop.file("index.html", "old")?;
    shop.file("start", "test ! -e uploads/migrated && exec busybox httpd -f -p $PORT")?;
    deploy(&dev, shop.set("/application/keep", json!(["uploads"]))?).await?;
    run(&dev, "echo photo >uploads/a").await?;
    Ok((dev, shop))
}

/// Runs the only command that an operation has printed for undoing it.
async fn undo(dev: &DevProcess, output: &PmOutput) -> Result<()> {
    pm_line(dev, &format!("{} --yes", undo_command(output)?)).await.map(drop)
}

#[tokio::test]
async fn release_that_cannot_start_on_the_damaged_data_is_restored() -> Result<()> {
    let (dev, shop) = shop_with_files().await?;
    protect(&dev, "shop").await?;
    shop.file("index.html", "new")?;
    shop.file("start", "rm -f uploads/a; touch uploads/migrated; exec busybox httpd -f -p $PORT")?;
    deploy(&dev, &shop).await?;
    // After another release, the first one is no longer warm.
    pm_line(&dev, "env set shop MODE=evil").await?;

    let restored = pm_line(&dev, "protect shop --restore 1 --yes").await?;

    assert!(restored.stderr.contains("did not start"), "{restored:?}");
    assert_eq!(body(&dev, "shop").await?, "old");
    assert_eq!(run(&dev, "ls uploads").await?, "a\n");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn restore_prints_one_command_that_brings_back_the_latest_writes() -> Result<()> {
    let (dev, _shop) = shop_with_files().await?;
    protect(&dev, "shop").await?;
    run(&dev, "echo newer >uploads/a").await?;
    pm_line(&dev, "env set shop MODE=new").await?;

    let restored = pm_line(&dev, "protect shop --restore 1 --yes").await?;

    assert_eq!(run(&dev, "cat uploads/a; echo $MODE").await?, "photo\n\n");
    undo(&dev, &restored).await?;
    assert_eq!(run(&dev, "cat uploads/a; echo $MODE").await?, "newer\nnew\n");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn undoing_a_restore_keeps_the_rows_of_a_database_whose_archive_has_ended() -> Result<()> {
    let dev = shop_with_data().await?;
    protect(&dev, "shop").await?;
    run(&dev, "true").await?;
    // This makes sure that the point is archived before the schedule ends.
    pm_line(&dev, "protect shop --restore 1 --yes").await?;
    with_approval(&dev, "service backup shop db --every off").await?;
    run(&dev, "sql 'INSERT INTO orders VALUES (8)'").await?;

    let restored = pm_line(&dev, "protect shop --restore 1 --yes").await?;

    assert_eq!(run(&dev, "sql 'TABLE orders'").await?, "7\n");
    undo(&dev, &restored).await?;
    assert_eq!(run(&dev, "sql 'TABLE orders'").await?, "7\n8\n");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn point_whose_only_backup_was_deleted_is_refused() -> Result<()> {
    let (dev, _shop) = shop_with_files().await?;
    protect(&dev, "shop").await?;
    run(&dev, "rm uploads/a").await?;
    let shop = dev.application("shop").await?;
    let number = shop.services[0].backups[0].number;
    with_approval(&dev, &format!("service backup shop kept --delete {number} --yes")).await?;

    let refused = attempt(&dev, "protect shop --restore 1 --yes").await?.failure()?;

    assert!(refused.stderr.contains("no earlier release or data"), "{refused:?}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn restore_with_a_warning_needs_one_approval_and_serves_until_then() -> Result<()> {
    let (dev, mut shop) = shop_with_files().await?;
    protect(&dev, "shop").await?;
    shop.file("index.html", "new")?;
    shop.file("start", "touch uploads/migrated; exec busybox httpd -f -p $PORT")?;
    let exports = json!([{ "name": "exports", "plugin": "paasmaker.service.filesystem" }]);
    deploy(&dev, shop.set("/services", exports)?).await?;
    let restore = "protect shop --restore 1 --yes";

    attempt(&dev, restore).await?.failure()?;
    assert_eq!(body(&dev, "shop").await?, "new");
    approve(&dev.client()?, PASSWORD).await?;
    pm_line(&dev, restore).await?;

    assert_eq!(body(&dev, "shop").await?, "old");
    assert_eq!(run(&dev, "ls uploads").await?, "a\n");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn point_is_restored_after_one_of_its_services_was_deleted() -> Result<()> {
    let dev = shop_with_data().await?;
    protect(&dev, "shop").await?;
    run(&dev, "rm uploads/a").await?;
    let mut shop = TestApp::command("shop", "busybox httpd -f -p %(port)d")?;
    shop.set("/application/keep", json!(["uploads"]))?;
    with_approval(&dev, &format!("deploy {} --yes", shop.argument()?)).await?;

    let too_early = with_approval(&dev, "service delete shop db --yes").await;
    assert!(format!("{too_early:?}").contains("`pm release stop shop 1`"), "{too_early:?}");
    pm_line(&dev, "release stop shop 1").await?;
    with_approval(&dev, "service delete shop db --yes").await?;

    let restored = pm_line(&dev, "protect shop --restore 1 --yes").await?;

    assert!(restored.stderr.contains("`db` was deleted") && !restored.stdout.contains("`db`"), "{restored:?}");
    let listing = pm_line(&dev, "service show shop db").await?.stdout;
    let row = listing.lines().find(|line| line.contains("delet"));
    let number = row.and_then(|row| row.split_whitespace().next()).context(listing.clone())?;
    pm_line(&dev, &format!("service restore shop db --backup {number} --yes")).await.context(listing.clone())?;

    // The new database has the same name, but not the archive of the point.
    let again = pm_line(&dev, "protect shop --restore 1 --yes").await?;
    assert!(again.stderr.contains("`db` was deleted"), "{again:?}");
    assert_eq!(run(&dev, "cat uploads/a; sql 'TABLE orders'").await?, "photo\n7\n");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn each_command_that_can_write_names_its_point() -> Result<()> {
    let dev = shop_with_data().await?;
    protect(&dev, "shop").await?;
    pm_line(&dev, "service backup shop db").await?;

    for line in [
        "service shell shop db <<< DELETE FROM orders;",
        "service import shop db <<< CREATE TABLE imported (id int);",
        "service restore shop db --yes",
        "run shop --detach -- true",
        "restart shop",
    ] {
        let output = pm_line(&dev, line).await?;

        assert!(output.stderr.contains("`pm protect shop --restore "), "{line}: {output:?}");
    }

    let status = pm_line(&dev, "status shop --format json").await?.stdout;
    let status: Value = serde_json::from_str(&status)?;
    let points = status["protection"]["points"].as_array().context("it lists the points")?;
    assert!(points.len() >= 5 && status["name"] == "shop", "{status}");
    dev.mark_passed();
    Ok(())
}

/// C3, C4
#[tokio::test]
async fn console_waits_for_the_backup_of_a_point_and_restores_it() -> Result<()> {
    let (dev, _shop) = shop_with_files().await?;
    // This backup takes longer than one request to the API waits.
    run(&dev, "head -c 40000000 /dev/urandom >uploads/video").await?;
    protect(&dev, "shop").await?;
    let pages = format!("http://{}/apps/{}", dev.router()?, dev.application("shop").await?.id);
    let client = http_client().redirect(reqwest::redirect::Policy::none()).build()?;
    let send = |method, page: &str, form: &'static str| {
        client
            .request(method, format!("{pages}/{page}").trim_end_matches('/'))
            .header("host", "paasmaker.localhost")
            .header("sec-fetch-site", "same-origin")
            .header("content-type", "application/x-www-form-urlencoded")
            .header("cookie", format!("pm_session={TOKEN}"))
            .body(form)
            .send()
    };

    let restarted = send(Method::POST, "restart", "").await?;

    assert_eq!(restarted.status(), StatusCode::SEE_OTHER);
    let page = send(Method::GET, "protection", "").await?.text().await?;
    assert!(page.contains("Point 1") && page.contains("asked to restart"), "{page}");

    run(&dev, "rm uploads/video; echo newer >uploads/a").await?;
    attempt(&dev, "app delete shop --yes").await?.failure()?;
    let overview = send(Method::GET, "", "").await?.text().await?;
    assert!(overview.contains("wants to delete the application"), "{overview}");

    let restored = send(Method::POST, "protection/restore", "point=1&no_data=false").await?;
    let job = restored.headers()["location"].to_str()?.rsplit('/').next().context("it leads to the job")?;
    pm_line(&dev, &format!("job follow {job}")).await?;
    assert_eq!(run(&dev, "cat uploads/a").await?, "photo\n");
    dev.mark_passed();
    Ok(())
}

/// Deploys an application that serves nothing, with one more entry in its manifest.
async fn deploy_with(dev: &DevProcess, name: &str, pointer: &str, value: Value) -> Result<()> {
    let mut application = TestApp::command(name, "busybox httpd -f -p %(port)d")?;
    deploy(dev, application.set(pointer, value)?).await.map(drop)
}

#[tokio::test]
async fn undo_brings_back_the_database_that_an_attached_name_stood_for() -> Result<()> {
    require(&[need::POSTGRES]);
    let (dev, _shop) = shop_with_files().await?;
    for name in ["live", "staging"] {
        let services = json!([{ "name": "db", "plugin": "paasmaker.service.postgres" }]);
        deploy_with(&dev, name, "/services", services).await?;
    }
    pm_line(&dev, "service attach shop db --of live --yes").await?;
    run(&dev, "sql 'CREATE TABLE orders AS SELECT 7'").await?;
    protect(&dev, "shop").await?;
    pm_line(&dev, "env set shop MODE=new").await?;

    for line in [
        "service detach shop db --yes",
        "service attach shop db --of staging --yes",
        "protect shop --restore 1 --no-data --yes",
    ] {
        if pm_line(&dev, line).await.is_err() {
            with_approval(&dev, line).await?;
        }
    }

    assert_eq!(run(&dev, "sql 'TABLE orders'").await?, "7\n");
    dev.mark_passed();
    Ok(())
}

/// B7
#[tokio::test]
async fn lender_is_rewound_for_the_migrations_of_a_borrower_but_not_for_its_settings() -> Result<()> {
    let dev = shop_with_data().await?;
    let release = json!({ "instance": "web", "commands": ["true"] });
    deploy_with(&dev, "worker", "/application/release", release).await?;
    protect(&dev, "shop").await?;

    let attached = pm_line(&dev, "service attach worker db --of shop --yes").await?;
    let set = pm_line(&dev, "env set worker COLOR=red").await?;

    assert_eq!(undo_command(&attached)?, "protect shop --restore 1");
    assert!(!set.stderr.contains("to undo"), "{set:?}");
    dev.mark_passed();
    Ok(())
}

/// B6
#[tokio::test]
async fn what_no_point_can_hold_needs_one_approval() -> Result<()> {
    require(&[need::REDIS]);
    let (dev, _shop) = shop_with_files().await?;
    pm_line(&dev, "workspace set default --env REGION=north").await?;
    let receiver = testing::reserved_address();
    pm_line(&dev, &format!("notify add webhook <<< http://{receiver}/")).await?;
    pm_line(&dev, "service create shop cache --plugin redis").await?;
    pm_line(&dev, "service set shop cache maxmemory=64MB maxmemory-policy=allkeys-lru").await?;
    protect(&dev, "shop").await?;
    assert_eq!(run(&dev, "ls uploads").await?, "a\n");
    pm_line(&dev, "service create shop sessions --plugin redis").await?;
    pm_line(&dev, "service set shop sessions maxmemory=64MB maxmemory-policy=allkeys-lru").await?;

    for line in ["workspace set default --env REGION=south", "notify remove 1", "run shop -- true"] {
        with_approval(&dev, line).await?;
    }

    assert_eq!(run(&dev, "ls uploads").await?, "a\n");
    dev.mark_passed();
    Ok(())
}
