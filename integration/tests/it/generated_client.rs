//! A client that is generated from `/v1/openapi.json` is enough to use the API.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use integration::{DevProcess, default_timeout};
use testing::need;
use tokio::process::Command;

#[tokio::test]
async fn client_generated_from_openapi_deploys_and_deletes() -> Result<()> {
    let generator = need::CLIENT_GENERATOR.path();
    let dev = DevProcess::start().await?;
    let document = format!("{}/v1/openapi.json", dev.api()?);
    let package = dev.directory().join("generated/paasmaker");
    std::fs::create_dir(dev.directory().join("generated")).context("making a directory")?;

    let mut generate = Command::new(&generator);
    generate
        .args(["generate", "--meta", "none", "--url", &document])
        .arg("--output-path")
        .arg(&package)
        // The generator formats its output with a program from its own environment.
        .env("PATH", generator.with_file_name(""));
    let text = run_for_output(generate).await?;
    // The generator leaves out what it does not understand, and still succeeds.
    ensure!(!text.contains("WARNING"), "{text}");

    // The generator's environment has the libraries that its clients need.
    let python = generator.with_file_name("python3");
    let python = if python.exists() { python } else { "python3".into() };
    let sources = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut deploy = Command::new(python);
    deploy
        .arg(sources.join("tests/it/generated_client/deploy.py"))
        .arg(dev.directory().join("config/paasmaker/login.json"))
        .arg(dev.router()?.to_string())
        .arg(sources.join("../manifests/hello"))
        .env("PYTHONPATH", dev.directory().join("generated"));
    run_for_output(deploy).await?;
    dev.mark_passed();
    Ok(())
}

/// Runs a program, which must succeed, and returns all its output.
async fn run_for_output(mut command: Command) -> Result<String> {
    let running = command.kill_on_drop(true).output();
    let output = tokio::time::timeout(default_timeout(), running)
        .await
        .with_context(|| format!("{command:?} does not end"))?
        .with_context(|| format!("running {command:?}"))?;
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text).into_owned();
    ensure!(output.status.success(), "{command:?}: {text}");
    Ok(text)
}
