//! Crons that run commands.

use std::fs;

use anyhow::{Result, ensure};
use common::api::{CronRunState, CronRunView, NodeView};
use integration::{DevProcess, TestApp, eventually};
use nix::sys::signal::Signal;
use serde_json::json;

use super::{APP, MANUAL, cron_run, finished_run, history, list, pm_json};
use crate::support::deploy;

#[tokio::test]
async fn cron_command_runs_in_its_own_instance_and_reports_its_outcome() -> Result<()> {
    let dev = DevProcess::start().await?;
    let mut app = TestApp::command(APP, "sleep infinity")?;
    let record = dev.shared().join("record");
    let wait_command =
        format!("sh -c 'trap \"echo ended >> {0}; exit\" TERM; echo begun >> {0}; sleep 600 & wait'", record.display());
    let echo = "sh -c 'echo run $PM_CRON_RUN, attempt $PM_CRON_ATTEMPT, level $LEVEL'";
    app.set("/instances/0/standalone", json!(true))?.set("/instances/0/env", json!({ "LEVEL": "high" }))?.set(
        "/instances/0/crons",
        json!([
            { "name": "says", "runspec": MANUAL, "command": echo },
            { "runspec": MANUAL, "command": "sh -c 'echo half; exit 3'", "retries": 1 },
            { "name": "waits", "runspec": MANUAL, "command": wait_command, "timeout": "1s" },
            { "name": "missing", "runspec": MANUAL, "command": "no-such-program" },
        ]),
    )?;
    deploy(&dev, &app).await?;

    let output = cron_run(&dev, "says").await?.success()?.stdout;
    let run = history(&dev, "says").await?.remove(0);
    let expected = format!("    | run {}, attempt 1, level high\n", run.id);
    ensure!(output.contains(&expected), "{output}");
    ensure!(run.outcome == "exit code 0", "{run:?}");

    let failing = "sh -c 'echo half; exit 3'";
    let output = cron_run(&dev, failing).await?.failure()?.stderr;
    for part in ["after 2 attempts: exit code 3", "    | half\n"] {
        ensure!(output.contains(part), "{output}");
    }

    let output = cron_run(&dev, "missing").await?.failure()?.stderr;
    ensure!(output.contains("no-such-program"), "{output}");

    let output = cron_run(&dev, "waits").await?.failure()?.stderr;
    ensure!(output.contains("took too long"), "{output}");
    ensure!(history(&dev, "waits").await?[0].state == CronRunState::TimedOut);
    eventually("the command is stopped", || async {
        let text = fs::read_to_string(&record).ok()?;
        (text == "begun\nended\n").then_some(())
    })
    .await?;

    let crons = list(&dev).await?;
    ensure!(crons.iter().any(|cron| cron.command.as_deref() == Some(echo)));
    let table = dev.pm(&["cron", "list", APP]).await?.success()?.stdout;
    ensure!(table.contains("no-such-program"), "{table}");
    dev.mark_passed();
    Ok(())
}

/// Deploys an application whose cron `holds` runs until the file `release` exists, and writes to the file `record`.
async fn deploy_holding_cron(dev: &DevProcess) -> Result<TestApp> {
    let shared = dev.shared().display().to_string();
    let command = format!(
        "sh -c 'trap \"echo stopped >> {shared}/record; exit\" TERM; echo begun >> {shared}/record; echo halfway; \
         until [ -e {shared}/release ]; do sleep 0.1; done; echo finished | tee -a {shared}/record'"
    );

    let mut app = TestApp::command(APP, "sleep infinity")?;
    app.set("/instances/0/standalone", json!(true))?
        .set("/instances/0/crons", json!([{ "name": "holds", "runspec": MANUAL, "command": command }]))?;
    deploy(dev, &app).await?;
    Ok(app)
}

