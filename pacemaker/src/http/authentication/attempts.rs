//! Limits how often wrong secrets can be tried.
//!
//! Secrets have at least 128 bits, so guessing is hopeless; this keeps guesses from costing more than a hash. Only
//! wrong secrets are counted, across all callers: a caller with the right secret is never locked out, and nothing is
//! stored about anyone.

use std::time::{Duration, Instant};

use http::StatusCode;
use http::header::RETRY_AFTER;
use parking_lot::Mutex;

use crate::http::error::{ApiResult, Failure};

/// Wrong attempts that may come at once, such as from a fleet of machines with the same old token.
const BURST: u32 = 200;
/// After a burst, one attempt is allowed per interval.
const REFILL_INTERVAL: Duration = Duration::from_millis(50);

/// Counts wrong attempts.
#[derive(Debug)]
pub(crate) struct Attempts {
    /// The time at which all wrong attempts are forgotten; each attempt adds [`REFILL_INTERVAL`].
    refilled_at: Mutex<Instant>,
}

impl Default for Attempts {
    fn default() -> Self {
        Self { refilled_at: Mutex::new(Instant::now()) }
    }
}

impl Attempts {
    /// Counts a wrong attempt, and refuses it if there were too many.
    pub(crate) fn take(&self) -> ApiResult<()> {
        if self.take_at(Instant::now()) {
            return Ok(());
        }
        Err(Failure::new(
            StatusCode::TOO_MANY_REQUESTS,
            "too_many_attempts",
            "Too many wrong attempts.",
            "Too many unknown tokens were tried. Check yours, and try again later.",
        )
        .with_header(RETRY_AFTER, 1))
    }

    fn take_at(&self, now: Instant) -> bool {
        let mut refilled_at = self.refilled_at.lock();
        let from = (*refilled_at).max(now);
        if from.saturating_duration_since(now) >= REFILL_INTERVAL * BURST {
            return false;
        }
        *refilled_at = from + REFILL_INTERVAL;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_wrong_attempts_are_refused_for_a_while() {
        let attempts = Attempts::default();
        let start = Instant::now() + REFILL_INTERVAL;

        let allowed = (0..1_000).filter(|_| attempts.take_at(start)).count();
        assert_eq!(allowed, BURST as usize);
        assert!(!attempts.take_at(start));
        assert!(attempts.take_at(start + REFILL_INTERVAL));
        assert!(!attempts.take_at(start + REFILL_INTERVAL));
        assert!(attempts.take_at(start + REFILL_INTERVAL * BURST * 2));
    }
}
