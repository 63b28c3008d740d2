//! The clock by which crons are due. Nothing else uses it.
//!
//! The log's time never goes back, and may be ahead for a long time after a clock was set forward. So crons are due by
//! the leader's wall clock.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use common::time::{Span, Timestamp};

/// A wall clock; all clones show the same time.
#[derive(Clone, Copy, Debug, Default)]
pub struct WallClock {
    /// `None` means that the system clock is used without scaling.
    scale: Option<Scale>,
}

#[derive(Clone, Copy, Debug)]
struct Scale {
    start: Timestamp,
    rate: u32,
}

impl WallClock {
    /// The system's clock.
    pub fn system() -> Self {
        Self::default()
    }

    /// A clock for tests, in which minutes pass in seconds. Until `start`, it shows the system's time; from then on,
    /// it runs `rate` times as fast. All clocks with the same values show the same time. Only crons use it, also for
    /// their timeouts.
    pub fn scaled(start: Timestamp, rate: u32) -> Self {
        Self { scale: Some(Scale { start, rate: rate.max(1) }) }
    }

    /// The time of day.
    pub fn now(&self) -> Timestamp {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        self.at(Timestamp(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX)))
    }

    /// The time that this clock shows when the system's clock shows `real`.
    fn at(self, real: Timestamp) -> Timestamp {
        match self.scale {
            None => real,
            Some(Scale { start, .. }) if real <= start => real,
            Some(Scale { start, rate }) => {
                let elapsed = real.since(start).0.saturating_mul(u64::from(rate));
                start.after(Span(elapsed))
            }
        }
    }

    /// How long it takes until this clock shows `time`, rounded up to a millisecond.
    pub fn until(&self, time: Timestamp) -> Duration {
        let real = match self.scale {
            Some(Scale { start, .. }) if time > start => {
                start.since(Timestamp(0)).duration() + self.real_duration(time.since(start))
            }
            _ => time.since(Timestamp(0)).duration(),
        };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        real.saturating_sub(now)
    }

    /// How long `span` of this clock really takes.
    pub fn real_duration(&self, span: Span) -> Duration {
        span.duration() / self.rate()
    }

    /// How far this clock advances in `real`.
    pub fn span_in(&self, real: Duration) -> Span {
        let millis = real.saturating_mul(self.rate()).as_millis();
        Span(u64::try_from(millis).unwrap_or(u64::MAX))
    }

    fn rate(self) -> u32 {
        self.scale.map_or(1, |scale| scale.rate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scaled_clock_starts_at_the_real_time_and_runs_faster() {
        let clock = WallClock::scaled(Timestamp(60_000), 60);

        assert_eq!(clock.at(Timestamp(50_000)), Timestamp(50_000));
        assert_eq!(clock.at(Timestamp(60_000)), Timestamp(60_000));
        assert_eq!(clock.at(Timestamp(61_000)), Timestamp(120_000));
        assert_eq!(clock.real_duration(Span::seconds(60)), Duration::from_secs(1));
        assert_eq!(clock.span_in(Duration::from_secs(1)), Span::seconds(60));
        assert_eq!(WallClock::system().at(Timestamp(7)), Timestamp(7));
    }
}
