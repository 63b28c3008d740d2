//! The time limit of requests whose endpoints do not wait on purpose.

use std::pin::pin;
use std::time::Duration;

use common::api::ANSWER_SECONDS;
use http::StatusCode;
use tokio::time::timeout;

use crate::http::error::{ApiResult, Failure};

/// A request ends after this many seconds in a row without a leader. Elections and stalls are shorter.
const LEADERLESS_SECONDS: u64 = 10;

/// The connection between this pacemaker and the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leader {
    Known,
    Unknown,
    /// The leader cannot reach this pacemaker, which therefore never sees the outcome of a change.
    CutOff,
}

/// Waits for a handler. The time limit is generous, for busy machines, but short while there is no leader.
pub(super) async fn limit<T>(handler: impl Future<Output = T>, leader: impl Fn() -> Leader) -> ApiResult<T> {
    let mut handler = pin!(handler);
    let mut leaderless_seconds = 0;

    for _ in 0..ANSWER_SECONDS {
        if let Ok(response) = timeout(Duration::from_secs(1), &mut handler).await {
            return Ok(response);
        }

        leaderless_seconds = match leader() {
            Leader::Known => 0,
            Leader::Unknown => leaderless_seconds + 1,
            Leader::CutOff => LEADERLESS_SECONDS,
        };
        if leaderless_seconds == LEADERLESS_SECONDS {
            return Err(timed_out("This pacemaker has no connection with a leader: see `pm cluster status`."));
        }
    }

    Err(timed_out("The cluster is busy, or its disk is slow. Try again in a moment."))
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

    /// Whether a handler that takes `seconds` gets to answer, and after how many seconds the request ends.
    async fn outcome(seconds: u64, leader: fn(u64) -> Leader) -> (bool, u64) {
        let started = Instant::now();
        let handler = sleep_until(started + Duration::from_secs(seconds));
        let is_answered = limit(handler, || leader(started.elapsed().as_secs())).await.is_ok();
        (is_answered, started.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn slow_request_is_answered_while_the_cluster_has_a_leader() {
        use Leader::{Known, Unknown};
        let with_elections = |second| if second % 10 == 0 { Unknown } else { Known };

        assert_eq!(outcome(25, |_| Known).await, (true, 25));
        assert_eq!(outcome(90, |_| Known).await, (false, ANSWER_SECONDS));
        assert_eq!(outcome(25, with_elections).await, (true, 25));
        assert_eq!(outcome(25, |_| Unknown).await, (false, LEADERLESS_SECONDS));
    }

    #[tokio::test(start_paused = true)]
    async fn request_ends_when_the_leader_loses_this_pacemaker() {
        use Leader::{CutOff, Known};
        let after_a_move = |second| if second < 3 { Known } else { CutOff };

        assert_eq!(outcome(25, after_a_move).await, (false, 3));
    }
}
