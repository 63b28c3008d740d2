//! Refuses syntax that croner interprets differently, or for which its messages are unclear.

use super::{Field, ScheduleError};

/// Checks the syntax of a field: its characters, names, steps, and numbers.
pub(super) fn check(text: &str, field: &Field) -> Result<(), ScheduleError> {
    let reason = match text.strip_prefix('%') {
        Some(period) => period_error(period),
        None => entry_error(text)
            .or_else(|| name_error(text, field))
            .or_else(|| character_error(text, field))
            .or_else(|| number_error(text, field)),
    };
    match reason {
        None => Ok(()),
        Some(reason) => Err(field.fault(text, reason)),
    }
}

fn period_error(period: &str) -> Option<&'static str> {
    let is_number = is_digits(period) && matches!(period.parse::<u32>(), Ok(1..));
    (!is_number).then_some("`%` must be followed by a number from 1 up")
}

fn entry_error(text: &str) -> Option<&'static str> {
    text.split(',').any(str::is_empty).then_some("a list has an empty entry")
}

/// Refuses names that this field does not have, because croner replaces names wherever they appear.
fn name_error(text: &str, field: &Field) -> Option<&'static str> {
    if field.is_weekday && text.split(',').any(|entry| entry.eq_ignore_ascii_case("L")) {
        return Some("`L` must follow the number of a day here, such as 5L for the last Friday");
    }

    let is_known = |word: &str| {
        let is_word = |name: &&str| name.eq_ignore_ascii_case(word);
        word.is_empty() || field.names.iter().any(is_word) || field.letters.iter().any(is_word)
    };

    let are_all_known = text.split(|character: char| !character.is_ascii_alphabetic()).all(is_known);
    (!are_all_known).then_some(field.names_rule)
}

fn character_error(text: &str, field: &Field) -> Option<&'static str> {
    let is_allowed = |character: char| match character {
        '#' => field.is_weekday,
        '?' => !field.letters.is_empty(),
        _ => character.is_ascii_alphanumeric() || "*,-/".contains(character),
    };
    (!text.chars().all(is_allowed)).then_some("it has a character that is not allowed here")
}

fn number_error(text: &str, field: &Field) -> Option<&'static str> {
    let is_invalid = |digits: &str, min: u32, max: u32| {
        let is_within = |number: u32| (min..=max).contains(&number);
        is_digits(digits) && !digits.parse().is_ok_and(is_within)
    };

    text.split(',').find_map(|entry| {
        let (body, step) = entry.split_once('/').unwrap_or((entry, "1"));
        if is_invalid(step, 1, u32::MAX) {
            return Some("a step must be a number from 1 up");
        }

        let body = body.split('#').next().unwrap_or_default();
        body.split('-')
            .map(|number| number.trim_end_matches(char::is_alphabetic))
            .any(|number| is_invalid(number, field.min, field.max))
            .then_some(field.rule)
    })
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}
