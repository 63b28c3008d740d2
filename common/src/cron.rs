//! When a cron is due: its expression, its time zone, and the times that follow from them.
//!
//! Due times are instants, and one rule determines them: a matching local time is due at the first instant at which
//! the zone's clock shows it or a later time. So times that a clock change skips are due at the first instant after
//! the gap, together with anything else that is due then. A time that a clock change repeats is due only the first
//! time, unless the expression matches every hour: such a cron is meant to run all day, so it is due both times.
//!
//! ```text
//! text ── expression ──> Pattern ── next_from ──> local minute ── Zone ──> Timestamp
//! ```

mod calendar;
mod expression;
mod pattern;
mod zone;

use std::fmt;

use derive_more::{Display, Into};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

pub use expression::{EXPRESSION_MAX_BYTES, ScheduleError};
pub use zone::{Zone, ZoneError};

use pattern::Pattern;

/// A valid cron expression that matches at least one time.
///
/// Once accepted, an expression is kept unchanged, even by a release that interprets it differently or cannot read it.
/// If it cannot be read, it is never due.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Display, Into)]
#[serde(from = "String", into = "String")]
#[display("{expression}")]
pub struct Schedule {
    #[into]
    expression: String,
    /// None if this release cannot read the expression.
    pattern: Option<Pattern>,
}

impl Schedule {
    /// Parses an expression: five fields with lists, ranges, steps, and names, or a nickname.
    ///
    /// The syntax of 2013 is supported too: `L`, `W`, `#`, and `%n` for every n-th minute, hour, day or month since
    /// 1970 in local time (days for a day of the week too, as in 2013).
    ///
    /// # Errors
    /// Which field is wrong, and why.
    pub fn parse(text: &str) -> Result<Self, ScheduleError> {
        let pattern = expression::parse(text)?;
        Ok(Self { expression: text.trim().to_owned(), pattern: Some(pattern) })
    }

    /// False if another release accepted the expression, but this one cannot read it.
    pub fn is_known(&self) -> bool {
        self.pattern.is_some()
    }

    /// The nicknames that may replace the five fields, such as `@hourly`.
    pub fn nicknames() -> impl Iterator<Item = &'static str> {
        expression::nicknames()
    }

    /// The expression as written.
    pub fn as_str(&self) -> &str {
        &self.expression
    }

    /// The first due time after `after`, in the local time of `zone`.
    ///
    /// Returns `None` if there is none: this release does not know the expression or the zone, a period since 1970
    /// (`%n`) is so long that the search gives up, or the calendar ends.
    pub fn next_after(&self, after: Timestamp, zone: &Zone) -> Option<Timestamp> {
        let pattern = self.pattern.as_ref()?;
        let first = first_occurrence_after(after, pattern, zone);
        if !pattern.matches_every_hour() {
            return first;
        }

        first.into_iter().chain(repetition_after(after, pattern, zone)).min()
    }
}

/// The first time after `after` at which the clock reaches a matching minute that it has not shown before.
fn first_occurrence_after(after: Timestamp, pattern: &Pattern, zone: &Zone) -> Option<Timestamp> {
    let mut minute = zone.first_minute_due_after(after)?;

    // The first match is the result, except for unusual clock changes that have never occurred.
    for _ in 0..CANDIDATES_MAX {
        minute = pattern.next_from(minute)?;
        let slot = zone.due(minute)?;
        if slot > after {
            return Some(slot);
        }
        minute = minute.saturating_add(1);
    }
    None
}

/// The first time after `after` at which the clock repeats a matching minute.
///
/// Only the nearest clock change is examined. A minute that a later change repeats has its first occurrence after
/// `after` too, so its repetition cannot be the next due time.
fn repetition_after(after: Timestamp, pattern: &Pattern, zone: &Zone) -> Option<Timestamp> {
    let minute = pattern.next_from(zone.first_minute_since_change(after)?)?;
    zone.repetition(minute).filter(|slot| *slot > after)
}

/// The most matching local minutes that [`Schedule::next_after`] examines to find the next due time.
const CANDIDATES_MAX: u32 = 64;

/// Writes only the expression.
impl fmt::Debug for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Schedule").field(&self.expression).finish()
    }
}

impl From<String> for Schedule {
    fn from(expression: String) -> Self {
        let pattern = expression::parse(&expression).ok();
        Self { expression, pattern }
    }
}
