//! A changed line costs only its part of a release, and what releases share harms none of them.

use std::fs;
use std::io::Read as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use integration::{DevProcess, TestApp};
use serde_json::json;
use testing::{need, require};

use crate::support::{body, pm_line};

/// The size of each large file. It is a part of its own, and much larger than the other parts together.
pub(crate) const LARGE_BYTES: u64 = 3 << 20;

/// Writes a file that cannot be compressed.
pub(crate) fn write_large_file(path: &Path) -> Result<()> {
    let mut noise = fs::File::open("/dev/urandom")?.take(LARGE_BYTES);
    std::io::copy(&mut noise, &mut fs::File::create(path)?)?;
    Ok(())
}

/// The disk space of the releases, with each shared file counted once.
pub(crate) fn stored_bytes(dev: &DevProcess) -> Result<u64> {
    let du = std::process::Command::new("du")
        .args(["--summarize", "--total", "--block-size=1", "pacemaker/packages", "heart/packages", "heart/trees"])
        .current_dir(dev.data())
        .output()?;
    let output = String::from_utf8(du.stdout)?;
    let total = output.lines().last().and_then(|line| line.split('\t').next());
    total.context("du prints a total")?.parse().context("the total is a number")
}

/// The inode of a file in each tree.
pub(crate) fn inodes(dev: &DevProcess, path: &str) -> Result<Vec<u64>> {
    let trees = fs::read_dir(dev.data().join("heart/trees"))?;
    trees.map(|tree| Ok(tree?.path().join(path).metadata()?.ino())).collect()
}

/// H10.
#[tokio::test]
async fn database_that_the_build_left_empty_is_kept_when_the_release_command_fills_it() -> Result<()> {
    require(&[need::ROOT]);
    let dev = DevProcess::start().await?;
    let source = tempfile::tempdir()?;
    let files = [
        ("requirements.txt", ""),
        ("bin/post_compile", "#!/bin/sh\ntouch db.sqlite3\n"),
        (
            "migrate.py",
            "import sqlite3; sqlite3.connect('db.sqlite3').execute('create table if not exists notes (text)')",
        ),
        ("Procfile", "release: python3 migrate.py\nweb: python3 -m http.server $PORT\n"),
    ];
    fs::create_dir(source.path().join("bin"))?;
    for (name, text) in files {
        fs::write(source.path().join(name), text)?;
    }
    fs::set_permissions(source.path().join("bin/post_compile"), fs::Permissions::from_mode(0o755))?;

    dev.pm(&["deploy", "--name", "notes", &source.path().display().to_string()]).await?.success()?;

    let database = dev.get(&DevProcess::host("notes"), "/db.sqlite3").await?;
    ensure!(database.text().contains("CREATE TABLE notes"), "the table is lost");
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    /// H6, with a release command that overwrites what the releases share.
    #[tokio::test]
    async fn changed_line_and_changed_variable_store_no_large_file_again() -> Result<()> {
        require(&[need::ROOT]);
        let dev = DevProcess::start().await?;
        let mut site = TestApp::site("shop", "1")?;
        write_large_file(&site.path().join("site/video"))?;
        let install = format!("mkdir lib && head -c {LARGE_BYTES} /dev/urandom >lib/large");
        site.prepare(&[&format!("cached lib manifest.yml -- sh -c '{install}'")])?;
        let harm = "test $(stat -c %s lib/large) -gt 100 && echo harm | tee lib/large site/video site/index.html";
        site.set("/application/release", json!({ "commands": [harm] }))?;
        dev.pm(&["deploy", site.argument()?]).await?.success()?;
        let before = stored_bytes(&dev)?;

        for page in ["2", "3"] {
            site.file("site/index.html", page)?;
            dev.pm(&["deploy", site.argument()?]).await?.success()?;
            assert_eq!(body(&dev, "shop").await?, page);
        }
        pm_line(&dev, "env set shop COLOR=red").await?.success()?;

        let growth = stored_bytes(&dev)?.saturating_sub(before);
        ensure!(growth < LARGE_BYTES / 4, "the releases grew by {growth} bytes");
        for path in ["lib/large", "site/video"] {
            let inodes = inodes(&dev, path)?;
            ensure!(inodes.len() == 3 && inodes.iter().all(|inode| *inode == inodes[0]), "{path}: {inodes:?}");
        }

        pm_line(&dev, "release promote shop 1").await?.success()?;
        assert_eq!(body(&dev, "shop").await?, "1");
        let video = dev.get(&DevProcess::host("shop"), "/video").await?;
        ensure!(video.body == fs::read(site.path().join("site/video"))?, "the video has changed");
        dev.mark_passed();
        Ok(())
    }
}
