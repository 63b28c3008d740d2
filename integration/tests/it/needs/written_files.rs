//! The settings and uploads that an application without a manifest has written.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use common::rules::TICKET_PATH;
use integration::{Connection, DevProcess, default_timeout, eventually, pm_program};
use testing::{need, require};
use tokio::process::Command;

use super::{assert_has, write};
use crate::sources::{commit, git, push};
use crate::support::{body, pm_line};

/// `/?install` writes the settings and an upload, and `/?edit` changes a file of the release.
const INSTALLER: &str = r#"<?php
if (isset($_GET['install'])) {
    file_put_contents('config.php', '<?php $owner = "ann";');
    mkdir('uploads/users/1');
    file_put_contents('uploads/users/1/a.txt', 'upload');
}
if (isset($_GET['edit'])) file_put_contents('settings.ini', 'edited');
if (!is_dir('sessions')) mkdir('sessions');
file_put_contents('sessions/' . uniqid(), 'x');
if (!is_file('config.php')) exit('installer');
require 'config.php';
echo $owner, ' ', file_get_contents('uploads/users/1/a.txt'), ' ', file_get_contents('settings.ini');
"#;

const PROJECT: [(&str, &str); 5] = [
    (".gitignore", "config.php\n"),
    ("index.php", INSTALLER),
    ("settings.ini", "sample"),
    ("uploads/index.php", "<?php // Nothing to see."),
    ("uploads/users/index.php", "<?php // Nothing to see."),
];

/// A first page with the form of Nextcloud's installer.
const KNOWN_INSTALLER: &str = r#"<?php
if (isset($_GET['install'])) touch('installed');
echo is_file('installed') ? 'cloud' : '<form><input name="install"><input name="adminlogin"></form>';
"#;

const KEEP_COMMAND: &str = "keep shop settings.ini";
const DROP_COMMAND: &str = "env set shop PAASMAKER_DISPOSABLE_PATHS=settings.ini";

/// Runs `pm deploy` on a terminal, and types the answer. Returns whether it succeeded, and its output.
async fn deploy_on_terminal(dev: &DevProcess, project: &str, answer: &str) -> Result<(bool, String)> {
    let nix::pty::OpenptyResult { master, slave } = nix::pty::openpty(None, None)?;
    nix::unistd::write(&master, answer.as_bytes())?;
    let mut child = Command::new(pm_program()?)
        .args(["deploy", project])
        .env("XDG_CONFIG_HOME", dev.config_home())
        .env_remove("PM_URL")
        .env_remove("PM_TOKEN")
        .env_remove("PM_WORKSPACE")
        .stdin(slave.try_clone()?)
        .stdout(slave.try_clone()?)
        .stderr(slave)
        .kill_on_drop(true)
        .spawn()?;

    let reader = tokio::task::spawn_blocking(move || {
        let mut output = Vec::new();
        // Linux reports the end of a terminal's output as an error.
        File::from(master).read_to_end(&mut output).ok();
        output
    });

    let status = tokio::time::timeout(default_timeout(), child.wait()).await??;
    let output = tokio::time::timeout(default_timeout(), reader).await??;
    Ok((status.success(), String::from_utf8_lossy(&output).into_owned()))
}

/// H2
#[tokio::test]
async fn deployment_does_not_reopen_the_installer_and_asks_about_a_file_that_it_cannot_keep() -> Result<()> {
    require(&[need::ROOT, need::PHP_FPM]);
    let dev = DevProcess::start().await?;
    let host = DevProcess::host("shop");
    let project = write(&dev, "shop", &PROJECT)?;
    let deploy = format!("deploy {project}");
    pm_line(&dev, &deploy).await?;

    dev.get(&host, "/?install").await?;
    let kept = pm_line(&dev, &deploy).await?.stderr;
    assert_has(&kept, &["keeping `config.php`, `uploads`", "all instances run on one machine"]);
    assert_eq!(body(&dev, "shop").await?, "ann upload sample");

    dev.get(&host, "/?edit").await?;
    for line in [deploy.as_str(), &format!("{deploy} --yes"), "restart shop", "env set shop COLOR=blue"] {
        let arguments: Vec<&str> = line.split(' ').collect();
        let refused = dev.pm(&arguments).await?.failure()?.stderr;
        assert_has(&refused, &["A decision is needed", KEEP_COMMAND, DROP_COMMAND]);
    }
    let (is_deployed, output) = deploy_on_terminal(&dev, &project, "no\n").await?;
    assert_has(&output, &["Type `yes`", KEEP_COMMAND, DROP_COMMAND]);
    assert!(!is_deployed && !output.contains("--yes"), "{output}");
    assert_eq!(body(&dev, "shop").await?, "ann upload edited");

    let (is_deployed, output) = deploy_on_terminal(&dev, &project, "yes\n").await?;
    assert!(is_deployed, "{output}");
    assert_eq!(body(&dev, "shop").await?, "ann upload sample");

    dev.get(&host, "/?edit").await?;
    pm_line(&dev, DROP_COMMAND).await?;
    dev.get(&host, "/?edit").await?;
    pm_line(&dev, &deploy).await?;
    assert_eq!(body(&dev, "shop").await?, "ann upload sample");

    check_that_only_the_owner_installs(&dev).await?;
    dev.mark_passed();
    Ok(())
}

