//! The end of a program's output, as a terminal would show it on one screen.
//!
//! Programs may end in the middle of a line, with a line of megabytes (a JSON logger with a stack trace), a progress
//! bar, colors, or bytes that are not text. The screen is for a user who wants to know the reason; the log keeps every
//! byte.

use crate::terminal::{BINARY_LINE, render_line};

/// The size of a screen. It is as much as the cluster stores of a failure's output, so no line is cut off there.
const SCREEN_MAX_BYTES: usize = 4096;

/// A longer line is reduced to its beginning, which usually has the message, and its end. This leaves as much room for
/// other lines.
pub const LINE_MAX_BYTES: usize = SCREEN_MAX_BYTES / 2;

/// Replaces the middle of a long line.
pub const OMISSION_MARK: &str = " […] ";

/// Between two lines that are not text, a fragment up to this length is not text either: its bytes look like letters
/// by chance.
const FRAGMENT_MAX_CHARACTERS: usize = 40;

/// The last lines of `output` that fit on the screen.
pub fn last_screen(output: &[u8]) -> String {
    let mut lines: Vec<String> = Vec::new();
    let mut budget = SCREEN_MAX_BYTES;
    for line in output.rsplit(|byte| *byte == b'\n') {
        let line = shorten(render_line(line));
        let next_line = lines.last().map_or("", String::as_str);
        if line == next_line && (line.is_empty() || line == BINARY_LINE) {
            continue;
        }
        if line == BINARY_LINE
            && let [.., after, fragment] = lines.as_slice()
            && after == BINARY_LINE
            && fragment.chars().count() <= FRAGMENT_MAX_CHARACTERS
        {
            budget += fragment.len() + 1;
            lines.pop();
            continue;
        }

        let Some(remaining) = budget.checked_sub(line.len() + 1) else {
            break;
        };
        budget = remaining;
        lines.push(line);
    }

    let mut text = String::with_capacity(SCREEN_MAX_BYTES);
    for line in lines.iter().rev().skip_while(|line| line.is_empty()) {
        text.push_str(line);
        text.push('\n');
    }
    text
}

fn shorten(mut line: String) -> String {
    if line.len() > LINE_MAX_BYTES {
        let head = line.floor_char_boundary(LINE_MAX_BYTES * 2 / 3);
        let tail = line.ceil_char_boundary(line.len() - LINE_MAX_BYTES / 3 + OMISSION_MARK.len());
        line.replace_range(head..tail, OMISSION_MARK);
    }
    line
}
