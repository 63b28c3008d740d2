//! A cron expression as bits, which finds the next matching local minute without examining each one.
//!
//! It ignores time zones: minutes are counted from 1970-01-01T00:00 in local time, as if every day had 24 hours.
#![expect(
    clippy::arithmetic_side_effects,
    reason = "minutes stay within the calendar's years and periods within 32 bits, so every sum and product fits \
         into 64 bits"
)]

use super::calendar::{DAY, HOUR, LAST_MINUTE, Month};

/// How many steps a search takes before it gives up. An expression without a period needs at most two steps a month,
/// and is due within 40 years if ever. One with periods (`%n`) takes one or two steps a day, and a longer search would
/// keep the caller waiting for a time that is years away.
const STEPS_MAX: u32 = 2000;

/// A parsed expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pattern {
    pub(super) minutes: Unit,
    pub(super) hours: Unit,
    pub(super) days: Days,
    pub(super) months: Unit,
}

impl Pattern {
    /// The first matching minute from `from` on, including `from` itself. None if the search gives up or the calendar
    /// ends.
    pub(super) fn next_from(&self, from: i64) -> Option<i64> {
        let mut minute = from;
        for _ in 0..STEPS_MAX {
            if minute > LAST_MINUTE {
                return None;
            }
            let earliest = self.earliest(minute);
            if earliest == minute {
                return Some(minute);
            }
            minute = earliest;
        }
        None
    }

    /// True if the hour field is `*`, or means the same.
    pub(super) fn matches_every_hour(&self) -> bool {
        (0..DAY / HOUR).all(|hour| self.hours.next(hour) == hour)
    }

    /// The minute itself if it matches. Otherwise a later minute, such that no minute before it matches.
    fn earliest(&self, minute: i64) -> i64 {
        let day = minute.div_euclid(DAY);
        let month = Month::from_day(day);
        let next_month = self.months.next(month.index);
        if next_month != month.index {
            return Month::from_index(next_month).first_day * DAY;
        }

        let next_day = self.days.next(day, month);
        if next_day != day {
            return next_day * DAY;
        }

        let hour = minute.div_euclid(HOUR);
        let next_hour = self.hours.next(hour);
        if next_hour != hour {
            return next_hour * HOUR;
        }

        self.minutes.next(minute)
    }
}

/// The matching values of a unit, counted since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    /// The values whose bit is set, repeated every `cycle` values. At least one bit below `cycle` is set.
    Cycle { mask: u64, cycle: i64 },
    /// The multiples of a number, which is at least 1.
    Every(i64),
}

impl Unit {
    /// The first matching value from `value` on.
    fn next(self, value: i64) -> i64 {
        match self {
            Self::Cycle { mask, cycle } => {
                let position = value.rem_euclid(cycle);
                let rest = mask >> position;
                if rest == 0 {
                    value - position + cycle + i64::from(mask.trailing_zeros())
                } else {
                    value + i64::from(rest.trailing_zeros())
                }
            }
            Self::Every(period) => match value.rem_euclid(period) {
                0 => value,
                past => value - past + period,
            },
        }
    }
}

/// The number of kinds of months: four lengths, each beginning on one of seven days of the week.
pub(super) const MONTH_KINDS: usize = 28;

/// The length of the shortest month.
pub(super) const SHORTEST_MONTH: i64 = 28;

/// The matching days: those in the table, and those of either period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Days {
    /// The matching days for each kind of month. The lowest bit is the first day, and bits beyond the last day are
    /// ignored. Ordered by length, then by the day of the week on which the month begins.
    pub(super) by_month: [u32; MONTH_KINDS],
    /// Every n-th day since 1970, from the fields for the day of the month and the day of the week.
    pub(super) every: [Option<i64>; 2],
}

impl Days {
    /// The first matching day from `day` on, or the first day after `month` if it has none left.
    fn next(&self, day: i64, month: Month) -> i64 {
        let end = month.end_day();
        let kind = usize::try_from((month.days - SHORTEST_MONTH) * 7 + month.first_weekday());
        let days = kind.ok().and_then(|kind| self.by_month.get(kind)).copied().unwrap_or_default();

        let rest = days >> (day - month.first_day);
        let next_listed = if rest == 0 { end } else { day + i64::from(rest.trailing_zeros()) };
        self.every.iter().flatten().map(|period| Unit::Every(*period).next(day)).fold(next_listed, i64::min).min(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_find_the_first_value_that_matches() {
        let quarters = Unit::Cycle { mask: 1 | 1 << 15 | 1 << 30 | 1 << 45, cycle: 60 };
        for (value, expected) in [(0, 0), (1, 15), (45, 45), (46, 60), (-1, 0), (-60, -60)] {
            assert_eq!(quarters.next(value), expected, "{value}");
        }

        for (value, expected) in [(0, 0), (1, 7), (7, 7), (8, 14), (-1, 0), (-8, -7)] {
            assert_eq!(Unit::Every(7).next(value), expected, "{value}");
        }
    }
}
