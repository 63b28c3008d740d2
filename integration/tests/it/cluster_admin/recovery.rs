//! Two of three machines are lost for good, and the last machine continues.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use integration::{Connection, PmOutput, TestApp, eventually};
use serde_json::{Value, json};

use super::Admin;

pub(super) const HOST: &str = "web.hello.default.localhost";

impl Admin {
    /// `pm cluster recover` on a machine.
    pub(super) async fn recover(&self, machine: u16, extra: &[&str]) -> Result<PmOutput> {
        let data = format!("--data-dir={}", self.data(machine).display());
        let arguments = [&["cluster", "recover", &data], extra].concat();
        self.pm(&arguments).await
    }

    pub(super) async fn get_body(&self, machine: u16) -> Result<String> {
        let mut connection = Connection::open(self.router(machine).parse()?).await?;
        let response = connection.get(HOST, "/").await?;
        Ok(format!("{} {}", response.status, response.text()))
    }
}

fn tar(directory: &Path, arguments: &[&str]) -> Result<()> {
    let status =
        std::process::Command::new("tar").arg("-C").arg(directory).args(arguments).status().context("running tar")?;
    ensure!(status.success(), "tar ended with {status}");
    Ok(())
}

#[tokio::test]
async fn last_pacemaker_can_be_forced_to_continue_alone() -> Result<()> {
    let mut admin = Admin::with_three_pacemakers().await?;
    let site = TestApp::site("hello", "one")?;
    admin.pm(&["deploy", site.argument()?]).await?.success()?;

    let output = admin.recover(1, &["--yes"]).await?.failure()?.stderr;
    assert!(output.contains("runs a cluster"), "{output}");

    admin.kill_one(2).await?;
    admin.kill_one(1).await?;
    let output = admin.recover(1, &["--yes"]).await?.failure()?.stderr;
    assert!(output.contains("pacemaker 3 answers"), "{output}");

    admin.kill_one(3).await?;
    let output = admin.recover(1, &[]).await?.failure()?.stderr;
    let confirm_flags = format!("--yes --data-dir {}", admin.data(1).display());
    assert!(output.contains(&confirm_flags), "{output}");

    let recovery: Value = admin.recover(1, &["--yes", "--format", "json"]).await?.success()?.json()?;
    assert_eq!(recovery["lost"][0]["node"], 2, "{recovery}");
    assert_eq!(recovery["lost"][1]["node"], 3, "{recovery}");
    admin.start(1)?;

    eventually("one pacemaker leads alone", || async {
        let status = admin.json(&["cluster", "status"]).await.ok()?;
        let is_alone = status["members"].as_array()?.len() == 1;
        (is_alone && status["leader"] == 1).then_some(())
    })
    .await
    .with_context(|| admin.logs())?;

    site.file("site/index.html", "two")?;
    admin.pm(&["deploy", site.argument()?]).await?.success()?;
    assert_eq!(admin.get_body(1).await?, "200 two");

    // The lost machines come back after all. According to their disks, they are a majority of the group.
    admin.start(2)?;
    admin.start(3)?;
    eventually("they hear that they are out, and serve", || async {
        let status = admin.json(&["cluster", "status"]).await.ok()?;
        let mut are_removed = status["members"].as_array()?.len() == 1;
        for machine in [2, 3] {
            let log = std::fs::read_to_string(admin.data(machine).join("pm.log")).ok()?;
            are_removed &= log.contains("removed from the cluster");
            are_removed &= admin.get_body(machine).await.ok()? == "200 two";
        }
        are_removed.then_some(())
    })
    .await
    .with_context(|| admin.logs())?;

    admin.kill_one(2).await?;
    admin.remove_dead_node(2).await?;
    let nodes = admin.json(&["node", "list"]).await?;
    let numbers: Vec<_> = nodes.as_array().into_iter().flatten().map(|node| node["id"].clone()).collect();
    assert_eq!(numbers, [json!(1), json!(3)], "{nodes}");
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn cluster_comes_back_from_the_backup_that_the_manual_describes() -> Result<()> {
        let mut admin = Admin::with_three_pacemakers().await?;
        let site = TestApp::site("hello", "one")?;
        admin.pm(&["deploy", site.argument()?]).await?.success()?;

        admin.stop_one(1).await?;
        let backup = admin.directory.path().join("paasmaker.tar.gz");
        let backup = backup.to_str().context("the directory's name is UTF-8")?;
        let parts = ["-czf", backup, "node.json", "tls", "pacemaker"];
        tar(&admin.data(1), &parts)?;
        admin.start(1)?;
        admin.wait_for_voters(3).await?;

        // All machines are lost, and a new machine replaces the first.
        admin.kill().await?;
        for machine in 1..=3 {
            super::super::stop_applications(&admin.data(machine));
            host::remove_if_present(&admin.data(machine))?;
        }

        std::fs::create_dir(admin.data(1))?;
        tar(&admin.data(1), &["-xzf", backup])?;
        admin.recover(1, &["--yes"]).await?.success()?;
        admin.start(1)?;

        eventually("the application is served again", || async {
            let body = admin.get_body(1).await.ok()?;
            (body == "200 one").then_some(())
        })
        .await
        .with_context(|| admin.logs())?;

        site.file("site/index.html", "two")?;
        admin.pm(&["deploy", site.argument()?]).await?.success()?;
        assert_eq!(admin.get_body(1).await?, "200 two");
        Ok(())
    }
}
