//! Time as data: pure crates receive the current time, and never read the clock.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Milliseconds since 1970-01-01T00:00:00Z, from the clock of the leader that proposes a change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Adds `span` to this time, saturating.
    #[must_use]
    pub fn after(self, span: Span) -> Self {
        Self(self.0.saturating_add(span.0))
    }

    /// Subtracts `span` from this time, saturating.
    #[must_use]
    pub fn before(self, span: Span) -> Self {
        Self(self.0.saturating_sub(span.0))
    }

    /// Reads a time in the form of RFC 3339, as it is displayed.
    pub fn parse(text: &str) -> Option<Self> {
        let time: jiff::Timestamp = text.parse().ok()?;
        u64::try_from(time.as_millisecond()).ok().map(Self)
    }

    /// The time since `earlier`; zero if it is in the future.
    pub fn since(self, earlier: Self) -> Span {
        Span(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time =
            i64::try_from(self.0).ok().and_then(|millisecond| jiff::Timestamp::from_millisecond(millisecond).ok());
        match time {
            Some(time) => write!(f, "{time}"),
            None => write!(f, "{}ms", self.0),
        }
    }
}

/// A duration in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Span(pub u64);

impl Span {
    /// Creates a span from whole seconds.
    pub const fn seconds(seconds: u64) -> Self {
        Self(seconds.saturating_mul(1000))
    }

    /// The span in a single unit, rounded down, as users type it: `250ms`, `1.5s`, `5m`, `3h`, `2d`.
    pub fn rounded(self) -> String {
        match self.0 / 1000 {
            0 => format!("{}ms", self.0),
            seconds @ 1..10 if self.0 % 1000 >= 100 => {
                format!("{seconds}.{}s", self.0 % 1000 / 100)
            }
            seconds @ 1..120 => format!("{seconds}s"),
            seconds @ 120..7200 => format!("{}m", seconds / 60),
            seconds @ 7200..172_800 => format!("{}h", seconds / 3600),
            seconds => format!("{}d", seconds / 86_400),
        }
    }

    /// Converts the span to the standard library's type.
    pub const fn duration(self) -> std::time::Duration {
        std::time::Duration::from_millis(self.0)
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => f.write_str("0s"),
            milliseconds if milliseconds % 86_400_000 == 0 => write!(f, "{}d", milliseconds / 86_400_000),
            milliseconds if milliseconds % 3_600_000 == 0 => write!(f, "{}h", milliseconds / 3_600_000),
            milliseconds if milliseconds % 60_000 == 0 => write!(f, "{}m", milliseconds / 60_000),
            milliseconds if milliseconds % 1000 == 0 => write!(f, "{}s", milliseconds / 1000),
            milliseconds => write!(f, "{milliseconds}ms"),
        }
    }
}

/// Microseconds in the form of [`Span::rounded`], with one decimal below 10ms.
pub fn latency(us: u64) -> String {
    match us {
        0..10_000 => format!("{}.{}ms", us / 1000, us % 1000 / 100),
        _ => Span(us / 1000).rounded(),
    }
}
