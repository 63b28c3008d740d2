//! Reads `--since` and `--until` as people type them.

use common::time::Timestamp;
use jiff::civil::{Date, Time};
use jiff::{Span, ToSpan as _, ZonedDateTime};

const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// A time as the user typed it, not yet resolved to a date.
enum TypedTime {
    Exact(ZonedDateTime),
    Day(Date),
    TimeOfDay(Time),
}

/// The limits of a search in the logs.
#[derive(Debug)]
pub(super) struct Period {
    pub(super) since: Option<Timestamp>,
    pub(super) until: Option<Timestamp>,
}

/// The beginning and end of a period in the time zone of `now`.
///
/// A day in `since` means its morning, and in `until` its evening. A time of day in `since` is its latest occurrence,
/// and in `until` its first occurrence after `since`.
pub(super) fn parse(since: Option<&str>, until: Option<&str>, now: &ZonedDateTime) -> Result<Period, String> {
    let invalid = |text: &str| {
        format!(
            "`{text}` is not a time: write `10m`, `14:05`, `yesterday`, `tuesday 14:05`, `2026-12-22` or \
             `2026-12-22T13:05:30Z`"
        )
    };

    let start = since.map(|text| start(text, now).ok_or_else(|| invalid(text))).transpose()?;
    let end = until.map(|text| end(text, start.as_ref(), now).ok_or_else(|| invalid(text))).transpose()?;
    if let Some((start, end)) = start.as_ref().zip(end.as_ref())
        && end <= start
    {
        let [start, end] = [start, end].map(|time| time.strftime("%Y-%m-%d %H:%M:%S"));
        return Err(format!("--until ({end}) is not after --since ({start})"));
    }

    let stamp = |time: ZonedDateTime| Timestamp(time.timestamp().as_millisecond().max(0).cast_unsigned());
    Ok(Period { since: start.map(stamp), until: end.map(stamp) })
}

fn start(text: &str, now: &ZonedDateTime) -> Option<ZonedDateTime> {
    match read(text, now)? {
        TypedTime::Exact(time) => Some(time),
        TypedTime::Day(day) => at(day, Time::midnight(), now),
        TypedTime::TimeOfDay(time) if time <= now.time() => at(now.date(), time, now),
        TypedTime::TimeOfDay(time) => at(now.date().yesterday().ok()?, time, now),
    }
}

fn end(text: &str, since: Option<&ZonedDateTime>, now: &ZonedDateTime) -> Option<ZonedDateTime> {
    match (read(text, now)?, since) {
        (TypedTime::Exact(time), _) => Some(time),
        (TypedTime::Day(day), _) => at(day.tomorrow().ok()?, Time::midnight(), now),
        (TypedTime::TimeOfDay(time), None) => at(now.date(), time, now),
        (TypedTime::TimeOfDay(time), Some(since)) if time > since.time() => at(since.date(), time, now),
        (TypedTime::TimeOfDay(time), Some(since)) => at(since.date().tomorrow().ok()?, time, now),
    }
}

fn at(day: Date, time: Time, now: &ZonedDateTime) -> Option<ZonedDateTime> {
    day.to_datetime(time).to_zoned_datetime(now.time_zone().clone()).ok()
}

fn read(text: &str, now: &ZonedDateTime) -> Option<TypedTime> {
    let text = text.trim().to_lowercase();
    if let Ok(exact) = text.parse::<jiff::Timestamp>() {
        return Some(TypedTime::Exact(exact.to_zoned_datetime(now.time_zone().clone())));
    }
    if text == "now" {
        return Some(TypedTime::Exact(now.clone()));
    }
    if let Some(time) = time_of_day(&text) {
        return Some(TypedTime::TimeOfDay(time));
    }
    if let Some(day) = day(&text, now.date()) {
        return Some(TypedTime::Day(day));
    }

    let with_time =
        text.rsplit_once([' ', 't']).and_then(|(first, last)| day(first.trim(), now.date()).zip(time_of_day(last)));
    if let Some((day, time)) = with_time {
        return at(day, time, now).map(TypedTime::Exact);
    }

    let ago = text.parse::<Span>().ok()?.abs();
    now.checked_sub(ago).ok().map(TypedTime::Exact)
}

/// `9:05`, `14:05`, or `14:05:30.25`. A bare number could mean many things.
fn time_of_day(text: &str) -> Option<Time> {
    let (hour, rest) = text.split_once(':')?;
    let hour: u8 = hour.parse().ok()?;
    format!("{hour:02}:{rest}").parse().ok()
}

/// A date, or the last day with this name. `last` excludes today.
fn day(text: &str, today: Date) -> Option<Date> {
    let name = text.strip_prefix("last ").unwrap_or(text);
    let weekday = WEEKDAYS.iter().position(|day| name.len() >= 3 && day.starts_with(name));
    let days_back = match (text, weekday) {
        ("today", _) => 0,
        ("yesterday", _) => 1,
        (_, Some(weekday)) => {
            let days_back = i64::from(today.weekday().to_monday_zero_offset()) - i64::try_from(weekday).ok()?;
            match days_back.rem_euclid(7) {
                0 if name != text => 7,
                days_back => days_back,
            }
        }
        (_, None) => return Date::strptime("%Y-%m-%d", text).ok(),
    };
    today.checked_sub(days_back.days()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A Friday afternoon in Berlin.
    fn now() -> ZonedDateTime {
        "2026-12-25T15:00[Europe/Berlin]".parse().unwrap()
    }

    /// Reads a period, and writes it in UTC.
    fn period(since: &str, until: &str) -> Result<String, String> {
        let [since, until] = [since, until].map(|text| Some(text).filter(|text| !text.is_empty()));
        let Period { since, until } = parse(since, until, &now())?;
        let [since, until] = [since, until].map(|time| time.map(|time| time.to_string()));
        Ok(format!("{} {}", since.unwrap_or_default(), until.unwrap_or_default()).replace("2026-12-", ""))
    }

    #[test]
    fn periods_are_parsed_in_everyday_formats() {
        for (since, until, expected) in [
            ("tuesday", "14:00", "21T23:00:00Z 22T13:00:00Z"),
            ("Tue", "tuesday", "21T23:00:00Z 22T23:00:00Z"),
            ("friday 9:05", "now", "25T08:05:00Z 25T14:00:00Z"),
            ("last friday", "yesterday", "17T23:00:00Z 24T23:00:00Z"),
            ("22:00", "02:00", "24T21:00:00Z 25T01:00:00Z"),
            ("2h", "10 minutes ago", "25T12:00:00Z 25T13:50:00Z"),
            ("3d", "", "22T14:00:00Z "),
            ("", "14:00", " 25T13:00:00Z"),
            ("2026-12-22", "2026-12-22T14:05", "21T23:00:00Z 22T13:05:00Z"),
            ("2026-12-22 14:05:30.120", "2026-12-22T15:00:00Z", "22T13:05:30.12Z 22T15:00:00Z"),
        ] {
            assert_eq!(period(since, until).as_deref(), Ok(expected), "{since} to {until}");
        }
    }

    #[test]
    fn nonsense_and_reversed_periods_are_refused() {
        for text in ["14", "25:00", "tuesday noon", "t", "2026-02-30"] {
            assert!(period(text, "").unwrap_err().contains("is not a time"), "{text}");
        }
        assert!(period("1h", "2h").unwrap_err().contains("is not after"));
    }
}
