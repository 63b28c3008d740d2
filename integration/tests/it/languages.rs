//! The samples that the tour shows, each in the language of its developers.

use std::path::Path;

use anyhow::Result;
use integration::{DevProcess, eventually};
use testing::{need, require};

use crate::support::body;

/// Deploys the sample of a language.
async fn check(language: &str) -> Result<()> {
    let dev = DevProcess::start().await?;
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../manifests").join(language);
    let application = format!("shop-{language}");

    dev.pm(&["deploy", &sample.display().to_string()]).await?.success()?;

    let page = body(&dev, &application).await?;
    assert_eq!(page, "Tea: 3.50 EUR\nCoffee: 4.20 EUR\n");
    eventually("the worker has written", || async {
        let logs = dev.pm(&["logs", &application, "--type", "mailer"]).await.ok()?.success().ok()?;
        logs.stdout.contains("nothing to send").then_some(())
    })
    .await?;
    dev.mark_passed();
    Ok(())
}

/// `pip` is a script whose first line names the directory that the environment was made in.
const ENVIRONMENT: &str = r#"
manifest: {format: 1}
application:
  name: environment
  home: /home/shop
  prepare:
    commands:
      - {plugin: paasmaker.prepare.shell, parameters: {commands: [python3 -m venv .venv]}}
instances:
  - name: web
    startup:
      - {plugin: paasmaker.startup.shell, parameters: {commands: [.venv/bin/pip --version > index.html]}}
    runtime:
      plugin: paasmaker.runtime.shell
      version: 1
      parameters: {launch_command: .venv/bin/python -m http.server %(port)d}
"#;

#[tokio::test]
async fn virtual_environment_works_after_being_moved() -> Result<()> {
    require(&[need::VENV]);
    let dev = DevProcess::start().await?;
    let source = tempfile::tempdir()?;
    std::fs::write(source.path().join("manifest.yml"), ENVIRONMENT)?;

    dev.pm(&["deploy", &source.path().display().to_string()]).await?.success()?;

    let page = body(&dev, "environment").await?;
    assert!(page.contains("from /home/shop/.venv/lib/"), "{page}");
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn python_sample_serves_requests() -> Result<()> {
        check("python").await
    }

    #[tokio::test]
    async fn javascript_sample_serves_requests() -> Result<()> {
        require(&[need::NODE]);
        check("node").await
    }

    #[tokio::test]
    async fn php_sample_serves_requests() -> Result<()> {
        require(&[need::PHP_FPM]);
        check("php").await
    }
}
