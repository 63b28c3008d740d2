//! Deployments that fail: the current version keeps serving, the reason fits on one screen, and nothing is left behind.

use std::collections::BTreeSet;

use anyhow::Result;
use integration::{DevOptions, DevProcess, PmOutput, TestApp, eventually};
use serde_json::json;

use crate::support::{body, deploy, processes_of};

/// One screen.
const SCREEN_LINES: usize = 40;

/// A cluster with a good release 1, before something bad is deployed over it.
struct Fixture {
    dev: DevProcess,
    application: TestApp,
    processes: BTreeSet<u32>,
    instances: usize,
}

impl Fixture {
    async fn new(options: DevOptions) -> Result<Self> {
        let dev = DevProcess::start_with(options).await?;
        let application = TestApp::server("victim", "one")?;
        deploy(&dev, &application).await?;
        let instances = instance_directories(&dev);
        Ok(Self { processes: processes_of(&dev.data()), application, dev, instances })
    }

    async fn deploy_failing(&self) -> Result<PmOutput> {
        let output = self.dev.pm(&["deploy", self.application.argument()?]).await?.failure()?;
        assert!(output.stderr.lines().count() <= SCREEN_LINES, "{}", output.stderr);
        Ok(output)
    }

    /// Checks that release 1 still serves, and that nothing is left of the failed deployment.
    async fn ends_as_before(self) -> Result<()> {
        assert_eq!(body(&self.dev, "victim").await?, "one");
        eventually("no process and no directory of the failed version is left", || async {
            let is_clean =
                processes_of(&self.dev.data()) == self.processes && instance_directories(&self.dev) == self.instances;
            is_clean.then_some(())
        })
        .await?;
        eventually("the cluster has forgotten its instances", || async {
            let view = self.dev.application("victim").await.ok()?;
            let remaining: usize = view
                .versions
                .iter()
                .filter(|version| !version.is_current)
                .flat_map(|version| &version.instance_types)
                .map(|instance_type| instance_type.instances.len())
                .sum();
            (remaining == 0 && view.current.map(|version| version.0) == Some(1)).then_some(())
        })
        .await?;

        // The failed deployment does not block the next deployment.
        let mended = TestApp::server("victim", "mended")?;
        deploy(&self.dev, &mended).await?;
        assert_eq!(body(&self.dev, "victim").await?, "mended");
        self.dev.mark_passed();
        Ok(())
    }
}

fn instance_directories(dev: &DevProcess) -> usize {
    std::fs::read_dir(dev.data().join("heart/instances")).map(Iterator::count).unwrap_or_default()
}

fn assert_shows(output: &PmOutput, parts: &[&str]) {
    for part in parts {
        assert!(output.stderr.contains(part), "{part:?} is missing in:\n{}", output.stderr);
    }
}

#[tokio::test]
async fn a_broken_manifest_is_not_sent() -> Result<()> {
    let mut fixture = Fixture::new(DevOptions::default()).await?;
    fixture.application.set("/instances/0/quantiti", 2.into())?;

    let output = fixture.deploy_failing().await?;

    assert_shows(&output, &["manifest.yml:", "quantiti", "quantity"]);
    assert_eq!(fixture.dev.application("victim").await?.versions.len(), 1);
    fixture.ends_as_before().await
}

#[tokio::test]
async fn a_runtime_that_no_node_offers_is_refused() -> Result<()> {
    let mut fixture = Fixture::new(DevOptions::default()).await?;
    fixture.application.set("/instances/0/runtime/version", 9.into())?;

    let output = fixture.deploy_failing().await?;

    assert_shows(&output, &["paasmaker.runtime.shell", "9", "1"]);
    fixture.ends_as_before().await
}

#[tokio::test]
async fn a_failing_prepare_command_shows_its_output() -> Result<()> {
    let mut fixture = Fixture::new(DevOptions::default()).await?;
    fixture.application.prepare(&["echo before", "ls /nowhere/at/all", "echo after"])?;

    let output = fixture.deploy_failing().await?;

    assert_shows(
        &output,
        &["Building the release FAILED", "prepare_failed", "before", "/nowhere/at/all", "pm why job:"],
    );
    assert!(!output.stderr.contains("| after"), "{}", output.stderr);
    assert_eq!(output.stderr.matches("| before").count(), 1, "{}", output.stderr);
    fixture.ends_as_before().await
}

#[tokio::test]
async fn a_failing_startup_command_shows_its_output() -> Result<()> {
    let mut fixture = Fixture::new(DevOptions::default()).await?;
    fixture.application.startup(&["echo warming up", "exit 7"])?;

    let output = fixture.deploy_failing().await?;

    assert_shows(&output, &["startup", "7", "warming up"]);
    fixture.ends_as_before().await
}

