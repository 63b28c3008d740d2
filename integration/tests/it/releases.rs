//! Release commands: once for each release, before it becomes current.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use integration::{DevProcess, TestApp, eventually};
use serde_json::{Value, json};

/// An application whose release commands write to a file that this test reads.
struct MigratingApp {
    application: TestApp,
    /// The file to which the release commands write.
    record: PathBuf,
}

impl MigratingApp {
    fn new(dev: &DevProcess, name: &str) -> Result<Self> {
        Ok(Self {
            application: TestApp::command(name, "python3 -u -m http.server %(port)d")?,
            record: dev.shared().join(name),
        })
    }

    /// Deploys with these release commands, in which `$RECORD` stands for the path of `record`.
    async fn deploy(&mut self, dev: &DevProcess, commands: &[&str]) -> Result<integration::PmOutput> {
        let record = self.record.display().to_string();
        let commands: Vec<String> = commands.iter().map(|command| command.replace("$RECORD", &record)).collect();
        self.application.set("/application/release", json!({ "commands": commands }))?;
        dev.pm(&["deploy", self.application.argument()?]).await
    }

    fn lines(&self) -> Vec<String> {
        // The file does not exist until a release command has written to it.
        let text = fs::read_to_string(&self.record).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }
}

#[tokio::test]
async fn interrupted_migration_is_reported_and_not_rerun() -> Result<()> {
    let mut dev = DevProcess::start().await?;
    let mut shop = MigratingApp::new(&dev, "slow")?;
    let commands = ["echo begun >> $RECORD", "sleep 600"];
    let record = shop.record.clone();

    let commands_started = async {
        let started = || async { record.exists().then_some(()) };
        eventually("the commands run", started).await
    };
    let deploying = shop.deploy(&dev, &commands);
    tokio::select! {
            deployed = deploying => anyhow::bail!("it is deployed: {deployed:?}"),
    started = commands_started => started?,
        }

    dev.kill().await?;
    dev.spawn()?;
    dev.ready().await?;

    let failed = || async {
        let jobs = dev.pm(&["job", "list", "--format", "json"]).await.ok()?;
        let jobs: Value = jobs.success().ok()?.json().ok()?;
        let job = jobs.as_array()?.first()?.clone();
        (job["state"] == "failed").then_some(job)
    };
    let job = eventually("the job has failed", failed).await?;
    let reason = job["failure"]["message"].as_str().context("it says why")?;
    ensure!(reason.contains("not repeated"), "{reason}");
    assert_eq!(shop.lines(), ["begun"]);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn concurrent_deployments_run_one_after_another() -> Result<()> {
    let dev = DevProcess::start().await?;
    let mut shop = MigratingApp::new(&dev, "meet")?;
    let gate = dev.shared().join("gate");
    let wait = format!("until [ -e {} ]; do sleep 0.02; done", gate.display());
    let commands = ["echo begun >> $RECORD", &wait];
    let first = shop.deploy(&dev, &commands);

    let second = async {
        eventually("the first is under way", || async { dev.application("meet").await.ok()?.job }).await?;
        let setting = dev.pm(&["env", "set", "meet", "LEVEL=two", "--detach"]);
        let opening = async {
            // The change of the setting is waiting. Otherwise it would have failed by now.
            dev.pm(&["status", "meet"]).await?.success()?;
            fs::write(&gate, "").context("opening the gate")
        };
        let (set, opened) = tokio::join!(setting, opening);
        opened?;
        set
    };

    let (first, second) = tokio::join!(first, second);

    first?.success()?;
    let second = second?.success()?;
    assert!(second.stderr.contains("waiting for job"), "{}", second.stderr);
    eventually("each has run its commands", || async { (shop.lines().len() == 2).then_some(()) }).await?;
    dev.mark_passed();
    Ok(())
}

/// D13
#[tokio::test]
async fn failure_before_and_stops_a_build_and_a_release_but_not_a_start() -> Result<()> {
    let dev = DevProcess::start().await?;
    let commands = json!({"commands": ["if true; then", "ls /absent && echo b", "fi", "echo next"]});
    let plugins = |plugin| json!([{"plugin": plugin, "parameters": commands}]);

    for (key, value, is_deployed) in [
        ("/application/prepare", json!({"commands": plugins("paasmaker.prepare.shell")}), false),
        ("/application/release", commands.clone(), false),
        ("/instances/0/startup", plugins("paasmaker.startup.shell"), true),
    ] {
        let mut shop = TestApp::command("shop", "python3 -u -m http.server %(port)d")?;
        let output = dev.pm(&["deploy", shop.set(key, value)?.argument()?]).await?;

        assert_eq!(output.code == Some(0), is_deployed, "{key}: {output:?}");
        assert!(is_deployed || output.stderr.contains("status 2: ls /absent"), "{output:?}");
    }
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn migration_runs_once_for_each_release_and_one_that_fails_changes_nothing() -> Result<()> {
        let dev = DevProcess::start().await?;
        let mut shop = MigratingApp::new(&dev, "shop")?;
        let commands = ["echo \"migrated ${LEVEL:-none} in $PWD\" | tee -a $RECORD"];

        let output = shop.deploy(&dev, &commands).await?.success()?;
        assert!(output.stderr.contains("Ran the release commands"), "{}", output.stderr);
        assert_eq!(shop.lines(), ["migrated none in /app"]);
        dev.pm(&["restart", "shop"]).await?.success()?;
        assert_eq!(shop.lines().len(), 1, "a restart is no release");
        dev.pm(&["env", "set", "shop", "LEVEL=one"]).await?.success()?;
        assert_eq!(shop.lines()[1], "migrated one in /app");
        dev.pm(&["release", "rollback", "shop"]).await?.success()?;
        assert_eq!(shop.lines().len(), 2, "going back runs nothing");

        let before = dev.application("shop").await?.current;
        let output = shop.deploy(&dev, &["echo half", "no-such-program"]).await?.failure()?.stderr;
        for part in ["release", "no-such-program", "half"] {
            assert!(output.contains(part), "{output}");
        }
        assert_eq!(dev.application("shop").await?.current, before);
        assert_eq!(dev.get(&DevProcess::host("shop"), "/").await?.status, 200);
        dev.mark_passed();
        Ok(())
    }
}
