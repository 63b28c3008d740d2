//! Blocking work and regular checks in asynchronous code.

use std::io;
use std::time::Duration;

use tokio::time::{Interval, MissedTickBehavior};

/// Runs work on a thread that may block.
///
/// # Errors
/// That of the work, or if the runtime shuts down first.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(io::Error::other)?
}

/// An interval that does not catch up after a stall. Its first tick is immediate.
#[must_use]
pub fn ticker(period: Duration) -> Interval {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}
