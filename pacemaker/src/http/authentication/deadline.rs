//! The time limit of requests whose endpoints do not wait on purpose.

use std::pin::pin;
use std::time::Duration;

use common::api::ANSWER_SECONDS;
use http::StatusCode;
use tokio::time::timeout;

use crate::http::error::{ApiResult, Failure};

/// How often a slow request checks that the cluster has a leader. Without one, waiting longer would not help.
const CHECK_SECONDS: u64 = 10;

/// Waits for a handler. A busy machine gets a long time, but a cluster without a leader does not.
pub(super) async fn limit<T>(
    handler: impl Future<Output = T>,
    has_leader: impl Fn() -> bool,
) -> ApiResult<T> {
    let mut handler = pin!(handler);
    for _ in 0..ANSWER_SECONDS / CHECK_SECONDS {
        if let Ok(response) = timeout(Duration::from_secs(CHECK_SECONDS), &mut handler).await {
            return Ok(response);
        }
        if !has_leader() {
            return Err(timed_out(
                "This pacemaker cannot reach a leader: see `pm cluster status`.",
            ));
        }
    }
    Err(timed_out(
        "The cluster is busy, or its disk is slow. Try again in a moment.",
    ))
}

fn timed_out(reason: &str) -> Failure {
    Failure::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "timeout",
        "The request took too long.",
        format!("{reason} If this was a change, it may have been made."),
    )
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep_until};

    use super::*;

    /// Whether a handler that needs so many seconds gets to answer, and after how many seconds the request ends.
    async fn outcome(seconds: u64, has_leader: bool) -> (bool, u64) {
        let started = Instant::now();
        let handler = sleep_until(started + Duration::from_secs(seconds));
        let is_answered = limit(handler, || has_leader).await.is_ok();
        (is_answered, started.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn slow_request_is_answered_while_the_cluster_has_a_leader() {
        assert_eq!(outcome(25, true).await, (true, 25));
        assert_eq!(outcome(90, true).await, (false, ANSWER_SECONDS));
        assert_eq!(outcome(25, false).await, (false, CHECK_SECONDS));
    }
}
