//! Compares clocks over the network.

use std::time::{Duration, Instant};

use common::api::{ClockAnswer, ClockRequest, nodes};
use common::time::Timestamp;
use node::tls::wall_clock;

use crate::transport::read_json;
use crate::{Client, Error};

/// The longest round trip from which an offset is computed. The other clock was read at some point during the round
/// trip, so the error is at most half of this duration.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(500);

/// A measurement in progress.
#[derive(Clone, Copy, Debug)]
pub struct Comparison {
    sent_at: Instant,
    /// The time on this machine when the request was sent.
    local_time: Timestamp,
}

impl Comparison {
    /// Starts a measurement.
    pub fn begin() -> Self {
        Self { sent_at: Instant::now(), local_time: wall_clock() }
    }

    /// How many milliseconds this machine's clock is ahead of a clock that has just answered with `remote_time`. None
    /// if the answer took too long.
    pub fn ahead_of(self, remote_time: Timestamp) -> Option<i64> {
        self.ahead_after(self.sent_at.elapsed(), remote_time)
    }

    fn ahead_after(self, round_trip: Duration, remote_time: Timestamp) -> Option<i64> {
        if round_trip > ROUND_TRIP_MAX {
            return None;
        }

        // Assume that the other clock was read halfway through the round trip.
        let half = i64::try_from(round_trip.as_millis() / 2).ok()?;
        let local_time = i64::try_from(self.local_time.0).ok()?;
        let remote_time = i64::try_from(remote_time.0).ok()?;
        local_time.checked_add(half)?.checked_sub(remote_time)
    }
}

impl Client {
    /// How many milliseconds this machine's clock is ahead of the leader's. None if the answer took too long.
    /// `last_result` is the result of the previous comparison, which the pacemaker shows to others.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn compare_clocks(&self, last_result: Option<i64>) -> Result<Option<i64>, Error> {
        let comparison = Comparison::begin();
        let request = ClockRequest { ahead_ms: last_result };
        let response = self.transport.report(&nodes::CLOCK, &request).await?;
        let answer: ClockAnswer = read_json(nodes::CLOCK.action, response).await?;
        Ok(comparison.ahead_of(answer.now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_offset_allows_for_half_the_round_trip_and_ignores_slow_replies() {
        let comparison = Comparison { sent_at: Instant::now(), local_time: Timestamp(10_000) };
        let ahead =
            |round_trip, remote_time| comparison.ahead_after(Duration::from_millis(round_trip), Timestamp(remote_time));

        assert_eq!(ahead(0, 10_000), Some(0));
        assert_eq!(ahead(400, 10_200), Some(0));
        assert_eq!(ahead(400, 9_200), Some(1_000));
        assert_eq!(ahead(400, 13_200), Some(-3_000));
        assert_eq!(ahead(501, 10_250), None);
    }
}
