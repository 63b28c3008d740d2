//! Limits the share of its time that an application loses to the freezes of its standby.

use std::time::Duration;

use common::freeze::FREEZE_LIMIT;

/// A freeze is paid off after this many times its length, so an application loses at most 5% of its time.
const REST_FACTOR: u32 = 20;
/// The debt that delays no round. It covers two of the longest freezes, as on a machine that is busy for a moment.
const CREDIT: Duration = FREEZE_LIMIT.saturating_mul(2 * REST_FACTOR);

/// The time that must still pass to pay off recent freezes.
#[derive(Debug, Default)]
pub(super) struct FreezeBudget {
    debt: Duration,
}

impl FreezeBudget {
    /// Records the freeze of a round. Returns the time from the start of this round to the start of the next, which is
    /// at least `interval`.
    pub(super) fn spend(&mut self, frozen: Duration, interval: Duration) -> Duration {
        let debt = self.debt + frozen * REST_FACTOR;
        let until_next_round = debt.saturating_sub(CREDIT).max(interval);
        self.debt = debt.saturating_sub(until_next_round);
        until_next_round
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(15);

    #[test]
    fn standby_does_not_fall_behind_after_two_slow_freezes() {
        let mut budget = FreezeBudget::default();
        let short = Duration::from_millis(100);

        let intervals = [FREEZE_LIMIT, FREEZE_LIMIT, short].map(|frozen| budget.spend(frozen, INTERVAL));

        assert_eq!(intervals, [INTERVAL; 3]);
    }

    #[test]
    fn freezes_that_stay_slow_take_a_twentieth_of_the_time() {
        let mut budget = FreezeBudget::default();

        let intervals = [FREEZE_LIMIT; 10].map(|frozen| budget.spend(frozen, INTERVAL));

        assert_eq!(intervals[3..], [FREEZE_LIMIT * 20; 7]);
    }
}
