//! Crons that run commands.

use std::fs;

use anyhow::{Result, ensure};
use common::api::CronRunState;
use integration::{DevProcess, TestApp, eventually};
use serde_json::json;

use super::{APP, MANUAL, cron_run, history, list};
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
