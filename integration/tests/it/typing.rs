//! What people type in a hurry: `pm` understands what they meant, or says what is wrong.

use anyhow::{Context as _, Result};
use common::api::ApplicationView;
use integration::{DevProcess, PmOutput, TestApp, pm_program};

use crate::support::{body, deploy};

/// Runs `pm` with these environment variables.
async fn pm(dev: &DevProcess, variables: &[(&str, &str)], words: &[&str]) -> Result<PmOutput> {
    let output = tokio::process::Command::new(pm_program()?)
        .args(words)
        .env("XDG_CONFIG_HOME", dev.directory().join("config"))
        .envs(variables.iter().copied())
        .output()
        .await?;
    Ok(PmOutput {
        code: output.status.code(),
        stdout: String::from_utf8(output.stdout)?,
        stderr: String::from_utf8(output.stderr)?,
    })
}

#[tokio::test]
async fn application_names_are_case_insensitive() -> Result<()> {
    let dev = DevProcess::start().await?;
    deploy(&dev, &TestApp::site("crlf", "one")?).await?;
    deploy(&dev, &TestApp::site("CRLF", "two")?).await?;

    let view: ApplicationView = dev.pm(&["status", "Crlf", "--format", "json"]).await?.success()?.json()?;
    assert_eq!((view.name.as_str(), view.versions.len()), ("crlf", 2));
    assert_eq!(body(&dev, "crlf").await?, "two");
    let matching = dev.client()?.applications(None, Some("CRLF")).await?;
    assert_eq!(matching.len(), 1);

    for words in [["logs", "CRLF"], ["why", "CRLF"], ["rollback", "CRLF"], ["restart", "CRLF"]] {
        dev.pm(&words).await?.success()?;
    }
    assert_eq!(body(&dev, "crlf").await?, "one");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn identifiers_printed_in_messages_are_accepted_as_arguments() -> Result<()> {
    let dev = DevProcess::start().await?;
    deploy(&dev, &TestApp::site("hello", "one")?).await?;
    deploy(&dev, &TestApp::site("hello", "two")?).await?;

    let node = dev.client()?.nodes().await?.remove(0);
    let name = node.description.name;
    dev.pm(&["node", "show", &name]).await?.success()?;
    let unknown = dev.pm(&["node", "show", "nobody"]).await?.failure()?;
    assert!(unknown.stderr.contains("no node has that name"), "{}", unknown.stderr);
    dev.pm(&["job", "show", "job:1"]).await?.success()?;
    dev.pm(&["version", "promote", "hello", "v1"]).await?.success()?;
    assert_eq!(body(&dev, "hello").await?, "one");

    let wrong = dev.pm(&["version", "promote", "hello", "latest"]).await?;
    assert_eq!(wrong.code, Some(2));
    assert!(wrong.stderr.contains("`latest` is not a number"), "{}", wrong.stderr);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn empty_variables_count_as_unset_and_invalid_ones_are_named() -> Result<()> {
    let dev = DevProcess::start().await?;

    let empty = ["PM_WORKSPACE", "PM_URL", "PM_CA", "PM_TOKEN"].map(|name| (name, ""));
    pm(&dev, &empty, &["status"]).await?.success()?;

    let wrong = pm(&dev, &[("PM_WORKSPACE", "a b")], &["status"]).await?;
    assert_eq!(wrong.code, Some(2));
    let source = "the value comes from the variable PM_WORKSPACE";
    assert!(wrong.stderr.contains(source), "{}", wrong.stderr);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn address_is_parsed_or_rejected_with_the_reason() -> Result<()> {
    let dev = DevProcess::start().await?;
    let address = dev.api()?.trim_start_matches("http://").to_owned();

    dev.pm(&["--url", &address, "status"]).await?.success()?;

    let router = dev.router()?.to_string();
    let secrets: serde_json::Value = serde_json::from_str(&std::fs::read_to_string(dev.data().join("secrets.json"))?)?;
    let token = secrets["administrator_token"].as_str().context("a token")?;
    let output = pm(&dev, &[("PM_TOKEN", token)], &["--url", &router, "status"]).await?.failure()?.stderr;
    assert!(output.contains("is a router, not the API"), "{output}");
    assert!(output.contains("4250"), "{output}");

    // Without a token, `pm` sends no request. It names the address of the login, which shows the right port.
    let output = dev.pm(&["--url", &router, "status"]).await?.failure()?.stderr;
    assert!(output.contains(&format!("logged in to {}", dev.api()?)), "{output}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn manifest_validation_applies_the_same_checks_as_a_deployment() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let home = tempfile::tempdir()?;
    let text = "\
manifest: {format: 1}
application: {name: shop}
instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.fortran
      version: 2023
";
    let path = directory.path().join("manifest.yaml");
    std::fs::write(&path, format!("\u{feff}{text}").replace('\n', "\r\n"))?;
    let argument = directory.path().to_str().context("a path of letters")?;

    let output = PmOutput::of(home.path(), &["validate", argument]).await?.success()?.stdout;

    assert!(output.contains("application `shop` is valid"), "{output}");
    assert!(output.contains("`pm deploy` would refuse it"), "{output}");
    Ok(())
}
