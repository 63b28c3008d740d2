//! Previews that are cloned from a template: what they get of production, their verdicts, and their sleep.

use std::net::TcpListener;
use std::path::Path;

use anyhow::{Context as _, Result};
use common::api::ApplicationView;
use common::api::repositories::{PreviewsView, RepositoryView};
use integration::{DevProcess, eventually};
use serde_json::Value;
use testing::{need, require};
use tokio::process::Command;

use super::AIR_GAP;
use super::gitea::{self, Gitea};
use crate::support::pm_line;

/// The text in each of production's secrets, rows and private uploads.
const MARKER: &str = "LIVEMARKER";

/// A shop whose build writes a secret into its package and its cache, as some frameworks do.
const MANIFEST: &str = r#"
manifest: {format: 1}
application:
  name: shop
  keep: [uploads]
  secrets: {SESSION_KEY: "hex:32"}
  prepare:
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - workspace=$(grep -oE 'shop-(pr|template)-[0-9]+' <<< "$PM_METADATA" || echo default)
            - mkdir -p "$XDG_CACHE_HOME/shop" && echo "$workspace $PAYMENT_KEY" >> "$XDG_CACHE_HOME/shop/builds"
            - cp "$XDG_CACHE_HOME/shop/builds" builds
  release: {commands: ['psql "$DATABASE_URL" -v ON_ERROR_STOP=1 -f migrate.sql']}
services: [{name: db, plugin: paasmaker.service.postgres}]
instances:
  - name: web
    quantity: 2
    runtime: {plugin: paasmaker.runtime.shell, version: 1, parameters: {launch_command: python3 shop.py}}
    crons: [{runspec: '* * * * *', uri: /cron}]
  - name: worker
    standalone: true
    runtime: {plugin: paasmaker.runtime.shell, version: 1, parameters: {launch_command: sleep infinity}}
"#;

const SCHEMA: &str = "CREATE TABLE IF NOT EXISTS customers (email text UNIQUE, coupon text);";

async fn connected_shop() -> Result<(DevProcess, Gitea)> {
    require(&[need::POSTGRES]);
    let (dev, gitea) = gitea::start().await?;
    let files = [
        ("manifest.yml", MANIFEST),
        ("shop.py", include_str!("preview_shop.py")),
        ("migrate.sql", SCHEMA),
        ("query.sql", "SELECT email, coupon FROM customers ORDER BY 1 LIMIT 1"),
    ];
    for (name, text) in files {
        gitea.push_file(name, text).await?;
    }

    pm_line(&dev, &format!("env set shop PAYMENT_KEY <<< {MARKER}-key")).await?;
    gitea.connect(&dev, "shop", "--pull-requests --public-previews").await?;
    Ok((dev, gitea))
}

async fn wait_for_previews(
    dev: &DevProcess,
    what: &str,
    holds: impl Fn(&PreviewsView) -> bool,
) -> Result<PreviewsView> {
    let view = || async {
        pm_line(dev, "repository show shop --format json").await.ok()?.json::<RepositoryView>().ok()?.previews
    };
    match eventually(what, || async { view().await.filter(&holds) }).await {
        Ok(previews) => Ok(previews),
        Err(error) => Err(error.context(format!("{:#?}", view().await))),
    }
}

async fn page(dev: &DevProcess, number: u64, path: &str) -> Result<String> {
    Ok(String::from_utf8(dev.get(&format!("web.shop.shop-pr-{number}.localhost"), path).await?.body.to_vec())?)
}

async fn run_in(dev: &DevProcess, workspace: &str, script: &str) -> Result<String> {
    Ok(dev.pm(&["--workspace", workspace, "run", "shop", "--", "sh", "-c", script]).await?.success()?.stdout)
}

async fn view_of(dev: &DevProcess, workspace: &str) -> Result<ApplicationView> {
    pm_line(dev, &format!("--workspace {workspace} status shop --format json")).await?.json()
}

