//! Parses cron expressions into patterns.
//!
//! croner parses the fields. Syntax that it interprets differently is refused beforehand, and its result is reduced to
//! bits.

mod bits;
mod check;
mod wrap;

use croner::Cron;
use croner::errors::CronError;
use croner::parser::{CronParser, Seconds, Year};

use super::calendar::DAY;
use super::pattern::Pattern;

/// The longest expression in bytes: enough to list every minute of an hour and every hour of a day.
pub const EXPRESSION_MAX_BYTES: usize = 512;

/// The nicknames and the fields that they represent.
const NICKNAMES: [(&str, &str); 7] = [
    ("@hourly", "0 * * * *"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@weekly", "0 0 * * 0"),
    ("@monthly", "0 0 1 * *"),
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
];

/// The syntax of one of the five fields.
struct Field {
    name: &'static str,
    min: u32,
    max: u32,
    /// The allowed numbers, in words.
    rule: &'static str,
    /// The names of its numbers, starting with the smallest.
    names: &'static [&'static str],
    names_rule: &'static str,
    /// The special characters that are allowed in addition to numbers.
    letters: &'static [&'static str],
    /// True for the day of the week, where 7 means Sunday too.
    is_weekday: bool,
}

const MINUTE: Field = Field {
    name: "minute",
    min: 0,
    max: 59,
    rule: "minutes are 0 to 59",
    names: &[],
    names_rule: "names are not allowed here",
    letters: &[],
    is_weekday: false,
};

const FIELDS: [Field; 5] = [
    MINUTE,
    Field { name: "hour", max: 23, rule: "hours are 0 to 23", ..MINUTE },
    Field {
        name: "day of month",
        min: 1,
        max: 31,
        rule: "days of a month are 1 to 31",
        letters: &["L", "W", "LW"],
        ..MINUTE
    },
    Field {
        name: "month",
        min: 1,
        max: 12,
        rule: "months are 1 to 12",
        names: &["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"],
        names_rule: "names of months are JAN to DEC",
        ..MINUTE
    },
    Field {
        name: "day of week",
        max: 7,
        rule: "days of the week are 0 to 7; both 0 and 7 are Sunday",
        names: &["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"],
        names_rule: "names of days are SUN to SAT",
        letters: &["L"],
        is_weekday: true,
        ..MINUTE
    },
];

impl Field {
    /// Parses a value that is given as a number or as a name.
    fn number(&self, text: &str) -> Option<u32> {
        (self.min..)
            .zip(self.names)
            .find(|(_, name)| name.eq_ignore_ascii_case(text))
            .map(|(number, _)| number)
            .or_else(|| text.parse().ok())
    }

    fn fault(&self, found: &str, reason: impl Into<String>) -> ScheduleError {
        ScheduleError::Field { field: self.name, found: found.to_owned(), reason: reason.into() }
    }
}

/// Why an expression is not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScheduleError {
    /// The expression is longer than [`EXPRESSION_MAX_BYTES`].
    #[error("it has more than {EXPRESSION_MAX_BYTES} bytes")]
    TooLong,
    /// It begins with `@` and is not a nickname.
    #[error("this nickname is unknown")]
    UnknownNickname,
    /// The expression does not have exactly five fields.
    #[error("it has {found} fields instead of 5")]
    FieldCount {
        /// The number of fields.
        found: usize,
    },
    /// A field is not valid.
    #[error("the {field} `{found}` is not allowed: {reason}")]
    Field {
        /// The name of the field.
        field: &'static str,
        /// The text of the field.
        found: String,
        /// What is wrong with the field.
        reason: String,
    },
    /// It never matches, such as February 30.
    #[error("it never matches: no year has such a time")]
    NeverFires,
}

/// The start of the search for a first match: 2000-01-01. At 1970-01-01, every period would match.
const FIRST_MINUTE: i64 = 10_957 * DAY;

/// Parses an expression, and refuses one that never matches.
pub(super) fn parse(text: &str) -> Result<Pattern, ScheduleError> {
    if text.len() > EXPRESSION_MAX_BYTES {
        return Err(ScheduleError::TooLong);
    }

    let expanded = expand_nickname(text.trim())?;
    let fields: Vec<&str> = expanded.split_whitespace().collect();
    let Ok(fields) = <[&str; 5]>::try_from(fields.as_slice()) else {
        return Err(ScheduleError::FieldCount { found: fields.len() });
    };

    for (text, field) in fields.iter().zip(&FIELDS) {
        check::check(text, field)?;
    }

    let Ok(cron) = parse_with_croner(fields) else {
        return Err(invalid_field(fields));
    };
    let pattern = bits::pattern(fields, &cron);
    match pattern.next_from(FIRST_MINUTE) {
        Some(_) => Ok(pattern),
        None => Err(ScheduleError::NeverFires),
    }
}

/// Lets croner parse the fields that it supports, and replaces periods with `*`.
fn parse_with_croner(fields: [&str; 5]) -> Result<Cron, CronError> {
    let supported_fields: Vec<String> = fields
        .into_iter()
        .zip(&FIELDS)
        .map(|(text, field)| match bits::period(text) {
            Some(_) => "*".to_owned(),
            None if field.is_weekday => wrap::as_lists(&last_sunday_as_zero(text), field),
            None => wrap::as_lists(text, field),
        })
        .collect();
    CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed).build().parse(&supported_fields.join(" "))
}

/// Replaces 7 with 0 where it names the last Sunday of a month. croner accepts 7 as Sunday everywhere else.
fn last_sunday_as_zero(weekday: &str) -> String {
    let entries: Vec<&str> = weekday
        .split(',')
        .map(|entry| match entry {
            "7L" | "7l" => "0L",
            "7#L" | "7#l" => "0#L",
            other => other,
        })
        .collect();
    entries.join(",")
}

/// Parses each field with all others replaced by `*`, to find the field with the fault.
fn invalid_field(fields: [&str; 5]) -> ScheduleError {
    for (index, (text, field)) in fields.into_iter().zip(&FIELDS).enumerate() {
        let mut isolated = ["*"; 5];
        if let Some(slot) = isolated.get_mut(index) {
            *slot = text;
        }
        if let Err(error) = parse_with_croner(isolated) {
            return field.fault(text, error.to_string());
        }
    }
    ScheduleError::FieldCount { found: fields.len() }
}

/// The nicknames that may replace the five fields.
pub(super) fn nicknames() -> impl Iterator<Item = &'static str> {
    NICKNAMES.into_iter().map(|(nickname, _)| nickname)
}

fn expand_nickname(text: &str) -> Result<&str, ScheduleError> {
    if !text.starts_with('@') {
        return Ok(text);
    }
    NICKNAMES
        .iter()
        .find(|(nickname, _)| nickname.eq_ignore_ascii_case(text))
        .map(|(_, fields)| *fields)
        .ok_or(ScheduleError::UnknownNickname)
}

#[cfg(test)]
mod tests;
