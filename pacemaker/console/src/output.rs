//! Converts the output of programs to lines of a page: removes terminal colors, and escapes everything else.

use anstream::adapter::strip_str;
use common::api::logs::LogTimes;
use common::log_lines::{LineSplitter, RawLine};
use maud::{Markup, html};

/// The number of lines that the box of a failure shows.
const LAST_LINES: usize = 10;

/// Splits the output of a job or cron into lines.
#[derive(Debug, Default)]
pub(crate) struct Lines(LineSplitter);

impl Lines {
    /// Adds bytes, and returns the lines that are complete.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Vec<Markup> {
        let lines = self.0.push(bytes, 0, &LogTimes::default());
        lines.iter().map(show).collect()
    }

    /// The number of bytes in the incomplete last line.
    pub(crate) const fn waiting(&self) -> u64 {
        self.0.waiting() as u64
    }

    /// The incomplete last line, once the log has ended.
    pub(crate) fn finish(&mut self) -> Vec<Markup> {
        self.0.take_partial().iter().map(show).collect()
    }
}

fn show(line: &RawLine) -> Markup {
    html! { div { (readable(&String::from_utf8_lossy(&line.bytes))) "\n" } }
}

/// The text that a terminal would show.
pub(crate) fn readable(line: &str) -> String {
    let plain = strip_str(line).to_string();
    let last = plain.trim_end_matches(['\r', '\n']).rsplit('\r').next();
    let visible = last.unwrap_or_default().chars();
    let is_shown = |letter: &char| *letter == '\t' || !letter.is_control();
    visible.filter(is_shown).collect()
}

/// The last lines of the output of a failed program; empty if it wrote nothing.
pub(crate) fn last_lines(output: &str) -> Markup {
    let lines = output.trim_end().lines().rev().take(LAST_LINES);
    let lines: Vec<String> = lines.map(readable).collect();
    html! {
        @if !lines.is_empty() {
            pre .log tabindex="0" { @for line in lines.iter().rev() { (line) "\n" } }
        }
    }
}

/// A log with these lines, which receives more from `url`.
pub(crate) fn viewer(lines: &[Markup], url: Option<&str>, empty: &str) -> Markup {
    html! {
        div .log-frame {
            pre .log tabindex="0" role="log" aria-live="off" aria-label="Output" data-follow=[url] {
                @for line in lines { (line) }
            }
            p .empty hidden[!lines.is_empty()] { (empty) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(lines: &[Markup]) -> String {
        lines
            .iter()
            .map(|line| line.clone().into_string())
            .collect()
    }

    #[test]
    fn output_is_rendered_as_paginated_text() {
        let mut lines = Lines::default();

        assert!(lines.push(b"<script>alert(1)").is_empty());
        let visible = text(&lines.push(b"</script>\n\x1b[31mred\x1b[0m\n10%\r100%\r\nrest"));

        assert!(
            visible.contains("&lt;script&gt;alert(1)&lt;/script&gt;"),
            "{visible}"
        );
        assert!(visible.contains("<div>red\n"), "{visible}");
        assert!(visible.contains("<div>100%\n"), "{visible}");
        assert!(text(&lines.finish()).contains("rest"));
    }
}