#[tokio::test]
async fn a_program_that_does_not_exist_is_named() -> Result<()> {
    let mut fixture = Fixture::new(DevOptions::default()).await?;
    fixture.application.set("/instances/0/runtime/parameters/launch_command", "no-such-program %(port)d".into())?;

    let output = fixture.deploy_failing().await?;

    assert_shows(&output, &["no-such-program"]);
    fixture.ends_as_before().await
}

#[tokio::test]
async fn process_that_never_listens_fails_the_deployment() -> Result<()> {
    let mut fixture = Fixture::new(DevOptions::default()).await?;
    let code = "import time\nprint('dreaming', flush=True)\ntime.sleep(600)";
    fixture.application.file("server.py", code)?;
    fixture.application.set("/instances/0/runtime/parameters/start_timeout", 1.into())?;
    fixture.application.set("/instances/0/stop", json!({ "signal": "TERM", "grace": "1s" }))?;

    let output = fixture.deploy_failing().await?;

    assert_shows(&output, &["listen", "dreaming"]);
    fixture.ends_as_before().await
}

#[tokio::test]
async fn release_listening_on_the_wrong_address_does_not_replace_a_working_one() -> Result<()> {
    let mut fixture = Fixture::new(DevOptions::default()).await?;
    fixture
        .application
        .set("/instances/0/runtime/parameters/launch_command", "python3 -m http.server %(port)d --bind ::1".into())?;

    let output = fixture.deploy_failing().await?;

    assert_shows(&output, &["[::1]:", "127.0.0.1:", "`--bind 0.0.0.0`"]);
    fixture.ends_as_before().await
}

#[tokio::test]
async fn a_health_path_that_does_not_answer_is_named() -> Result<()> {
    let mut fixture = Fixture::new(DevOptions::default()).await?;
    fixture.application.file("unhealthy", "")?;
    fixture.application.set("/instances/0/health", json!({ "path": "/up" }))?;
    fixture.application.set("/instances/0/runtime/parameters/start_timeout", 1.into())?;

    let output = fixture.deploy_failing().await?;

    assert_shows(&output, &["/up", "503"]);
    fixture.ends_as_before().await
}

#[tokio::test]
async fn node_without_a_free_port_reports_the_reason() -> Result<()> {
    // There are two ports: release 1 has one, and an unrelated listener takes the other.
    let options = DevOptions { instance_ports: Some(2), ..DevOptions::default() };
    let fixture = Fixture::new(options).await?;
    let used_port = fixture.dev.instances("victim").await?[0].port;
    let ports = fixture.dev.ports();
    let blockers: Vec<std::net::TcpListener> = (*ports.start()..=*ports.start() + 1)
        .filter(|port| Some(*port) != used_port)
        .map(|port| std::net::TcpListener::bind(("127.0.0.1", port)))
        .collect::<std::io::Result<_>>()?;
    fixture.application.file("body.txt", "two")?;

    let output = fixture.deploy_failing().await?;

    assert_shows(&output, &["port"]);
    drop(blockers);
    fixture.ends_as_before().await
}

#[tokio::test]
async fn a_failed_first_deployment_leaves_nothing() -> Result<()> {
    let dev = DevProcess::start().await?;
    let application = TestApp::command("stillborn", "false %(port)d")?;

    let output = dev.pm(&["deploy", application.argument()?]).await?.failure()?;

    assert!(output.stderr.contains("exit"), "{}", output.stderr);
    let answer = dev.get(&DevProcess::host("stillborn"), "/").await?;
    assert!(answer.status >= 400, "{answer:?}");
    assert!(answer.header("x-pm-router-error").is_some(), "{answer:?}");
    eventually("nothing is left", || async {
        (processes_of(&dev.data()).is_empty() && instance_directories(&dev) == 0).then_some(())
    })
    .await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn an_aborted_deployment_is_undone() -> Result<()> {
    let mut fixture = Fixture::new(DevOptions::default()).await?;
    fixture.application.startup(&["sleep 600"])?;
    let output = fixture
        .dev
        .pm(&["deploy", fixture.application.argument()?, "--detach", "--format", "json"])
        .await?
        .success()?;
    let job = output.json::<serde_json::Value>()?["job"].to_string();

    fixture.dev.pm(&["job", "abort", &job]).await?.success()?;

    let followed = fixture.dev.pm(&["job", "follow", &job]).await?.failure()?;
    assert_shows(&followed, &["aborted"]);
    fixture.ends_as_before().await
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn process_that_exits_shows_its_last_output() -> Result<()> {
        let mut fixture = Fixture::new(DevOptions::default()).await?;
        fixture.application.file("server.py", "raise SystemExit('no database')")?;
        fixture.application.set("/instances/0/quantity", 2.into())?;

        let output = fixture.deploy_failing().await?;

        assert_shows(&output, &["no database", "exit"]);
        fixture.ends_as_before().await
    }
}
