//! Exponential backoff: how long to wait before a retry.

use std::time::Duration;

/// Waiting times between attempts that fail: each is twice as long as the one before, up to a limit.
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    next: Duration,
}

impl Backoff {
    /// Waiting times from `first` to `longest`.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, next: first }
    }

    /// Returns the time to wait before the next attempt, and doubles it for the following attempt.
    pub fn next_wait(&mut self) -> Duration {
        let wait = self.next;
        self.next = wait.saturating_mul(2).min(self.longest);
        wait
    }

    /// The time to wait after this many consecutive failures, for callers that count the failures themselves.
    pub fn wait_after(&self, failures: u32) -> Duration {
        let factor = 2_u32.saturating_pow(failures.saturating_sub(1));
        self.first.saturating_mul(factor).min(self.longest)
    }

    /// Starts from the beginning, because an attempt succeeded.
    pub const fn reset(&mut self) {
        self.next = self.first;
    }

    /// True if no attempt has failed since the last success.
    pub fn is_fresh(&self) -> bool {
        self.next == self.first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_limit_until_an_attempt_succeeds() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        assert!(backoff.is_fresh());

        let waits: Vec<u64> = (0..5).map(|_| backoff.next_wait().as_secs()).collect();
        assert_eq!(waits, [1, 2, 4, 5, 5]);

        backoff.reset();
        assert_eq!(backoff.next_wait().as_secs(), 1);
    }

    #[test]
    fn delays_computed_from_a_failure_count_are_the_same() {
        let backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));

        let waits = [1, 2, 3, 4, u32::MAX].map(|failures| backoff.wait_after(failures).as_secs());

        assert_eq!(waits, [1, 2, 4, 5, 5]);
    }
}
