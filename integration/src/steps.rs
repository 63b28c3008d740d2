//! The two steps that nearly every test takes.

use anyhow::Result;

use crate::application::TestApp;
use crate::dev_process::DevProcess;

/// Runs `pm deploy` and expects it to succeed.
///
/// # Errors
/// If it does not succeed.
pub async fn deploy(dev: &DevProcess, application: &TestApp) -> Result<()> {
    dev.pm(&["deploy", application.argument()?]).await?.success().map(|_| ())
}

/// The application's response at `/`, through the router.
///
/// # Errors
/// If it does not succeed.
pub async fn body(dev: &DevProcess, application: &str) -> Result<String> {
    let answer = dev.get(&DevProcess::host(application), "/").await?;
    anyhow::ensure!(answer.status == 200, "status {}: {}", answer.status, answer.text());
    Ok(answer.text())
}
