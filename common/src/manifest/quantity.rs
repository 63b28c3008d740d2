//! Parses durations, memory sizes and numbers of processor cores.
//!
//! All arithmetic uses whole numbers: `1.5` is 1500 thousandths.

use crate::rules::RequestRate;
use crate::time::Span;

/// A regular expression for durations, for editors.
pub(super) const SPAN_PATTERN: &str = r"^[0-9]+(\.[0-9]{1,3})?(ms|s|m|h|d|y)?$";

/// The smallest memory limit: no process starts with less.
const MEMORY_MIN_BYTES: u64 = 1 << 20;

/// The largest memory limit: more than any machine has.
const MEMORY_MAX_BYTES: u64 = 16 << 40;

/// The largest limit on processes and threads: more than a kernel allows by default.
pub const PIDS_MAX: u32 = 1_000_000;

/// Parses `500ms`, `30s`, `5m`, `1h`, `1.5s`, `90d`, `1y`, or a plain number of seconds.
pub fn span(text: &str) -> Option<Span> {
    let digits_end = text.find(|character: char| !character.is_ascii_digit() && character != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at_checked(digits_end)?;
    let unit_ms = match unit {
        "ms" => 1,
        "" | "s" => 1000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        "y" => 365 * 86_400_000,
        _ => return None,
    };

    let thousandths = thousandths(number)?.checked_mul(unit_ms)?;
    // Fractions of a millisecond are too short to wait for.
    if thousandths.checked_rem(1000) != Some(0) {
        return None;
    }
    thousandths.checked_div(1000).map(Span)
}

/// True for a duration within these bounds.
pub(super) fn span_within(text: &str, min_ms: u64, max_ms: u64) -> bool {
    span(text).is_some_and(|span| (min_ms..=max_ms).contains(&span.0))
}

/// True for `512M`, `1G`, `1GiB`, or a plain number of bytes. Units are powers of 1024.
pub fn is_memory(text: &str) -> bool {
    memory_bytes(text).is_some_and(|bytes| (MEMORY_MIN_BYTES..=MEMORY_MAX_BYTES).contains(&bytes))
}

/// Converts a size that [`is_memory`] accepts to bytes.
pub fn memory_bytes(text: &str) -> Option<u64> {
    let digits_end = text.find(|character: char| !character.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at_checked(digits_end)?;
    let unit_bytes: u64 = match unit {
        "" => 1,
        "K" | "KB" | "KiB" => 1 << 10,
        "M" | "MB" | "MiB" => 1 << 20,
        "G" | "GB" | "GiB" => 1 << 30,
        "T" | "TB" | "TiB" => 1 << 40,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(unit_bytes)
}

/// True for a number of cores with at most three decimals.
pub fn is_cpu(text: &str) -> bool {
    thousandths(text).is_some_and(|cores| (10..=1_024_000).contains(&cores))
}

/// Converts a number that [`is_cpu`] accepts to thousandths of a core.
pub fn cpu_milli(text: &str) -> Option<u32> {
    u32::try_from(thousandths(text)?).ok()
}

/// Parses `100/s`, `600/m`, `1000/h`, nginx's `100r/s`, or a plain number per second.
pub(super) fn rate(text: &str) -> Option<RequestRate> {
    let (count, unit) = text.split_once('/').unwrap_or((text, "s"));
    let seconds = match unit.trim().to_ascii_lowercase().as_str() {
        "s" | "sec" | "second" => 1,
        "m" | "min" | "minute" => 60,
        "h" | "hour" => 3600,
        _ => return None,
    };
    let count = count.trim_end_matches([' ', 'r']).parse().ok()?;
    (count > 0).then_some(RequestRate { count, per: Span::seconds(seconds) })
}

/// Converts `70%` or `70` to 70.
pub(super) fn percent(text: &str) -> Option<u32> {
    let number = text.strip_suffix('%').unwrap_or(text).trim_end();
    number.parse().ok().filter(|share| (1..=100).contains(share))
}

/// Converts `1.5` to 1500. Returns `None` unless `text` is a decimal number with at most three decimals.
fn thousandths(text: &str) -> Option<u64> {
    let (integer, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if !is_digits(integer) || !is_digits(fraction) || fraction.len() > 3 {
        return None;
    }

    let fraction = format!("{fraction:0<3}").parse::<u64>().ok()?;
    integer.parse::<u64>().ok()?.checked_mul(1000)?.checked_add(fraction)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_have_units_and_plain_numbers_are_seconds() {
        for (text, expected) in [
            ("500ms", Some(500)),
            ("30s", Some(30_000)),
            ("5m", Some(300_000)),
            ("1h", Some(3_600_000)),
            ("20", Some(20_000)),
            ("1.5", Some(1500)),
            ("0.25m", Some(15_000)),
            ("0", Some(0)),
            ("", None),
            ("s", None),
            ("-5s", None),
            ("5 s", None),
            ("5S", None),
            ("1d", Some(86_400_000)),
            ("1y", Some(31_536_000_000)),
            ("1w", None),
            ("1m30s", None),
            ("0.5ms", None),
            ("1e3", None),
            ("1.", None),
            (".5", None),
            ("1.0001", None),
            ("18446744073709551615h", None),
        ] {
            assert_eq!(span(text).map(|span| span.0), expected, "{text}");
        }
    }

    #[test]
    fn memory_has_binary_units() {
        for text in ["512M", "1G", "1GiB", "1GB", "1048576", "2048K", "16T"] {
            assert!(is_memory(text), "{text}");
        }
        for text in
            ["", "M", "512", "1K", "17T", "-1G", "1.5G", "1g", "1P", "1B", "1GiBB", "1Gii", "99999999999999999999G"]
        {
            assert!(!is_memory(text), "{text}");
        }
    }

    #[test]
    fn cpu_is_a_decimal_number_of_cores() {
        for text in ["1", "1.5", "0.01", "1024", "0.125"] {
            assert!(is_cpu(text), "{text}");
        }
        for text in ["0", "0.001", "1025", "-1", "1,5", "1.0001", "1e2", ""] {
            assert!(!is_cpu(text), "{text}");
        }
    }
}
