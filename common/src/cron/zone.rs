//! Time zones: when local minutes are due.
#![expect(
    clippy::arithmetic_side_effects,
    reason = "instants stay within the calendar's years, and offsets are about a day at most, in milliseconds"
)]

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};

use derive_more::{Display, Into};
use jiff::tz::{AmbiguousOffset, TimeZone, TimeZoneDatabase};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

use super::calendar;

const MINUTE_MS: i64 = 60_000;

/// The furthest that a clock is ever set back. Zones have moved across the date line.
const REPEATED_MAX_MS: i64 = 26 * 60 * MINUTE_MS;

/// How many clock changes to examine for the end of one gap. Real ones are months apart.
const CHANGES_MAX: usize = 8;

/// The longest name to look up: four times as long as any in the database.
const NAME_MAX_BYTES: usize = 256;

/// A time zone by its IANA name, such as `Europe/Paris`.
///
/// The time zone database is part of the program, so a name has the same meaning on every node with the same release.
/// Once accepted, a name is kept unchanged, even by a release that does not know it. Then nothing is ever due in that
/// zone.
#[derive(Clone, Serialize, Deserialize, JsonSchema, Display, Into)]
#[serde(from = "String", into = "String")]
#[display("{name}")]
pub struct Zone {
    #[into]
    name: String,
    time_zone: Option<TimeZone>,
}

/// The text is not the name of a time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no time zone of the IANA database has this name")]
pub struct ZoneError;

impl Zone {
    /// Finds a zone by its name, ignoring case.
    ///
    /// # Errors
    /// If the database has no such zone.
    pub fn parse(text: &str) -> Result<Self, ZoneError> {
        let time_zone = look_up(text).ok_or(ZoneError)?;
        Ok(Self { name: time_zone.iana_name().unwrap_or(text).to_owned(), time_zone: Some(time_zone) })
    }

    /// UTC, which has no clock changes.
    pub fn utc() -> Self {
        Self { name: "UTC".to_owned(), time_zone: Some(TimeZone::UTC) }
    }

    /// The name as spelled in the database.
    pub fn as_str(&self) -> &str {
        &self.name
    }

    /// False if another release accepted the zone, but this one does not know it.
    pub fn is_known(&self) -> bool {
        self.time_zone.is_some()
    }

    /// The names of all zones.
    pub fn names() -> impl Iterator<Item = String> {
        let names: Vec<String> = TimeZoneDatabase::bundled().available().map(|name| name.as_str().to_owned()).collect();
        names.into_iter()
    }

    /// The local time of an instant with its offset from UTC, in the format of RFC 3339.
    pub fn rfc3339(&self, time: Timestamp) -> String {
        self.local(time, "%Y-%m-%dT%H:%M:%S%:z")
    }

    /// The local time of an instant in a readable format, such as `Fri 2026-11-20 14:05 +01:00`.
    pub fn describe(&self, time: Timestamp) -> String {
        self.local(time, "%a %Y-%m-%d %H:%M %:z")
    }

    fn local(&self, time: Timestamp, format: &str) -> String {
        let zoned =
            self.time_zone.as_ref().and_then(|time_zone| Some(instant(time)?.to_zoned_datetime(time_zone.clone())));
        zoned.map_or_else(|| time.to_string(), |zoned| zoned.strftime(format).to_string())
    }

    /// The first local minute that is due after `after`: everything that the clock has shown or skipped by then is
    /// already due.
    pub(super) fn first_minute_due_after(&self, after: Timestamp) -> Option<i64> {
        let time_zone = self.time_zone.as_ref()?;
        let now = instant(after)?;
        let now_ms = now.as_millisecond();
        if let Ok(offset) = time_zone.to_fixed_offset() {
            let local_ms = now_ms + offset_ms(offset);
            return Some(local_ms.div_euclid(MINUTE_MS) + 1);
        }

        // A clock change that happens at this very instant is included.
        let just_after = jiff::Timestamp::from_millisecond(now_ms + 1).ok()?;
        let Some(change) = time_zone.preceding(just_after).next() else {
            let local_ms = now_ms + offset_ms(time_zone.to_offset(now));
            return Some(local_ms.div_euclid(MINUTE_MS) + 1);
        };

        let local_ms = now_ms + offset_ms(change.offset());
        let minute = local_ms.div_euclid(MINUTE_MS) + 1;
        let change_ms = change.timestamp().as_millisecond();
        if now_ms - change_ms > REPEATED_MAX_MS {
            return Some(minute);
        }

        let before = jiff::Timestamp::from_millisecond(change_ms - 1).ok()?;
        // The local time that the clock would have shown next before it was set back. Until it shows a later time
        // again, every minute is a repetition.
        let reached_ms = change_ms + offset_ms(time_zone.to_offset(before));
        let reached = reached_ms.div_euclid(MINUTE_MS) + i64::from(reached_ms % MINUTE_MS != 0);
        Some(minute.max(reached))
    }

