//! The period and the steps that a query asks for.

use serde::{Deserialize, Serialize};

use crate::api::statistics::{POINTS_MAX, Question, STATISTICS_MAX_SECONDS, StatisticsQuery};
use crate::time::{Span, Timestamp};

/// Seconds in a minute, and in the hour for which metrics by the second are kept.
const MINUTE_SECONDS: u64 = 60;
const HOUR_SECONDS: u64 = 3600;
/// The default length of the period in seconds.
const DEFAULT_PERIOD: u64 = 60;
/// The minimum number of points in a series, if the query does not choose the length of a step.
const DEFAULT_POINTS: u64 = 60;
/// Lengths of steps that are easy to read, in seconds. Longer steps are whole minutes.
const STEP_SECONDS: [u64; 7] = [1, 2, 5, 10, 15, 20, 30];

/// Consecutive steps of equal length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Window {
    /// The start of the first step, in seconds since 1970.
    pub from: u64,
    /// The length of each step in seconds. From a minute up, it is a whole number of minutes.
    pub step: u64,
    /// The number of steps.
    pub count: u64,
}

impl Window {
    /// The steps for a query. If metrics are not kept at the requested resolution, the nearest available resolution is
    /// used, and the response states it.
    pub fn of(query: &StatisticsQuery, now: Timestamp) -> Self {
        let last = query.last.unwrap_or(DEFAULT_PERIOD).clamp(1, STATISTICS_MAX_SECONDS);
        let finest_step = last.div_ceil(POINTS_MAX);
        let wanted_step = match query.step {
            Some(step) => step.clamp(1, last),
            None => default_step(last),
        };
        let step = wanted_step.max(finest_step);
        let step =
            if last > HOUR_SECONDS || step > MINUTE_SECONDS { step.next_multiple_of(MINUTE_SECONDS) } else { step };
        let count = last.div_ceil(step).min(POINTS_MAX);

        // The previous second has ended on every machine. Long steps change rarely, so that responses can be cached.
        let interval = step.checked_div(MINUTE_SECONDS).unwrap_or(1).clamp(1, MINUTE_SECONDS);
        let until = now.0.checked_div(1000).unwrap_or(0).saturating_sub(1);
        let until = until.saturating_sub(until.checked_rem(interval).unwrap_or(0));

        Self { from: until.saturating_sub(step.saturating_mul(count)), step, count }
    }

    /// The same steps by a clock that is ahead by `ahead` seconds.
    #[must_use]
    pub fn shifted(self, ahead: i64) -> Self {
        Self { from: self.from.saturating_add_signed(ahead), ..self }
    }

    /// The end of the last step.
    pub fn until(&self) -> u64 {
        self.from.saturating_add(self.step.saturating_mul(self.count))
    }

    /// The number of the step that contains a second.
    pub fn step_of(&self, second: u64) -> Option<u64> {
        let index = second.checked_sub(self.from)?.checked_div(self.step)?;
        (index < self.count).then_some(index)
    }

    /// The start of a step.
    pub fn step_start(&self, index: u64) -> u64 {
        self.from.saturating_add(self.step.saturating_mul(index))
    }

    /// How long a response stays valid.
    pub fn shift_interval(&self) -> Span {
        let interval = self.step.checked_div(MINUTE_SECONDS).unwrap_or(1);
        Span::seconds(interval.clamp(1, MINUTE_SECONDS))
    }

    /// The `last` seconds in steps of `step` seconds, adjusted as in [`of`](Self::of).
    pub fn recent(last: u64, step: u64, now: Timestamp) -> Self {
        let query = StatisticsQuery { last: Some(last), step: Some(step), ..StatisticsQuery::default() };
        Self::of(&query, now)
    }
}

/// The longest step that is easy to read, and that divides the `last` seconds into at least [`DEFAULT_POINTS`] points.
fn default_step(last: u64) -> u64 {
    let longest = last.checked_div(DEFAULT_POINTS).unwrap_or(1);
    if longest >= MINUTE_SECONDS {
        return longest.saturating_sub(longest.checked_rem(MINUTE_SECONDS).unwrap_or(0));
    }

    STEP_SECONDS.into_iter().rfind(|step| *step <= longest).unwrap_or(1)
}

impl Question {
    /// The steps of the query.
    pub fn window(&self) -> Window {
        Window { from: self.from, step: self.step.max(1), count: self.count.min(POINTS_MAX) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_800_000_123_456);

    fn of(last: Option<u64>, step: Option<u64>) -> Window {
        let query = StatisticsQuery { last, step, ..StatisticsQuery::default() };
        Window::of(&query, NOW)
    }

    #[test]
    fn window_has_about_sixty_points_by_default() {
        for (last, step, count) in [
            (None, 1, 60),
            (Some(1), 1, 1),
            (Some(300), 5, 60),
            (Some(700), 10, 70),
            (Some(3600), 60, 60),
            (Some(86_400), 1440, 60),
            (Some(u64::MAX), 44_640, 60),
        ] {
            let window = of(last, None);
            assert_eq!((window.step, window.count), (step, count), "{last:?}");
        }
    }

    #[test]
    fn step_is_adjusted_to_an_available_resolution() {
        for (last, step, expected) in [
            (5, 5, (5, 1)),
            (60, 0, (1, 60)),
            (60, 3600, (60, 1)),
            (3600, 1, (3, 1200)),
            (3601, 1, (60, 61)),
            (86_400, 90, (120, 720)),
            (STATISTICS_MAX_SECONDS, 1, (1800, 1488)),
        ] {
            let window = of(Some(last), Some(step));
            assert_eq!((window.step, window.count), expected, "{last} {step}");
        }
    }

    #[test]
    fn window_ends_at_the_last_second_that_all_nodes_have_completed() {
        let window = of(None, None);

        assert_eq!(window.until(), 1_800_000_122);
        assert_eq!(window.step_of(1_800_000_121), Some(59));
        assert_eq!(window.step_of(1_800_000_122), None);
        assert_eq!(window.step_of(window.from), Some(0));
        assert_eq!(window.step_of(window.from - 1), None);
        assert_eq!(window.shifted(-5).until(), 1_800_000_117);
    }
}
