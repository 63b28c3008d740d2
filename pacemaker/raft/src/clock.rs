//! The time that goes into the log: the wall clock, as far as it can be trusted.
//!
//! Time in the log never goes backwards. If a wall clock that was set back were used as it is, time would stand still,
//! and so would everything that waits for a time: no node would ever be considered silent. So time continues from
//! where it was, by the monotonic clock and slightly slower, until the wall clock has caught up. If the wall clock was
//! set back by an hour, that takes ten hours.

use std::time::Instant;

use common::time::{Span, Timestamp};

/// While the log's time is ahead of the wall clock, it runs slower by one part in this many. Waits take that much
/// longer, which is harmless; they must never become shorter.
const SLOWER_BY: u128 = 10;

/// A clock that never goes back and never stands still.
#[derive(Debug, Default)]
pub(crate) struct Clock {
    anchor: Option<Anchor>,
}

/// The last time that came from the wall clock or the log.
#[derive(Clone, Copy, Debug)]
struct Anchor {
    time: Timestamp,
    read_at: Instant,
}

impl Clock {
    /// The time at `instant`, given the time on the wall clock and the newest time in the log, `floor`.
    pub(crate) fn read(&mut self, instant: Instant, wall: Timestamp, floor: Timestamp) -> Timestamp {
        let reported = wall.max(floor);
        let projected = self.anchor.map(|anchor| {
            let elapsed = instant.saturating_duration_since(anchor.read_at).as_millis();
            let slowed = elapsed - elapsed / SLOWER_BY;
            anchor.time.after(Span(u64::try_from(slowed).unwrap_or(u64::MAX)))
        });
        if let Some(projected) = projected
            && projected >= reported
        {
            return projected;
        }

        self.anchor = Some(Anchor { time: reported, read_at: instant });
        reported
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn time_advances_even_if_the_wall_clock_is_set_back() {
        let mut clock = Clock::default();
        let start = Instant::now();
        let mut at = |elapsed, wall, floor| {
            let instant = start + Duration::from_millis(elapsed);
            clock.read(instant, Timestamp(wall), Timestamp(floor)).0
        };

        assert_eq!(at(0, 10_000, 0), 10_000);
        assert_eq!(at(100, 10_100, 0), 10_100);
        assert_eq!(at(200, 50_000, 10_100), 50_000, "set forward");
        assert_eq!(at(300, 10_300, 50_000), 50_090, "set back");
        assert_eq!(at(1_300, 11_300, 50_000), 50_990, "and it goes on");
        assert_eq!(at(1_400, 11_400, 90_000), 90_000, "the log is ahead");
        assert_eq!(at(1_500, 11_500, 90_000), 90_090);
    }

    #[test]
    fn wall_clock_catches_up() {
        const HOUR_MILLIS: u64 = 3_600_000;
        let mut clock = Clock::default();
        let start = Instant::now();
        let mut ahead = |hours: u64| {
            let wall = Timestamp(hours * HOUR_MILLIS);
            let instant = start + Duration::from_millis(hours * HOUR_MILLIS);
            clock.read(instant, wall, Timestamp(HOUR_MILLIS)).since(wall)
        };

        assert_eq!(ahead(0), Span(HOUR_MILLIS));
        assert_eq!(ahead(5), Span(HOUR_MILLIS / 2));
        assert_eq!(ahead(10), Span(0));
        assert_eq!(ahead(11), Span(0));
    }

    #[test]
    fn time_advances_however_often_it_is_read() {
        let mut clock = Clock::default();
        let start = Instant::now();
        let floor = Timestamp(1_000);

        let last =
            (0..=10_000).map(|step| clock.read(start + Duration::from_micros(100 * step), Timestamp(0), floor)).last();

        assert_eq!(last, Some(Timestamp(1_900)));
    }
}