    /// The first instant at which the clock shows this local minute or a later one.
    pub(super) fn due(&self, minute: i64) -> Option<Timestamp> {
        let time_zone = self.time_zone.as_ref()?;
        let local_ms = minute * MINUTE_MS;
        if let Ok(offset) = time_zone.to_fixed_offset() {
            return timestamp(local_ms - offset_ms(offset));
        }

        let local = calendar::date_time(minute)?;
        match time_zone.to_ambiguous_timestamp(local).offset() {
            AmbiguousOffset::Unambiguous { offset } => timestamp(local_ms - offset_ms(offset)),
            AmbiguousOffset::Fold { before, after: _ } => timestamp(local_ms - offset_ms(before)),
            AmbiguousOffset::Gap { before: _, after } => {
                let inside = local_ms - offset_ms(after);
                let start = jiff::Timestamp::from_millisecond(inside).ok()?;
                time_zone
                    .following(start)
                    .take(CHANGES_MAX)
                    .map(|change| (change.timestamp().as_millisecond(), change.offset()))
                    .find(|(change_ms, offset)| change_ms + offset_ms(*offset) > local_ms)
                    .and_then(|(change_ms, _)| timestamp(change_ms))
            }
        }
    }

    /// The first local minute that the clock shows both after `after` and since a clock change. That change is the
    /// first one that could still repeat a minute; none if the zone has no such change.
    pub(super) fn first_minute_since_change(&self, after: Timestamp) -> Option<i64> {
        let after_ms = instant(after)?.as_millisecond();
        let earliest = jiff::Timestamp::from_millisecond(after_ms - REPEATED_MAX_MS).ok()?;
        let change = self.time_zone.as_ref()?.following(earliest).next()?;

        let start_ms = after_ms.max(change.timestamp().as_millisecond() - 1);
        Some((start_ms + offset_ms(change.offset())).div_euclid(MINUTE_MS) + 1)
    }

    /// The instant at which the clock shows this local minute for the second time, if a clock change repeats it.
    pub(super) fn repetition(&self, minute: i64) -> Option<Timestamp> {
        let local = calendar::date_time(minute)?;
        match self.time_zone.as_ref()?.to_ambiguous_timestamp(local).offset() {
            AmbiguousOffset::Fold { before: _, after } => timestamp(minute * MINUTE_MS - offset_ms(after)),
            AmbiguousOffset::Unambiguous { .. } | AmbiguousOffset::Gap { .. } => None,
        }
    }
}

fn look_up(name: &str) -> Option<TimeZone> {
    if name.len() > NAME_MAX_BYTES {
        return None;
    }
    let time_zone = TimeZoneDatabase::bundled().get(name).ok()?;
    (!time_zone.is_unknown()).then_some(time_zone)
}

fn offset_ms(offset: jiff::tz::Offset) -> i64 {
    i64::from(offset.seconds()) * 1000
}

fn instant(time: Timestamp) -> Option<jiff::Timestamp> {
    jiff::Timestamp::from_millisecond(i64::try_from(time.0).ok()?).ok()
}

/// None before 1970 and after the end of the calendar.
fn timestamp(ms: i64) -> Option<Timestamp> {
    jiff::Timestamp::from_millisecond(ms).ok()?;
    u64::try_from(ms).ok().map(Timestamp)
}

impl PartialEq for Zone {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Zone {}

impl PartialOrd for Zone {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Zone {
    fn cmp(&self, other: &Self) -> Ordering {
        self.name.cmp(&other.name)
    }
}

impl Hash for Zone {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl fmt::Debug for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Zone").field(&self.name).finish()
    }
}

impl From<String> for Zone {
    fn from(name: String) -> Self {
        let time_zone = look_up(&name);
        Self { name, time_zone }
    }
}
