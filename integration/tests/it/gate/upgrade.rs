//! The data that released versions stored loads completely, and keeps working.

use anyhow::{Context as _, Result, ensure};
use common::id::WorkspaceStub;
use common::protocol::ProtocolVersion;
use integration::{DevOptions, DevProcess, Released, eventually};
use serde_json::Value;
use testing::{need, require};

use crate::catalog::site::Site;
use crate::released_backups::run_steps;
use crate::support::{body, http_client};

/// 2027-01-02, in seconds of Unix time.
const DAY_AFTER_FIFTH_RELEASE: i64 = 1_798_848_000;
/// 2027-01-03.
const DAY_AFTER_SIXTH_RELEASE: i64 = 1_798_934_400;
/// 2027-01-05.
const DAY_AFTER_SEVENTH_RELEASE: i64 = 1_799_107_200;

/// The current releases of the applications that came after the first version, in the data of the fifth.
const APPLICATIONS_OF_FIFTH: [(&str, u64); 5] =
    [("notes", 1), ("db.notes", 1), ("wiki", 3), ("paused", 1), ("ledger", 3)];

#[tokio::test]
async fn dev_data_from_the_first_pm_version_loads_and_keeps_working() -> Result<()> {
    let dev = DevProcess::start_on_data_of(Released::FIRST).await?;
    has_applications(&dev, 2, &[]).await?;
    rolls_back(&dev, 1).await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn dev_data_from_the_second_pm_version_loads_and_keeps_working() -> Result<()> {
    require(&[need::POSTGRES]);
    let dev = DevProcess::start_on_data_of(Released::SECOND).await?;
    has_applications(&dev, 4, &[("notes", 1), ("db.notes", 1)]).await?;
    has_settings_services_and_users(&dev).await?;
    rolls_back(&dev, 3).await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn dev_data_from_the_third_pm_version_loads_and_keeps_working() -> Result<()> {
    require(&[need::POSTGRES]);
    let dev = DevProcess::start_on_data_of(Released::THIRD).await?;
    has_applications(&dev, 4, &[("notes", 1), ("db.notes", 1), ("wiki", 2)]).await?;
    has_settings_services_and_users(&dev).await?;
    has_rules_and_kept_files(&dev).await?;
    rolls_back(&dev, 3).await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn dev_data_from_the_fourth_pm_version_loads_and_keeps_working() -> Result<()> {
    require(&[need::POSTGRES]);
    let dev = DevProcess::start_on_data_of(Released::FOURTH).await?;
    let others = [("notes", 1), ("db.notes", 1), ("wiki", 3), ("paused", 1)];
    has_applications(&dev, 5, &others).await?;
    has_settings_services_and_users(&dev).await?;
    has_rules_and_kept_files(&dev).await?;
    has_definitions_and_backup_sets(&dev).await?;
    rolls_back(&dev, 4).await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn dev_data_from_the_fifth_pm_version_loads_and_keeps_working() -> Result<()> {
    let dev = start_before(DAY_AFTER_FIFTH_RELEASE, Released::FIFTH).await?;
    has_applications(&dev, 5, &APPLICATIONS_OF_FIFTH).await?;
    has_settings_services_and_users(&dev).await?;
    has_rules_and_kept_files(&dev).await?;
    has_definitions_and_backup_sets(&dev).await?;
    has_protection(&dev).await?;
    rolls_back(&dev, 4).await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn dev_data_from_the_sixth_pm_version_loads_and_keeps_working() -> Result<()> {
    let dev = start_before(DAY_AFTER_SIXTH_RELEASE, Released::SIXTH).await?;
    let others = [&APPLICATIONS_OF_FIFTH[..], &[("broken", 0)]].concat();
    has_applications(&dev, 5, &others).await?;
    has_data_of_the_sixth_release(&dev).await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn dev_data_from_the_seventh_pm_version_loads_and_keeps_working() -> Result<()> {
    let dev = start_before(DAY_AFTER_SEVENTH_RELEASE, Released::SEVENTH).await?;
    // The setting of its database has given `notes` a second release.
    let others =
        [("notes", 2), ("db.notes", 1), ("wiki", 3), ("paused", 1), ("ledger", 3), ("broken", 0), ("atlas", 2)];
    has_applications(&dev, 5, &others).await?;
    has_server_settings_reader_and_parts(&dev).await?;
    has_data_of_the_sixth_release(&dev).await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn dev_data_that_went_through_all_upgrades_has_what_each_version_wrote() -> Result<()> {
    require(&[need::ROOT, need::POSTGRES]);
    let dev = DevProcess::start_with_archive(Released::SEVENTH, "upgraded", DevOptions::default()).await?;
    has_applications(&dev, 2, &[("diary", 13), ("db.diary", 1), ("image", 1)]).await?;
    wait_for_page_text(&dev, "diary", "page-7").await?;
    // It was built with buildah, and this node has no builder.
    assert_prints(&dev, "restart image", &[]).await?;
    wait_for_page_text(&dev, "image", "built-5").await?;
    run_steps(&Site::Dev(&dev), "diary_has_all_entries").await?;
    rolls_back(&dev, 1).await?;
    dev.mark_passed();
    Ok(())
}

/// Starts a cluster on released data, no later than at a time in Unix seconds: points and copies last only for a week.
async fn start_before(time: i64, released: Released) -> Result<DevProcess> {
    require(&[need::POSTGRES]);
    // If its clock were ahead of the kernel's, the heart would mistake new control groups for abandoned groups.
    let now = i64::try_from(std::time::UNIX_EPOCH.elapsed()?.as_secs())?;
    let options = DevOptions { seconds_ahead: (time - now).min(0), ..DevOptions::default() };
    DevProcess::start_with_data_of(released, options).await
}

/// Checks the data that the seventh release has added.
async fn has_server_settings_reader_and_parts(dev: &DevProcess) -> Result<()> {
    wait_for_page_text(dev, "notes", "released").await?;
    let setting = run_sql(dev, &["notes", "db"], "SHOW statement_timeout;\n").await?;
    ensure!(setting.contains("45s"), "{setting}");
    let rows = run_sql(dev, &["notes", "db", "--read-only"], "TABLE notes;\n").await?;
    ensure!(rows.contains("released"), "{rows}");

    wait_for_page_text(dev, "atlas", "second").await?;
    assert_prints(dev, "rollback atlas", &[]).await?;
    wait_for_page_text(dev, "atlas", "first").await?;
    assert_eq!(dev.get(&DevProcess::host("atlas"), "/maps/1.txt").await?.text().len(), 400_000);
    Ok(())
}

/// Checks everything in the data of the sixth release, except for its list of applications.
async fn has_data_of_the_sixth_release(dev: &DevProcess) -> Result<()> {
    has_command_cron_copy_and_failed_release(dev).await?;
    has_settings_services_and_users(dev).await?;
    has_converted_copy(dev).await?;
    has_rules_and_kept_files(dev).await?;
    has_definitions_and_backup_sets(dev).await?;
    has_protection(dev).await?;
    rolls_back(dev, 4).await
}

/// Runs statements in `pm service shell` with these arguments, and returns their output.
async fn run_sql(dev: &DevProcess, arguments: &[&str], statements: &str) -> Result<String> {
    let shell = [&["service", "shell"], arguments].concat();
    Ok(integration::PmOutput::with_input(&dev.config_home(), &shell, statements).await?.success()?.stdout)
}

/// Checks the data that the sixth release has added.
async fn has_command_cron_copy_and_failed_release(dev: &DevProcess) -> Result<()> {
    let runs = pm_json(dev, &["cron", "history", "wiki", "stamp"]).await?;
    let run = runs.as_array().into_iter().flatten().rfind(|run| run["state"] == "succeeded");
    let run = run.with_context(|| format!("no run has succeeded: {runs}"))?["id"].to_string();
    let output = dev.pm(&["cron", "log", &run]).await?.success()?;
    ensure!(!output.stdout.is_empty(), "{output:?}");

    wait_for_page_text(dev, "notes", "released").await?;
    let copy = run_sql(dev, &["notes", "check"], "TABLE notes;\n").await?;
    ensure!(copy.contains("released"), "{copy}");

    assert_prints(dev, "why broken", &["MAIL_FROM"]).await?;
    assert_prints(dev, "run broken -- echo entered", &["entered"]).await
}

/// Checks that a restore has moved the copy `check` out of the live server, and that the copy can still become live.
async fn has_converted_copy(dev: &DevProcess) -> Result<()> {
    let databases = run_sql(dev, &["notes", "db"], "SELECT datname FROM pg_database;\n").await?;
    ensure!(databases.contains("notes_db_") && !databases.contains("_new_"), "{databases}");

    run_sql(dev, &["notes", "check"], "CREATE TABLE repairs AS SELECT 'repaired';\n").await?;
    assert_prints(dev, "service restore notes --swap check --yes", &[]).await?;

    let rows = run_sql(dev, &["notes", "db"], "SELECT * FROM notes, repairs;\n").await?;
    ensure!(rows.contains("released") && rows.contains("repaired"), "{rows}");
    Ok(())
}

/// Checks the data that the fifth release has added.
async fn has_protection(dev: &DevProcess) -> Result<()> {
    // The page of `ledger` shows the number of its rows.
    wait_for_page_text(dev, "ledger", "2").await?;
    assert_prints(dev, "protect ledger", &["omar", "release 2", ", backup 1"]).await?;
    assert_prints(dev, "protect ledger --restore 1 --yes", &[]).await?;
    wait_for_page_text(dev, "ledger", "1").await
}

/// Checks the data that the fourth release has added.
async fn has_definitions_and_backup_sets(dev: &DevProcess) -> Result<()> {
    assert_prints(dev, "app export guestbook", &["memory: 300M"]).await?;
    assert_prints(dev, "run wiki -- printenv SITE", &["http://", "wiki"]).await?;

    // The secret is newer than the release.
    assert_prints(dev, "--workspace staging restart hello", &[]).await?;
    let secret = "--workspace staging run hello -- printenv SHARED_KEY";
    assert_prints(dev, secret, &["secret-of-staging"]).await?;

    assert_prints(dev, "service restore wiki --all --yes", &[]).await?;
    assert_prints(dev, "run wiki -- ls pages", &["first.txt"]).await?;

    let paused = DevProcess::host("paused");
    assert_eq!(dev.get(&paused, "/").await?.status, 503);
    assert_prints(dev, "start paused", &[]).await?;
    assert_eq!(dev.get(&paused, "/").await?.status, 200);
    Ok(())
}

/// Checks the data that the third release has added.
async fn has_rules_and_kept_files(dev: &DevProcess) -> Result<()> {
    let redirect = dev.get("old.example.test", "/").await?;
    assert!(redirect.header("location").is_some_and(|to| to.contains("guestbook.example.test")), "{redirect:?}");

    let wiki = DevProcess::host("wiki");
    assert_eq!(dev.get(&wiki, "/").await?.status, 401);
    let client = http_client().build()?;
    let url = format!("http://{}/", dev.router()?);
    eventually("the visitor's password opens the wiki", || async {
        let request = client.get(&url).header("host", &wiki).basic_auth("reader", Some("password-of-the-wiki"));
        request.send().await.ok()?.error_for_status().ok()
    })
    .await?;

    assert_prints(dev, "run wiki -- ls pages", &["first.txt"]).await?;
    assert_prints(dev, "--workspace staging run hello -- env", &["STAGE="]).await
}

/// Runs a command whose output must contain all strings in `expected`.
async fn assert_prints(dev: &DevProcess, line: &str, expected: &[&str]) -> Result<()> {
    let words: Vec<&str> = line.split(' ').collect();
    let output = dev.pm(&words).await?.success()?.stdout;
    let missing = expected.iter().find(|text| !output.contains(**text));
    ensure!(missing.is_none(), "pm {line} lacks {missing:?}: {output}");
    Ok(())
}

/// Checks the data that the second release has added.
async fn has_settings_services_and_users(dev: &DevProcess) -> Result<()> {
    wait_for_page_text(dev, "notes", "released").await?;
    let domain = dev.get("guestbook.example.test", "/").await?;
    assert_eq!(domain.status, 200, "{}", domain.text());
    assert_prints(dev, "env list guestbook", &["API_KEY", "GREETING"]).await?;
    assert_prints(dev, "run guestbook -- printenv API_KEY GREETING", &["\n"]).await?;
    assert_prints(dev, "run chores -- find /data -name note.txt", &["note.txt"]).await?;
    assert_prints(dev, "service show notes db", &["db", "1"]).await?;
    assert_prints(dev, "cron list chores", &["clean", "report"]).await?;
    assert_prints(dev, "user list", &["laura"]).await?;
    assert_prints(dev, "token list", &["ci"]).await?;

    let drop_database = "\\set own :DBNAME\n\\connect postgres\nDROP DATABASE :own WITH (FORCE);\n";
    // The application cannot end the session of a backup, and an overdue backup begins at the start.
    eventually("the database is dropped", || async {
        let output = run_sql(dev, &["notes"], drop_database).await;
        println!("{output:?}");
        output.ok()?.contains("DROP DATABASE").then_some(())
    })
    .await?;

    assert_prints(dev, "service restore notes db --backup 1 --yes", &[]).await?;
    wait_for_page_text(dev, "notes", "released").await
}

/// Checks that all applications exist and run. `guestbook` is that application's current release, and `others` are
/// the applications that came after the first version of `pm`.
async fn has_applications(dev: &DevProcess, guestbook: u64, others: &[(&str, u64)]) -> Result<()> {
    let applications = dev.client()?.applications(None, None).await?;
    let mut actual: Vec<(&str, &str, u64)> = applications
        .iter()
        .map(|application| {
            let current = application.current.map_or(0, |version| version.0);
            (application.workspace.as_str(), application.name.as_str(), current)
        })
        .collect();
    actual.sort_unstable();

    let mut expected = vec![
        ("default", "hello", 1),
        ("default", "guestbook", guestbook),
        ("default", "chores", 1),
        ("default", "worker", 1),
        ("staging", "hello", 1),
    ];
    expected.extend(others.iter().map(|(name, version)| ("default", *name, *version)));
    expected.sort_unstable();
    assert_eq!(actual, expected);

    eventually("all instances run again", || async {
        for (name, count) in [("hello", 1), ("guestbook", 3), ("chores", 2), ("worker", 1)] {
            let instances = dev.instances(name).await.ok()?;
            if instances.iter().filter(|instance| instance.pid.is_some()).count() != count {
                return None;
            }
        }
        Some(())
    })
    .await?;
    wait_for_page_text(dev, "guestbook", "Guestbook").await?;

    let crons = pm_json(dev, &["cron", "list", "chores"]).await?;
    assert_eq!(crons[0]["name"], "clean");
    assert_eq!(crons[0]["suspended"], true);
    let runs = pm_json(dev, &["cron", "history", "chores"]).await?;
    // Runs that were missed since the data was stored have no end.
    let runs = runs.as_array().context("there are runs")?;
    assert!(runs.iter().any(|run| run["cron"] == "web/clean" && !run["ended"].is_null()));
    Ok(())
}

/// Waits until the page of an application has some words.
async fn wait_for_page_text(dev: &DevProcess, application: &str, words: &str) -> Result<()> {
    eventually(&format!("`{application}` says {words}"), || async {
        let page = body(dev, application).await.ok()?;
        page.contains(words).then_some(())
    })
    .await
}

/// A lone pacemaker uses its own protocol version immediately, and can roll back to a release in the stored data.
async fn rolls_back(dev: &DevProcess, guestbook: u64) -> Result<()> {
    let status = dev.client()?.cluster_status().await?;
    assert_eq!(status.protocol, ProtocolVersion::CURRENT);
    let nodes = pm_json(dev, &["node", "list"]).await?;
    assert_eq!(nodes[0]["release"], ProtocolVersion::CURRENT.0, "{nodes}");

    dev.pm(&["rollback", "guestbook", "--yes"]).await?.success()?;
    assert_eq!(dev.application("guestbook").await?.current.map(|version| version.0), Some(guestbook));

    let staging = WorkspaceStub::parse("staging").context("naming a workspace")?;
    let applications = dev.client()?.applications(Some(&staging), None).await?;
    assert_eq!(applications.len(), 1);
    Ok(())
}

async fn pm_json(dev: &DevProcess, arguments: &[&str]) -> Result<Value> {
    let arguments = [arguments, &["--format", "json"]].concat();
    dev.pm(&arguments).await?.success()?.json()
}
