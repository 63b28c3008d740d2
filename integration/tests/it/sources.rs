//! Where versions come from: repositories, archives, and other workspaces.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use integration::DevProcess;
use testing::{need, require};
use tokio::process::Command;

use crate::support::body;

pub(crate) const MANIFEST: &str = r#"
manifest: {format: 1}
application:
  name: shop
  prepare:
    commands:
      - {plugin: paasmaker.prepare.shell, parameters: {commands: [date +%s%N > site/built]}}
instances:
  - name: web
    startup:
      - {plugin: paasmaker.startup.shell, parameters: {commands: ['echo "$PLACE" > site/place']}}
    runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: site}}
"#;

pub(crate) async fn git(directory: &Path, arguments: &[&str]) -> Result<()> {
    let output = Command::new("git")
        .args(["-c", "user.name=Clerk", "-c", "user.email=clerk@example.com"])
        .arg("-C")
        .arg(directory)
        .args(arguments)
        .output()
        .await?;
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    anyhow::ensure!(output.status.success(), "git {arguments:?}: {text}");
    Ok(())
}

/// A repository with a commit on `main`.
async fn create_repository(dev: &DevProcess) -> Result<std::path::PathBuf> {
    let directory = dev.directory().join("shop");
    fs::create_dir_all(directory.join("site"))?;
    fs::write(directory.join("manifest.yml"), MANIFEST)?;
    fs::write(directory.join("site/index.html"), "first")?;
    git(&directory, &["init", "--quiet", "--initial-branch", "main"]).await?;
    commit(&directory, "Open the shop").await?;
    Ok(directory)
}

pub(crate) async fn commit(directory: &Path, subject: &str) -> Result<()> {
    git(directory, &["add", "--all"]).await?;
    git(directory, &["commit", "--quiet", "--message", subject]).await
}

#[tokio::test]
async fn git_repository_is_deployed_from_its_url() -> Result<()> {
    let dev = DevProcess::start().await?;
    let directory = create_repository(&dev).await?;
    let address = format!("file://{}", directory.display());

    dev.pm(&["deploy", &address]).await?.success()?;
    assert_eq!(body(&dev, "shop").await?, "first");
    let listed = dev.pm(&["version", "list", "shop"]).await?.success()?;
    assert!(listed.stdout.contains("Open the shop"), "{}", listed.stdout);

    let again = dev.pm(&["deploy", &address]).await?.success()?.stdout;
    assert!(again.contains("Nothing has changed: release 1"), "{again}");

    git(&directory, &["switch", "--quiet", "--create", "sale"]).await?;
    fs::write(directory.join("site/index.html"), "second")?;
    commit(&directory, "Begin the sale").await?;
    git(&directory, &["switch", "--quiet", "main"]).await?;
    dev.pm(&["deploy", &address, "--branch", "sale"]).await?.success()?;
    assert_eq!(body(&dev, "shop").await?, "second");
    dev.pm(&["deploy", &address, "--commit", "main"]).await?.success()?;
    assert_eq!(body(&dev, "shop").await?, "first");

    let absent = format!("{address}-absent");
    let refused = dev.pm(&["deploy", &absent]).await?.failure()?.stderr;
    assert!(refused.contains("could not fetch"), "{refused}");
    dev.mark_passed();
    Ok(())
}

/// Runs `git push`. Returns whether the push was accepted, and its standard error.
pub(crate) async fn push(dev: &DevProcess, directory: &Path, arguments: &[&str]) -> Result<(bool, String)> {
    let output = Command::new("git")
        .arg("-C")
        .arg(directory)
        .arg("push")
        .args(arguments)
        .env("XDG_CONFIG_HOME", dev.directory().join("config"))
        .output()
        .await?;
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    Ok((output.status.success(), text))
}

