//! This machine's clock, and its difference from the leader's clock.
//!
//! The difference is measured periodically, for the machine's metrics and for `pm cluster status`. It never adjusts
//! the clock: that is NTP's task.

use common::api::{CLOCK_DIFFERENCE_MAX, CLOCK_INTERVAL};
use common::time::Timestamp;
use host::error_chain;
use pacemaker_client::Client;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The current time on this machine.
pub fn now() -> Timestamp {
    node::tls::wall_clock()
}

/// The last measured difference; clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClockDifference {
    /// Milliseconds by which this machine's clock is ahead; `None` while unknown.
    ahead_ms: watch::Sender<Option<i64>>,
}

impl ClockDifference {
    /// Measures the difference periodically until `shutdown`.
    pub(crate) async fn follow(self, client: Client, shutdown: CancellationToken) -> Result<(), !> {
        let mut interval = host::ticker(CLOCK_INTERVAL.duration());
        while shutdown.run_until_cancelled(interval.tick()).await.is_some() {
            if let Some(ahead_ms) = shutdown.run_until_cancelled(self.compare(&client)).await {
                self.ahead_ms.send_replace(ahead_ms);
            }
        }
        Ok(())
    }

    /// Measures once, and once more if the result has changed: each request also tells the cluster the previous
    /// result.
    async fn compare(&self, client: &Client) -> Option<i64> {
        let previous = *self.ahead_ms.borrow();
        let compare = async |previous| match client.compare_clocks(previous).await {
            Ok(ahead_ms) => ahead_ms,
            Err(error) => {
                tracing::debug!(
                    error = error_chain(&error),
                    "could not compare this machine's clock with the leader's"
                );
                None
            }
        };

        let ahead_ms = compare(previous).await?;
        if ahead_ms.abs_diff(previous.unwrap_or(0)) <= CLOCK_DIFFERENCE_MAX.0 {
            return Some(ahead_ms);
        }
        compare(Some(ahead_ms)).await
    }

    /// The difference as Prometheus text; empty while unknown.
    pub(crate) fn metrics(&self) -> String {
        let Some(ahead_ms) = *self.ahead_ms.borrow() else {
            return String::new();
        };

        let sign = if ahead_ms < 0 { "-" } else { "" };
        let seconds = ahead_ms.unsigned_abs() / 1000;
        let millis = ahead_ms.unsigned_abs() % 1000;
        format!(
            "# HELP pm_clock_difference_seconds This machine's clock minus the leader's clock.\n\
             # TYPE pm_clock_difference_seconds gauge\n\
             # UNIT pm_clock_difference_seconds seconds\n\
             pm_clock_difference_seconds {sign}{seconds}.{millis:03}\n"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_skew_is_reported_in_seconds_once_it_is_known() {
        let difference = ClockDifference::default();
        assert_eq!(difference.metrics(), "");

        for (ahead_ms, seconds) in [(3_600_007, "3600.007"), (-40, "-0.040"), (0, "0.000")] {
            difference.ahead_ms.send_replace(Some(ahead_ms));
            let text = difference.metrics();
            let line = format!("\npm_clock_difference_seconds {seconds}\n");
            assert!(text.ends_with(&line), "{text}");
        }
    }
}
