//! Waiting for a state. Tests do not wait anywhere else.

use std::time::Duration;

use anyhow::{Result, bail};

/// The variable with the number of seconds that tests wait before they give up, for slow machines.
pub const TIMEOUT_VARIABLE: &str = "PM_TEST_PATIENCE";

/// The default, which is far longer than anything should take on two slow and busy cores.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(120);
/// The shortest delay between two checks.
const DELAY_MIN: Duration = Duration::from_millis(10);
/// The longest delay between two checks. Many checks run `pm`, and would take a whole core without a delay.
const DELAY_MAX: Duration = Duration::from_millis(400);

/// How long tests wait.
pub fn default_timeout() -> Duration {
    std::env::var(TIMEOUT_VARIABLE).ok().and_then(|text| text.parse().ok()).map_or(DEFAULT_TIMEOUT, Duration::from_secs)
}

/// Waits for a fixed time that is part of the test: the length of a fault, or the pace of a user who retries.
pub async fn lasts(time: Duration) {
    // The future never finishes, so the timeout is the expected result.
    tokio::time::timeout(time, std::future::pending::<()>()).await.ok();
}

/// Calls `poll` until it returns something, and returns that.
///
/// # Errors
/// If that takes too long. The error names the `condition`.
pub async fn eventually<T, Looking: Future<Output = Option<T>>>(
    condition: &str,
    mut poll: impl FnMut() -> Looking,
) -> Result<T> {
    let start = tokio::time::Instant::now();
    loop {
        let check = tokio::time::Instant::now();
        if let Some(value) = poll().await {
            return Ok(value);
        }
        if start.elapsed() > default_timeout() {
            bail!("not within {} s: {condition}", default_timeout().as_secs());
        }
        // Expensive checks become rare in a long wait, which makes it at most a fifth longer.
        let delay = (check.elapsed() * 10).min(start.elapsed() / 5);
        lasts(delay.clamp(DELAY_MIN, DELAY_MAX)).await;
    }
}
