//! Text that is safe to print.

use anstream::adapter::{WinconBytes, strip_str};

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

/// A program's output with its colors, but without any other sequence that a terminal would obey. Logs quote what
/// visitors have sent, which could otherwise clear the screen or overwrite a line.
pub fn with_only_colors(output: &[u8]) -> String {
    let mut text = String::with_capacity(output.len());
    for line in output.split_inclusive(|byte| *byte == b'\n') {
        let content = line.strip_suffix(b"\r\n").or_else(|| line.strip_suffix(b"\n"));

        // Each line gets a new parser, so that a sequence without an end cannot hide the following lines.
        for (style, part) in WinconBytes::new().extract_next(content.unwrap_or(line)) {
            text.extend([style.render().to_string(), printable(&part), style.render_reset().to_string()]);
        }
        if content.is_some() {
            text.push('\n');
        }
    }
    text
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

#[cfg(test)]
mod tests {
    use super::*;

    /// S25
    #[test]
    fn output_keeps_its_colors_but_cannot_control_the_terminal() {
        for (output, expected) in [
            ("\x1b[31mred\x1b[0m größer\r\n", "\x1b[31mred\x1b[0m größer\n"),
            ("GET /\x1b[2J\x1b[H 404\n", "GET / 404\n"),
            ("\x1b]52;c;ZWNobw==\x07clipboard", "clipboard"),
            ("\x1b]0;no end\nnext line\n", "\nnext line\n"),
            ("failed\rpassed\n", "failed\u{fffd}passed\n"),
        ] {
            assert_eq!(with_only_colors(output.as_bytes()), expected);
        }
    }
}