async fn check_that_only_the_owner_installs(dev: &DevProcess) -> Result<()> {
    let project = write(dev, "cloud", &[("index.php", KNOWN_INSTALLER)])?;
    let hostname = DevProcess::host("cloud");
    pm_line(dev, &format!("deploy {project}")).await?;
    assert_eq!(dev.get(&hostname, "/?install").await?.status, 401);

    let link = pm_line(dev, "open cloud").await?.stdout;
    let (origin, ticket) = link.trim().split_once(TICKET_PATH).context("the link has a ticket")?;
    let host = origin.trim_start_matches("http://");
    let entry = dev.get(host, &format!("{TICKET_PATH}{ticket}")).await?;
    let cookie = entry.header("set-cookie").and_then(|cookie| cookie.split(';').next()).context("a session")?;
    let request = format!("GET /?install HTTP/1.1\r\nhost: {host}\r\ncookie: {cookie}\r\n\r\n");
    let installed = Connection::open(dev.router()?).await?.send(&request).await?;
    assert_eq!(installed.status, 200);

    eventually("the site opens by itself", || async {
        (dev.get(&hostname, "/").await.ok()?.text() == "cloud").then_some(())
    })
    .await?;
    Ok(())
}

/// H2
#[tokio::test]
async fn git_push_stops_with_both_commands_and_succeeds_once_the_file_is_kept() -> Result<()> {
    require(&[need::ROOT, need::PHP_FPM]);
    let dev = DevProcess::start().await?;
    let project = write(&dev, "shop", &PROJECT)?;
    let project = Path::new(&project);
    git(project, &["init", "--quiet", "--initial-branch", "main"]).await?;
    commit(project, "Open the shop").await?;

    let created = pm_line(&dev, "token create ci --whole-cluster --format json").await?.stdout;
    let created: serde_json::Value = serde_json::from_str(&created)?;
    let token = created["token"].as_str().context("it has a token")?;
    let url = format!("http://ci:{token}@{}/git/default/shop.git", dev.api()?.trim_start_matches("http://"));
    git(project, &["push", &url, "main"]).await?;

    dev.get(&DevProcess::host("shop"), "/?install&edit").await?;
    fs::write(project.join("about.html"), "About us")?;
    commit(project, "Add a page").await?;

    let (is_accepted, output) = push(&dev, project, &[&url, "main"]).await?;
    assert!(!is_accepted, "{output}");
    assert_has(&output, &[KEEP_COMMAND, DROP_COMMAND]);

    pm_line(&dev, KEEP_COMMAND).await?;
    let (is_accepted, output) = push(&dev, project, &[&url, "main"]).await?;
    assert!(is_accepted, "{output}");
    assert_eq!(body(&dev, "shop").await?, "ann upload edited");
    dev.mark_passed();
    Ok(())
}

/// S3
#[tokio::test]
async fn undelete_brings_back_the_files_that_no_release_had_kept() -> Result<()> {
    require(&[need::ROOT, need::PHP_FPM]);
    let dev = DevProcess::start().await?;
    let host = DevProcess::host("shop");
    let project = write(&dev, "shop", &PROJECT)?;
    pm_line(&dev, &format!("deploy {project}")).await?;
    dev.get(&host, "/?install").await?;

    pm_line(&dev, "app delete shop --yes").await?;
    pm_line(&dev, "app undelete shop").await?;
    assert_eq!(body(&dev, "shop").await?, "ann upload sample");

    dev.get(&host, "/?edit").await?;
    let refused = dev.pm(&["app", "delete", "shop", "--yes"]).await?.failure()?.stderr;
    assert_has(&refused, &["A decision is needed", KEEP_COMMAND, DROP_COMMAND]);
    assert_eq!(body(&dev, "shop").await?, "ann upload edited");
    dev.mark_passed();
    Ok(())
}
