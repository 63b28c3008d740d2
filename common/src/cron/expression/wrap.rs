//! Ranges that wrap around the end of their field, which croner does not support: `22-6` for hours, `SAT-SUN` for days
//! of the week.

use super::Field;

/// Replaces the ranges in a field that wrap around with lists. Steps continue across the end.
pub(super) fn as_lists(text: &str, field: &Field) -> String {
    let entries: Vec<String> =
        text.split(',').map(|entry| expand_wrapping_range(entry, field).unwrap_or_else(|| entry.to_owned())).collect();
    entries.join(",")
}

/// The values of a range that wraps around; none for other entries.
fn expand_wrapping_range(entry: &str, field: &Field) -> Option<String> {
    let (body, step) = entry.split_once('/').unwrap_or((entry, "1"));
    let (first, last) = body.split_once('-')?;
    let first = field.number(first)?;
    let last = field.number(last)?;
    let step = step.parse::<usize>().ok().filter(|step| *step > 0)?;
    if first <= last {
        return None;
    }

    // Sunday is both 0 and 7, and is counted only once.
    let max = if field.is_weekday { 6 } else { field.max };
    let values: Vec<String> =
        (first..=max).chain(field.min..=last).step_by(step).map(|value| value.to_string()).collect();
    Some(values.join(","))
}
