//! `git push` to a cluster whose machines die.

use std::fs;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context as _, Result, bail, ensure};
use integration::{Connection, default_timeout, eventually};
use tokio::process::{Child, Command};

use super::{Admin, text};
use crate::sources::{commit, git};

/// An application whose build takes long enough for a machine to die meanwhile.
const MANIFEST: &str = r#"
manifest: {format: 1}
application:
  name: shop
  prepare:
    commands:
      - {plugin: paasmaker.prepare.shell, parameters: {commands: [sleep 2]}}
instances:
  - name: web
    quantity: 2
    runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: site}}
"#;

/// A Git repository with an application, and the token to push it with.
struct WorkTree {
    directory: PathBuf,
    token: String,
}

impl WorkTree {
    async fn new(admin: &Admin) -> Result<Self> {
        let directory = admin.directory.path().join("shop");
        fs::create_dir_all(directory.join("site"))?;
        fs::write(directory.join("manifest.yml"), MANIFEST)?;
        git(&directory, &["init", "--quiet", "--initial-branch", "main"]).await?;
        let created = admin.json(&["token", "create", "ci", "--whole-cluster"]).await?;
        let token = text(&created["token"])?.to_owned();
        Ok(Self { directory, token })
    }

    async fn write(&self, page: &str) -> Result<()> {
        fs::write(self.directory.join("site/index.html"), page)?;
        commit(&self.directory, page).await
    }

    /// Pushes to the router of a machine.
    fn push(&self, admin: &Admin, machine: u16) -> Result<Child> {
        let router = admin.router(machine);
        let (_, port) = router.split_once(':').context("it has a port")?;
        let host = format!("paasmaker.localhost:{port}");
        let url = format!("http://ci:{}@{host}/git/default/shop.git", self.token);

        let push = Command::new("git")
            .arg("-C")
            .arg(&self.directory)
            .args(["push", &url, "main"])
            .stdin(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        Ok(push)
    }
}

/// Waits for a push to end. Returns whether it was accepted, and its standard error.
async fn end_of(push: Child) -> Result<(bool, String)> {
    let output =
        tokio::time::timeout(default_timeout(), push.wait_with_output()).await.context("the push does not end")??;
    Ok((output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned()))
}

#[tokio::test]
async fn git_push_reports_a_result_even_if_its_pacemaker_dies() -> Result<()> {
    let mut admin = Admin::with_three_pacemakers().await?;
    let work = WorkTree::new(&admin).await?;
    work.write("first").await?;

    let push = work.push(&admin, 2)?;
    let building = eventually("it is being built", || async {
        let jobs = admin.json(&["job", "list"]).await.ok()?;
        (!jobs.as_array()?.is_empty()).then_some(())
    });
    if building.await.is_err() {
        let (_, output) = end_of(push).await?;
        bail!("it is not built: {output}\n{}", admin.logs());
    }

    admin.kill_one(2).await?;
    let (accepted, output) = end_of(push).await?;
    assert!(accepted || output.contains("fatal") || output.contains("rejected"), "{output}");

    // The other routers forward a push to a pacemaker that is alive.
    work.write("second").await?;
    let (accepted, output) = end_of(work.push(&admin, 3)?).await?;
    ensure!(accepted, "{output}\n{}", admin.logs());
    for machine in [1, 3] {
        let mut connection = Connection::open(admin.router(machine).parse()?).await?;
        let response = connection.get("web.shop.default.localhost", "/").await?;
        assert_eq!((response.status, response.text().as_str()), (200, "second"));
    }
    Ok(())
}