/// The files with the marker among the data, the caches and the instances of a workspace, with those of its servers.
async fn files_with_marker(dev: &DevProcess, workspace: &str) -> Result<String> {
    let applications = dev.client()?.applications(Some(&workspace.parse()?), None).await?;
    assert_eq!(applications.len(), 2, "the shop and its server");

    let heart = dev.data().join("heart");
    let mut directories = Vec::new();
    for application in &applications {
        directories.extend(["data", "cache"].map(|kind| heart.join(kind).join(application.id.to_string())));
        let instances =
            application.versions.iter().flat_map(|version| &version.instance_types).flat_map(|spec| &spec.instances);
        directories.extend(instances.map(|instance| heart.join("instances").join(instance.id.to_string())));
    }
    directories.retain(|directory| Path::exists(directory));
    assert!(directories.len() >= 5, "{directories:?}");

    let found = Command::new("grep").args(["-rlaD", "skip", MARKER]).args(directories).output().await?;
    Ok(String::from_utf8(found.stdout)?)
}

/// S1, F2
#[tokio::test]
async fn previews_get_data_that_was_scrubbed_once_and_nothing_else_of_production() -> Result<()> {
    require(&AIR_GAP);
    let (dev, gitea) = connected_shop().await?;
    let outside = TcpListener::bind("127.0.0.1:0")?;
    outside.set_nonblocking(true)?;
    pm_line(&dev, &format!("env set shop ERP_URL=http://{}/ LEVEL=debug", outside.local_addr()?)).await?;
    let fill = format!(
        "psql $DATABASE_URL -c \"INSERT INTO customers SELECT '{MARKER}' || n, 'spring' FROM generate_series(1, 500) n\" \
         -c ANALYZE && mkdir uploads/products && echo chair > uploads/products/1 && echo {MARKER} > uploads/passport"
    );
    run_in(&dev, "default", &fill).await?;

    let scrub = "python3 -c 'import os, urllib.request as r; r.urlopen(os.environ[\"ERP_URL\"], timeout=1)' || true; \
                 psql $DATABASE_URL -c \"UPDATE customers SET email = 'user' || ctid || now()\"";
    dev.pm(&["repository", "previews", "shop", "--scrub", scrub, "--files", "uploads/products"]).await?.success()?;
    let scrubbed = wait_for_previews(&dev, "the data is scrubbed", |previews| previews.data.is_some()).await?.data;

    let first = gitea.open("first", "notes", "one").await?;
    let comment = gitea.comment_with(first, "runs at").await?;
    assert!(comment.contains("`ERP_URL`, `PAYMENT_KEY`") && comment.contains("scrubbed copy"), "{comment}");

    // A scrubbing that fails leaves the last good result.
    pm_line(&dev, "repository previews shop --scrub false").await?;
    wait_for_previews(&dev, "the scrubbing has failed", |previews| previews.failure.is_some()).await?;
    let second = gitea.open("second", "notes", "two").await?;
    gitea.comment_with(second, "runs at").await?;

    let rows = [page(&dev, first, "/").await?, page(&dev, second, "/").await?];
    assert!(rows[0].starts_with("user") && rows[0] == rows[1], "{rows:?}");
    let previews = wait_for_previews(&dev, "both are listed", |previews| previews.pull_requests.len() == 2).await?;
    assert!(previews.pull_requests.iter().all(|preview| preview.data == scrubbed));

    let mut session_keys = vec![run_in(&dev, "default", "printf %s $SESSION_KEY").await?];
    for number in [first, second] {
        let workspace = format!("shop-pr-{number}");
        let text = page(&dev, number, "/variables").await?;
        let variables: Value = serde_json::from_str(&text)?;
        assert!(!text.contains(MARKER) && variables["ERP_URL"].is_null() && variables["LEVEL"] == "debug", "{text}");
        session_keys.push(variables["SESSION_KEY"].as_str().context("it has a key")?.to_owned());

        assert_eq!(run_in(&dev, &workspace, "find uploads/ -type f").await?, "uploads/products/1\n");
        assert_eq!(files_with_marker(&dev, &workspace).await?, "");
        // Its build began with the cache of a template, which has nothing of the other preview.
        let builds = run_in(&dev, &workspace, "cat builds").await?;
        assert!(builds.starts_with("shop-template-") && builds.matches("shop-pr-").count() == 1, "{builds}");
    }

    session_keys.sort();
    session_keys.dedup();
    assert_eq!(session_keys.len(), 3);
    assert_ne!(files_with_marker(&dev, "default").await?, "", "the search finds nothing at all");
    assert!(outside.accept().is_err(), "an outside service has seen a connection");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn pull_request_gets_the_verdict_on_its_migration_in_one_comment() -> Result<()> {
    require(&AIR_GAP);
    let (dev, gitea) = connected_shop().await?;
    let seed = "psql $DATABASE_URL -c \"INSERT INTO customers VALUES ('seeded@example.com', 'spring')\"";
    dev.pm(&["repository", "previews", "shop", "--seed", seed]).await?.success()?;
    wait_for_previews(&dev, "the data is seeded", |previews| previews.data.is_some()).await?;
    assert_eq!(dev.get(&DevProcess::host("shop"), "/").await?.status, 200);

    let add = format!("{SCHEMA} ALTER TABLE customers ADD COLUMN IF NOT EXISTS note text;");
    let number = gitea.open("notes", "migrate.sql", &add).await?;
    let comment = gitea.comment_with(number, "has passed").await?;
    assert!(comment.contains("A rollback is safe"), "{comment}");
    assert_eq!(page(&dev, number, "/").await?, "seeded@example.com|spring\n");

    let drop = format!("{SCHEMA} ALTER TABLE customers DROP COLUMN IF EXISTS coupon;");
    gitea.push_to("notes", "migrate.sql", &drop).await?;
    let comment = gitea.comment_with(number, "has **failed**").await?;
    for text in ["`customers.coupon` is gone", "`SELECT email, coupon FROM customers", "A rollback is **not safe**"] {
        assert!(comment.contains(text), "{comment}");
    }
    assert!(!comment.contains("seeded@example.com"), "{comment}");
    assert_eq!(dev.get(&DevProcess::host("shop"), "/").await?.status, 200);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn preview_sleeps_with_its_worker_despite_its_cron_and_a_visitor_wakes_both() -> Result<()> {
    let (dev, gitea) = connected_shop().await?;
    pm_line(&dev, "repository previews shop --sleep 5s").await?;
    let number = gitea.open("idea", "notes", "one").await?;
    gitea.comment_with(number, "runs at").await?;
    let workspace = format!("shop-pr-{number}");
    let are_asleep = async |expected: [bool; 2]| {
        let view = view_of(&dev, &workspace).await.ok()?;
        let types = &view.versions.iter().find(|version| version.is_current)?.instance_types;
        let asleep: Vec<bool> =
            types.iter().flat_map(|spec| &spec.instances).map(|instance| instance.is_asleep).collect();
        (asleep == expected).then_some(())
    };

    eventually("both types sleep", || are_asleep([true, true])).await?;
    eventually("the cron is skipped", || async {
        let runs =
            pm_line(&dev, &format!("--workspace {workspace} cron history shop --format json")).await.ok()?.stdout;
        runs.contains("the application was asleep").then_some(())
    })
    .await?;
    assert_eq!(are_asleep([true, true]).await, Some(()));

    let used = wait_for_previews(&dev, "it is listed", |_| true).await?.pull_requests[0].used;
    eventually("the worker wakes with the site", || async {
        page(&dev, number, "/").await.ok()?;
        are_asleep([false, false]).await
    })
    .await?;
    // Keep visiting: this preview sleeps after five seconds, so the cluster may not notice a single visit.
    eventually("the visits are recorded", || async {
        page(&dev, number, "/").await.ok()?;
        let previews = wait_for_previews(&dev, "it is listed", |_| true).await.ok()?;
        (previews.pull_requests[0].used > used).then_some(())
    })
    .await?;
    dev.mark_passed();
    Ok(())
}
