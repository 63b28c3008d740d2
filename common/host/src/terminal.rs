//! Text that is safe to print.

use anstream::adapter::strip_str;

/// Replaces lines that are not text.
pub const BINARY_LINE: &str = "(output that is not text)";

/// A line is not text if it has at least this many invalid characters, and they are more than a quarter of the line.
/// With fewer, it is probably a name in another encoding.
const UNREADABLE_MIN: usize = 8;

/// `text` without the control characters that a terminal would obey. Line breaks and tabs stay.
pub fn printable(text: &str) -> String {
    text.chars()
        .map(|character| match character {
            '\n' | '\t' => character,
            control if control.is_control() => char::REPLACEMENT_CHARACTER,
            other => other,
        })
        .collect()
}

/// The final state of a line on a terminal, without colors: a carriage return starts the line again.
pub fn render_line(line: &[u8]) -> String {
    let text = String::from_utf8_lossy(line);
    let is_unreadable = |part: &str| {
        let unreadable = part.matches(char::REPLACEMENT_CHARACTER).count();
        unreadable >= UNREADABLE_MIN && unreadable * 4 > part.chars().count()
    };

    text.rsplit('\r')
        .map(|part| {
            if is_unreadable(part) { BINARY_LINE.to_owned() } else { strip_str(part).to_string().trim_end().to_owned() }
        })
        .find(|part| !part.is_empty())
        .unwrap_or_default()
}
