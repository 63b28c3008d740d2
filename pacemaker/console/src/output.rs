//! Converts the output of programs to lines of a page: removes terminal colors, and escapes everything else.

use anstream::adapter::strip_str;
use maud::{Markup, html};

/// The longest line to wait for, in bytes; a longer one is shown in pieces.
const LINE_MAX_BYTES: usize = 16 * 1024;

/// The number of lines that the box of a failure shows.
const LAST_LINES: usize = 10;

/// Splits a stream of bytes into lines.
#[derive(Debug)]
pub(crate) struct Lines {
    /// The label of each line, if the page shows several logs.
    label: Option<String>,
    /// Text that lines must contain, in lower case.
    wanted: Option<String>,
    partial: Vec<u8>,
}

impl Lines {
    pub(crate) fn new(label: Option<String>, wanted: Option<&str>) -> Self {
        Self {
            label,
            wanted: wanted.map(str::to_lowercase),
            partial: Vec::new(),
        }
    }

    /// Adds bytes, and returns the lines that are complete.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Vec<Markup> {
        self.partial.extend_from_slice(bytes);
        let end = match self.partial.iter().rposition(|byte| *byte == b'\n') {
            Some(end) => end + 1,
            None if self.partial.len() > LINE_MAX_BYTES => self.partial.len(),
            None => return Vec::new(),
        };
        let whole: Vec<u8> = self.partial.drain(..end).collect();
        self.show(&whole)
    }

    /// The number of bytes in the incomplete last line.
    pub(crate) fn waiting(&self) -> u64 {
        u64::try_from(self.partial.len()).unwrap_or(0)
    }

    /// The incomplete last line, once the log has ended.
    pub(crate) fn finish(&mut self) -> Vec<Markup> {
        let rest = std::mem::take(&mut self.partial);
        self.show(&rest)
    }

    fn show(&self, bytes: &[u8]) -> Vec<Markup> {
        let text = String::from_utf8_lossy(bytes);
        let lines = text.lines().map(readable);
        let lines = lines.filter(|line| {
            let wanted = self.wanted.as_ref();
            wanted.is_none_or(|wanted| line.to_lowercase().contains(wanted))
        });
        lines.map(|line| self.line(&line)).collect()
    }

    fn line(&self, line: &str) -> Markup {
        html! { div { @if let Some(label) = &self.label { span .from { (label) } } (line) "\n" } }
    }
}

/// The text that a terminal would show.
fn readable(line: &str) -> String {
    let plain = strip_str(line).to_string();
    let last = plain.trim_end_matches('\r').rsplit('\r').next();
    let shown = last.unwrap_or_default().chars();
    let is_shown = |letter: &char| *letter == '\t' || !letter.is_control();
    shown.filter(is_shown).collect()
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
            pre .log tabindex="0" aria-label="Output" data-follow=[url] {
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
    fn output_is_text_in_pages() {
        let mut lines = Lines::new(Some("web.7".to_owned()), None);

        assert!(lines.push(b"<script>alert(1)").is_empty());
        let shown = text(&lines.push(b"</script>\n\x1b[31mred\x1b[0m\n10%\r100%\r\nrest"));

        assert!(
            shown.contains("&lt;script&gt;alert(1)&lt;/script&gt;"),
            "{shown}"
        );
        assert!(shown.contains("</span>red\n"), "{shown}");
        assert!(shown.contains("</span>100%\n"), "{shown}");
        assert!(text(&lines.finish()).contains("rest"));
    }

    #[test]
    fn lines_are_found_in_any_case() {
        let mut lines = Lines::new(None, Some("Error"));

        let shown = lines.push(b"all is well\nan ERROR occurred\n");

        assert_eq!(shown.len(), 1);
    }
}
