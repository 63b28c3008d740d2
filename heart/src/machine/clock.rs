//! Time that only moves forward: milliseconds since the heart started, or since the machine booted.
//!
//! Decisions take a [`Moment`] as an argument; only the code around them reads a [`Clock`].

use common::time::Span;
use rustix::time::{ClockId, clock_gettime};

/// A point in time, milliseconds after the heart's start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Moment(pub u64);

impl Moment {
    /// This moment plus `span`, saturating.
    #[must_use]
    pub const fn after(self, span: Span) -> Self {
        Self(self.0.saturating_add(span.0))
    }

    /// The time since `earlier`; zero if it is in the future.
    pub const fn since(self, earlier: Self) -> Span {
        Span(self.0.saturating_sub(earlier.0))
    }
}

/// A point in time, in milliseconds since the machine booted, including suspended time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct BootTime(pub u64);

impl BootTime {
    /// The present.
    pub fn now() -> Self {
        let now = clock_gettime(ClockId::Boottime);
        let seconds = u64::try_from(now.tv_sec).unwrap_or(0);
        let millis = u64::try_from(now.tv_nsec).unwrap_or(0) / 1_000_000;
        Self(seconds.saturating_mul(1000).saturating_add(millis))
    }

    /// This point plus `span`.
    #[must_use]
    pub const fn after(self, span: Span) -> Self {
        Self(self.0.saturating_add(span.0))
    }
}

/// Measures the time since the heart started by the time since boot, which includes suspended time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start: BootTime,
}

impl Clock {
    /// A clock that starts at zero.
    pub(crate) fn start() -> Self {
        Self { start: BootTime::now() }
    }

    /// The present moment.
    pub(crate) fn now(self) -> Moment {
        self.moment(BootTime::now())
    }

    /// Converts a point in time to a moment; zero if it is before the start.
    pub(crate) const fn moment(self, time: BootTime) -> Moment {
        Moment(time.0.saturating_sub(self.start.0))
    }

    /// Converts a moment to a point in time.
    pub(crate) const fn boot_time(self, moment: Moment) -> BootTime {
        BootTime(self.start.0.saturating_add(moment.0))
    }
}