#[tokio::test]
async fn deploying_an_archive_deploys_its_contents() -> Result<()> {
    let dev = DevProcess::start().await?;
    let directory = create_repository(&dev).await?;
    let archive = dev.directory().join("shop-1.0.tar.gz");
    let path = archive.display().to_string();
    git(&directory, &["archive", "--prefix=shop-1.0/", "--output", &path, "HEAD"]).await?;

    dev.pm(&["deploy", &path]).await?.success()?;

    assert_eq!(body(&dev, "shop").await?, "first");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn next_stage_gets_the_identical_package() -> Result<()> {
    let dev = DevProcess::start().await?;
    let directory = create_repository(&dev).await?;
    dev.pm(&["deploy", &directory.display().to_string()]).await?.success()?;
    dev.pm(&["workspace", "create", "live"]).await?.success()?;

    // With another value of a variable, the code would be built again.
    let promoted = dev.pm(&["promote", "shop", "--to", "live"]).await?.success()?;
    dev.pm(&["env", "set", "--workspace", "live", "shop", "PLACE=live"]).await?.success()?;

    assert!(!promoted.stderr.contains("Built"), "{}", promoted.stderr);
    let read = async |workspace: &str, path: &str| {
        let host = format!("web.shop.{workspace}.localhost");
        dev.get(&host, path).await.map(|response| response.text())
    };
    let built = read("default", "/built").await?;
    assert!(!built.is_empty());
    assert_eq!(read("live", "/built").await?, built);
    assert_eq!(read("live", "/place").await?, "live\n");

    let list = ["version", "list", "--workspace", "live", "shop"];
    let listed = dev.pm(&list).await?.success()?.stdout;
    listed.find("Open the shop").context("its commit")?;

    let refused = dev.pm(&["promote", "shop", "--to", "moon"]).await?.failure()?;
    assert!(refused.stderr.contains("there is no workspace `moon`"), "{}", refused.stderr);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn mercurial_repository_is_deployed_from_its_url() -> Result<()> {
    require(&[need::MERCURIAL]);
    let dev = DevProcess::start().await?;
    let directory = dev.directory().join("shop");
    fs::create_dir_all(directory.join("site"))?;
    fs::write(directory.join("manifest.yml"), MANIFEST)?;
    fs::write(directory.join("site/index.html"), "first")?;
    for arguments in [&["init"][..], &["commit", "--addremove", "--message", "Open the shop"]] {
        let mut hg = Command::new("hg");
        hg.arg("--cwd").arg(&directory).args(arguments);
        assert!(hg.env("HGUSER", "Clerk").status().await?.success());
    }
    let address = format!("hg+file://{}", directory.display());

    dev.pm(&["deploy", &address]).await?.success()?;

    assert_eq!(body(&dev, "shop").await?, "first");
    let listed = dev.pm(&["version", "list", "shop"]).await?.success()?.stdout;
    assert!(listed.contains("Open the shop"), "{listed}");
    let again = dev.pm(&["deploy", &address]).await?.success()?.stdout;
    assert!(again.contains("Nothing has changed"), "{again}");
    dev.mark_passed();
    Ok(())
}

/// The settings that `git lfs install` writes for every user of Git LFS.
const LARGE_FILES: &str = "[filter \"lfs\"]
clean = git-lfs clean -- %f
smudge = git-lfs smudge -- %f
required = true
";

#[tokio::test]
async fn large_files_of_a_pushed_commit_are_included() -> Result<()> {
    require(&[need::GIT_LFS]);
    let dev = DevProcess::start().await?;
    let directory = create_repository(&dev).await?;
    let settings = dev.directory().join("gitconfig");
    fs::write(&settings, LARGE_FILES)?;
    git(&directory, &["lfs", "install", "--local"]).await?;
    fs::write(directory.join(".gitattributes"), "*.bin filter=lfs -text\n")?;
    fs::write(directory.join("site/large.bin"), "large")?;
    commit(&directory, "Add a large file").await?;

    let mut add = Command::new(integration::pm_program()?);
    add.args(["git", "remote", "shop"]).current_dir(&directory);
    anyhow::ensure!(add.status().await?.success(), "no remote was added");

    let pushed = Command::new("git")
        .args(["push", "paasmaker", "main"])
        .current_dir(&directory)
        .env("GIT_CONFIG_GLOBAL", &settings)
        .env("XDG_CONFIG_HOME", dev.directory().join("config"))
        .output()
        .await?;
    let output = String::from_utf8_lossy(&pushed.stderr);
    assert!(pushed.status.success(), "{output}");

    let response = dev.get(&DevProcess::host("shop"), "/large.bin").await?;
    assert_eq!(response.text(), "large");
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn push_deploys_and_is_rejected_if_its_build_fails() -> Result<()> {
        let dev = DevProcess::start().await?;
        let directory = create_repository(&dev).await?;
        let program = integration::pm_program()?;
        let mut add = Command::new(program);
        add.args(["git", "remote", "shop"]).current_dir(&directory);
        anyhow::ensure!(add.status().await?.success(), "no remote was added");

        let (accepted, output) = push(&dev, &directory, &["paasmaker", "main"]).await?;
        assert!(accepted && output.contains("Switched the traffic"), "{output}");
        assert_eq!(body(&dev, "shop").await?, "first");

        let broken = MANIFEST.replace("date +%s%N > site/built", "echo no luck; false");
        fs::write(directory.join("manifest.yml"), broken)?;
        fs::write(directory.join("site/index.html"), "second")?;
        commit(&directory, "Break the build").await?;
        let (accepted, output) = push(&dev, &directory, &["paasmaker", "main"]).await?;
        assert!(!accepted && output.contains("no luck"), "{output}");
        assert_eq!(body(&dev, "shop").await?, "first");

        // The history is rewritten, so git only pushes it by force.
        fs::write(directory.join("manifest.yml"), MANIFEST)?;
        git(&directory, &["add", "--all"]).await?;
        git(&directory, &["commit", "--quiet", "--amend", "--message", "Mend it"]).await?;
        git(&directory, &["reset", "--quiet", "--soft", "HEAD~1"]).await?;
        git(&directory, &["commit", "--quiet", "--amend", "--message", "Begin anew"]).await?;
        let (accepted, output) = push(&dev, &directory, &["paasmaker", "main"]).await?;
        assert!(!accepted && output.contains("rejected"), "{output}");
        let (accepted, output) = push(&dev, &directory, &["--force", "paasmaker", "main"]).await?;
        assert!(accepted, "{output}");
        assert_eq!(body(&dev, "shop").await?, "second");

        git(&directory, &["tag", "--annotate", "v1", "--message", "One"]).await?;
        let with_tag_and_branch = ["--follow-tags", "paasmaker", "main", "main:idea"];
        let (_, output) = push(&dev, &directory, &with_tag_and_branch).await?;
        assert!(output.contains("does not deploy the branch `idea`"), "{output}");
        assert!(output.contains("* [new tag]"), "{output}");

        // A colleague has deployed something that this repository does not know.
        let colleague = dev.directory().join("other");
        let from = directory.display().to_string();
        git(dev.directory(), &["clone", "--quiet", &from, "other"]).await?;
        fs::write(colleague.join("site/index.html"), "third")?;
        commit(&colleague, "Paint it").await?;
        dev.pm(&["deploy", &colleague.display().to_string()]).await?.success()?;
        fs::write(directory.join("site/index.html"), "fourth")?;
        commit(&directory, "Sweep it").await?;
        let (accepted, output) = push(&dev, &directory, &["paasmaker", "main"]).await?;
        assert!(!accepted && output.contains("Paint it (by Clerk)"), "{output}");

        let replace = ["--push-option=replace", "paasmaker", "main"];
        let (accepted, output) = push(&dev, &directory, &replace).await?;
        assert!(accepted, "{output}");
        assert_eq!(body(&dev, "shop").await?, "fourth");
        dev.mark_passed();
        Ok(())
    }
}
