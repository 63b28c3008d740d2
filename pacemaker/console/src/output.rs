//! Converts the output of programs to lines of a page: removes terminal colors, and escapes everything else.

use anstream::adapter::strip_str;
use common::api::logs::LogTimes;
use common::error_line::{error_line, is_error};
use common::log_lines::{LineSplitter, RawLine};
use maud::{Html, html};

/// Splits the output of a job or cron into lines.
#[derive(Debug, Default)]
pub(crate) struct Lines(LineSplitter);

impl Lines {
    /// Adds bytes, and returns the lines that are complete.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Vec<Html> {
        let lines = self.0.push(bytes, 0, &LogTimes::default());
        lines.iter().map(show).collect()
    }

    /// The number of bytes in the incomplete last line.
    pub(crate) const fn partial_line_bytes(&self) -> u64 {
        self.0.partial_len() as u64
    }

    /// The incomplete last line, once the log has ended.
    pub(crate) fn finish(&mut self) -> Vec<Html> {
        self.0.take_partial().iter().map(show).collect()
    }
}

fn show(line: &RawLine) -> Html {
    show_text(&String::from_utf8_lossy(&line.bytes))
}

fn show_text(line: &str) -> Html {
    let text = readable(line);
    html! { div class=[is_error(&text).then_some("error")] { (text) "\n" } }
}

/// The text that a terminal would show.
pub(crate) fn readable(line: &str) -> String {
    let plain = strip_str(line).to_string();
    // After a carriage return, a terminal writes over the text before it.
    let last_part = plain.trim_end_matches(['\r', '\n']).rsplit('\r').next().unwrap_or_default();
    last_part.chars().filter(|letter| *letter == '\t' || !letter.is_control()).collect()
}

/// The line of a failed program's output that says what went wrong; empty if there is none.
pub(crate) fn cause(output: &str) -> Html {
    let line = error_line(&strip_str(output).to_string());
    html! { @if let Some(line) = line { code .cause { (readable(&line)) } } }
}

/// The stored end of a failed program's output, as a whole: its error may come before a long stack.
pub(crate) fn tail(output: &str) -> Html {
    html! {
        @if !output.trim().is_empty() {
            pre .log tabindex="0" { div { @for line in output.trim_end().lines() { (show_text(line)) } } }
        }
    }
}

/// A log with these lines, which receives more from `url`.
pub(crate) fn viewer(lines: &[Html], url: Option<&str>, empty: &str) -> Html {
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

    fn text(lines: &[Html]) -> String {
        lines.iter().map(|line| line.clone().into_string()).collect()
    }

    /// C2, C6
    #[test]
    fn error_is_picked_out_and_marked_as_text() {
        let output = "starting\n\x1b[31mTypeError\x1b[0m: <b>\n    at main (a.js:1)\n";

        let line = cause(output).into_string();
        let log = tail(output).into_string();

        assert_eq!(line, r#"<code class="cause">TypeError: &lt;b&gt;</code>"#);
        assert!(log.contains(r#"<div class="error">TypeError"#), "{log}");
        assert!(log.contains("<div>starting"), "{log}");
    }

    #[test]
    fn output_is_rendered_as_paginated_text() {
        let mut lines = Lines::default();

        assert!(lines.push(b"<script>alert(1)").is_empty());
        let visible = text(&lines.push(b"</script>\n\x1b[31mred\x1b[0m\n10%\r100%\r\nrest"));

        assert!(visible.contains("&lt;script&gt;alert(1)&lt;/script&gt;"), "{visible}");
        assert!(visible.contains("<div>red\n"), "{visible}");
        assert!(visible.contains("<div>100%\n"), "{visible}");
        assert!(text(&lines.finish()).contains("rest"));
    }
}
