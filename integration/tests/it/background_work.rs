//! What `pm` says about the warm release, and about workers that are finishing, killed or crashing.

use anyhow::Result;
use integration::{DevProcess, TestApp, eventually};
use serde_json::json;

use crate::support::{deploy, pm_line};

/// The code of a worker whose task lasts until the shared file `done` exists.
fn busy_worker(dev: &DevProcess) -> String {
    format!(
        "import os, signal, time
signal.signal(signal.SIGTERM, lambda *_: print('finishing the task'))
while not os.path.exists('{}/done'): time.sleep(0.2)
",
        dev.shared().display()
    )
}

/// An application with a server, and a worker that has a grace period of six seconds.
fn shop(worker_code: &str) -> Result<TestApp> {
    let runtime = |parameters| json!({"plugin": "paasmaker.runtime.shell", "version": 1, "parameters": parameters});
    let web = runtime(json!({"launch_command": "python3 -u server.py %(port)d"}));
    let worker = runtime(json!({"launch_command": "python3 -u worker.py", "standalone_wait": 2}));
    let types = json!([
        {"name": "web", "runtime": web},
        {"name": "worker", "standalone": true, "stop": {"grace": "6s"}, "runtime": worker},
    ]);

    let mut application = TestApp::server("shop", "hello")?;
    application.file("worker.py", worker_code)?;
    application.set("/instances", types)?;
    Ok(application)
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is missing in:\n{text}");
    }
}

#[tokio::test]
async fn killed_worker_is_reported_with_a_command_that_gives_it_more_time() -> Result<()> {
    let dev = DevProcess::start().await?;
    deploy(&dev, &shop(&busy_worker(&dev))?).await?;
    let killed = ["of `worker` (release 1) was killed", "`pm set shop --type worker stop.grace=5m`"];

    let stopped = pm_line(&dev, "stop shop --yes").await?.stderr;

    assert_contains(&stopped, &["of `worker` (release 1) is finishing its work"]);
    assert_contains(&stopped, &killed);
    assert_contains(&pm_line(&dev, "status shop").await?.stdout, &killed);
    assert_contains(&pm_line(&dev, "why shop").await?.stdout, &killed);

    pm_line(&dev, "set shop --type worker stop.grace=5m").await?;
    assert_contains(&pm_line(&dev, "status shop").await?.stdout, &["the current release allows 5m"]);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn changes_name_the_warm_release_and_the_finishing_workers() -> Result<()> {
    let dev = DevProcess::start().await?;
    let mut application = shop(&busy_worker(&dev))?;
    application.set("/instances/1/stop/grace", "5m".into())?;
    application.set("/application/keep_warm", true.into())?;
    deploy(&dev, &application).await?;
    let still_running = [
        "release 1 keeps running until ",
        "`pm set shop keep_warm=false`",
        "of `worker` (release 1) is finishing its work",
    ];

    let changed = pm_line(&dev, "env set shop COLOR=blue").await?;

    assert_contains(&changed.stderr, &still_running);
    assert!(changed.stdout.starts_with("Job 2 is done"), "{}", changed.stdout);
    assert_contains(&pm_line(&dev, "status shop").await?.stdout, &still_running);
    assert_contains(&pm_line(&dev, "status").await?.stdout, &still_running);
    eventually("the logs have both instances of release 1", || async {
        let logs = pm_line(&dev, "logs shop").await.ok()?.stdout;
        let has_warm_release = logs.matches("| listening").count() == 2;
        (has_warm_release && logs.contains("finishing the task")).then_some(())
    })
    .await?;

    let scaled = pm_line(&dev, "scale shop worker=0").await?.stderr;
    assert_contains(&scaled, &["of `worker` (release 2) is finishing its work"]);

    // Otherwise, the cluster would wait for the grace period when the test ends.
    std::fs::write(dev.shared().join("done"), "")?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn crashing_worker_shows_its_error_while_it_starts_again() -> Result<()> {
    let dev = DevProcess::start().await?;
    let trigger = dev.shared().join("crash");
    let worker = format!(
        "import os, time
while not os.path.exists('{path}'): time.sleep(0.2)
os.remove('{path}')
raise KeyError('SMTP_HOST')
",
        path = trigger.display()
    );
    deploy(&dev, &shop(&worker)?).await?;

    let status = eventually("the worker is starting again", || async {
        let status = pm_line(&dev, "status shop").await.ok()?.stdout;
        let is_starting = status.contains(" starting ");
        // The worker crashes again if the test has missed its start.
        if !is_starting && !status.contains(" failed ") {
            std::fs::write(&trigger, "").ok()?;
        }
        is_starting.then_some(status)
    })
    .await?;

    assert_contains(&status, &["`worker` ", ": the process exited with code 1", "KeyError: 'SMTP_HOST'"]);
    dev.mark_passed();
    Ok(())
}
