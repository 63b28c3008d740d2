//! Programs that die: `pm deploy`, `pm why`, `pm status` and `pm logs` show how they died, and their last output.

use anyhow::{Context as _, Result};
use integration::{DevProcess, TestApp, eventually};

use crate::support::deploy;

/// Each diagnostic verb of `pm`, with its standard output and standard error together.
async fn diagnostics(dev: &DevProcess, name: &str) -> Result<Vec<(String, String)>> {
    let mut outputs = Vec::new();
    for verb in ["why", "status", "logs"] {
        let output = dev.pm(&[verb, name]).await?.success()?;
        outputs.push((verb.to_owned(), format!("{}{}", output.stdout, output.stderr)));
    }
    Ok(outputs)
}

fn all_contain(outputs: &[(String, String)], part: &str) {
    for (verb, text) in outputs {
        assert!(text.contains(part), "pm {verb} lacks {part:?}:\n{text}");
    }
}

/// The arguments of a command that a message has in backquotes, such as `pm logs APP --instance 3`.
fn quoted_command<'a>(text: &'a str, prefix: &str) -> Result<Vec<&'a str>> {
    let command = text
        .split('`')
        .skip(1)
        .step_by(2)
        .find(|quoted| quoted.starts_with(prefix))
        .with_context(|| format!("{prefix} is in:\n{text}"))?;
    Ok(command.split(' ').skip(1).collect())
}

#[tokio::test]
async fn failed_deployment_can_be_inspected_afterwards() -> Result<()> {
    let dev = DevProcess::start().await?;
    let application = TestApp::command("stillborn", "python3 app.py")?;
    let stack = "at f ".repeat(2_000);
    let code = format!("print('connecting'); exit('{{\"fatal\": \"no database\", \"stack\": \"{stack}\"}}')");
    application.file("app.py", &code)?;

    let output = dev.pm(&["deploy", application.argument()?]).await?.failure()?.stderr;

    for part in ["exited with code 1 after ", "connecting", "\"fatal\": \"no database\""] {
        assert!(output.contains(part), "{part:?} is missing in:\n{output}");
    }

    // The output is checked now, and again when only the log is left of the instance.
    for _ in 0..2 {
        let full_log = dev.pm(&quoted_command(&output, "pm logs")?).await?.success()?;
        assert!(full_log.stdout.contains(&stack), "{}", full_log.stdout);
        let outputs = diagnostics(&dev, "stillborn").await?;
        all_contain(&outputs, "exited with code 1 after ");
        all_contain(&outputs, "\"fatal\": \"no database\"");
        eventually("its instance is gone", || async {
            let view = dev.application("stillborn").await.ok()?;
            (!view.gone.is_empty()).then_some(())
        })
        .await?;
    }
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn output_written_during_shutdown_is_kept() -> Result<()> {
    let dev = DevProcess::start().await?;
    let application = TestApp::command("shop", "python3 app.py")?;
    let code = "
import http.server, os, signal
def end(*_):
    print('job 17 was not finished', end='', flush=True)
    os._exit(3)
signal.signal(signal.SIGTERM, end)
address = ('127.0.0.1', int(os.environ['PORT']))
http.server.HTTPServer(address, http.server.SimpleHTTPRequestHandler).serve_forever()
";
    application.file("app.py", code)?;
    deploy(&dev, &application).await?;

    dev.pm(&["scale", "shop", "web=0"]).await?.success()?;

    let outputs = diagnostics(&dev, "shop").await?;
    all_contain(&outputs, "job 17 was not finished\n");
    all_contain(&outputs, "exited with code 3 after ");
    let instance = dev.application("shop").await?.gone[0].id;
    let by_instance = ["logs", "shop", "--instance", &instance.to_string()];
    assert!(dev.pm(&by_instance).await?.success()?.stdout.contains("job 17"));

    dev.pm(&["delete", "shop", "--yes"]).await?.success()?;
    let log_dir = dev.data().join("heart/logs");
    eventually("the logs go with their application", || async {
        // A directory that is missing has no logs either.
        let remaining = std::fs::read_dir(&log_dir).map(Iterator::count);
        (remaining.unwrap_or_default() == 0).then_some(())
    })
    .await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn restarted_instance_shows_why_it_crashed() -> Result<()> {
    let dev = DevProcess::start().await?;
    let application = TestApp::server("shop", "one")?;
    deploy(&dev, &application).await?;
    let pid = dev.instances("shop").await?[0].pid.context("it runs")?;

    let pid = nix::unistd::Pid::from_raw(i32::try_from(pid)?);
    nix::sys::signal::kill(pid, nix::sys::signal::SIGSEGV)?;
    eventually("it was restarted", || async {
        let instances = dev.instances("shop").await.ok()?;
        let instance = instances.first()?;
        let is_running = instance.state == common::instance::InstanceState::Running;
        (is_running && instance.restarts == 1).then_some(())
    })
    .await?;

    let outputs = diagnostics(&dev, "shop").await?;
    all_contain(&outputs, "killed by SIGSEGV (signal 11) after ");
    dev.mark_passed();
    Ok(())
}