/// Starts the cron `holds`, and returns the run's number once its first line is in its log.
async fn start_holding_run(dev: &DevProcess) -> Result<String> {
    let run: CronRunView = pm_json(dev, &["cron", "run", APP, "holds", "--detach"]).await?;
    let run = run.id.to_string();
    eventually("the output of the running command is in its log", || async {
        dev.pm(&["cron", "log", &run]).await.ok()?.stdout.contains("halfway").then_some(())
    })
    .await?;
    Ok(run)
}

async fn wait_for_record(dev: &DevProcess, expected: &str) -> Result<()> {
    eventually(&format!("the command has recorded {expected:?}"), || async {
        (fs::read_to_string(dev.shared().join("record")).ok()? == expected).then_some(())
    })
    .await
}

#[tokio::test]
async fn running_cron_command_is_visible_and_survives_releases_and_restarts_of_the_agent() -> Result<()> {
    let mut dev = DevProcess::start().await?;
    let app = deploy_holding_cron(&dev).await?;
    let run = start_holding_run(&dev).await?;

    for logs in [&["logs", APP][..], &["logs", APP, "--grep", "half"]] {
        let output = dev.pm(logs).await?.success()?.stdout;
        ensure!(output.contains("halfway"), "{output}");
    }
    let jobs = dev.pm(&["job", "list", APP]).await?.success()?.stdout;
    ensure!(jobs.contains(&format!("pm cron abort {run}")), "{jobs}");

    deploy(&dev, &app).await?;
    dev.pm(&["rollback", APP, "--yes"]).await?.success()?;
    dev.upgrade().await?;
    dev.end_by(Signal::SIGTERM).await?;
    dev.spawn()?;
    dev.ready().await?;
    fs::write(dev.shared().join("release"), "")?;

    let output = dev.pm(&["cron", "follow", &run]).await?.success()?.stdout;
    ensure!(output.starts_with("halfway\nfinished\n"), "{output}");
    ensure!(fs::read_to_string(dev.shared().join("record"))? == "begun\nfinished\n");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn abort_and_stop_end_a_running_cron_command() -> Result<()> {
    let dev = DevProcess::start().await?;
    deploy_holding_cron(&dev).await?;

    let run = start_holding_run(&dev).await?;
    dev.pm(&["cron", "abort", &run]).await?.success()?;
    wait_for_record(&dev, "begun\nstopped\n").await?;
    let followed = dev.pm(&["cron", "follow", &run]).await?.failure()?.stderr;
    ensure!(followed.contains(&format!("run {run} was aborted")), "{followed}");

    start_holding_run(&dev).await?;
    dev.pm(&["stop", APP, "--yes"]).await?.success()?;
    wait_for_record(&dev, "begun\nstopped\nbegun\nstopped\n").await?;
    let stopped = finished_run(&dev, "holds").await?;
    ensure!(stopped.is_aborted && stopped.outcome.contains("was stopped"), "{stopped:?}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn drain_names_cron_commands_and_one_off_commands_and_waits_for_them() -> Result<()> {
    let dev = DevProcess::start().await?;
    deploy_holding_cron(&dev).await?;
    dev.pm(&["scale", APP, "web=0", "--yes"]).await?.success()?;
    let run = start_holding_run(&dev).await?;
    let hold = format!("until [ -e {}/release ]; do sleep 0.1; done", dev.shared().display());
    dev.pm(&["run", APP, "--detach", "--", "sh", "-c", &hold]).await?.success()?;

    let draining = dev.pm(&["node", "drain", "1", "--yes", "--detach"]).await?.success()?.stdout;
    for part in ["waiting for one-off command", &format!("waiting for run {run} of cron `web/holds`")] {
        ensure!(draining.contains(part), "{draining}");
    }

    fs::write(dev.shared().join("release"), "")?;
    let drained: NodeView = pm_json(&dev, &["node", "drain", "1", "--yes"]).await?;
    ensure!(drained.commands.is_empty(), "{drained:?}");
    ensure!(history(&dev, "holds").await?[0].state == CronRunState::Succeeded);
    dev.mark_passed();
    Ok(())
}
