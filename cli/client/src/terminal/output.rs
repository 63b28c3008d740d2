//! Prints results to stdout, as text or as one JSON value.
//!
//! Owns the format. Progress (see `progress`) and errors (see `error`) are printed elsewhere.

use std::io::{IsTerminal as _, Write as _};
use std::os::fd::AsFd as _;

use clap::ValueEnum;
use comfy_table::presets::NOTHING;
use comfy_table::{ColumnConstraint, ContentArrangement, Table, Width};
use common::time::{Span, Timestamp};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use serde::Serialize;

use crate::error::{CommandError, CommandResult};
use crate::system::now;

/// An output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Tables and sentences.
    Human,
    /// One JSON value.
    Json,
}

/// Prints results in the requested format.
#[derive(Clone, Copy, Debug)]
pub struct Output {
    format: Format,
}

impl Output {
    /// Creates an output with this format.
    pub fn new(format: Format) -> Self {
        Self { format }
    }

    /// True if the output is for programs.
    pub fn is_json(self) -> bool {
        self.format == Format::Json
    }

    /// Prints `value` as JSON, or as the text that `human` returns.
    pub fn result<T: Serialize>(self, value: &T, human: impl FnOnce(&T) -> String) -> CommandResult {
        let mut text = match self.format {
            Format::Human => human(value),
            Format::Json => serde_json::to_string_pretty(value)
                .map_err(|error| CommandError::new("output", "print the result", error.to_string()))?,
        };
        if !text.is_empty() && !text.ends_with('\n') {
            text.push('\n');
        }
        self.bytes(text.as_bytes())
    }

    /// True if the reader closed stdout, as `head -1` does. Detects this without writing.
    pub(crate) fn is_closed(self) -> bool {
        let stdout = std::io::stdout();
        let mut poll_fds = [PollFd::new(stdout.as_fd(), PollFlags::empty())];
        poll(&mut poll_fds, PollTimeout::ZERO)
            .is_ok_and(|_| poll_fds[0].revents().is_some_and(|events| events.contains(PollFlags::POLLERR)))
    }

    /// Prints a part of a log. A terminal gets only its text and colors, and a pipe gets it unchanged.
    pub fn log(self, bytes: &[u8]) -> CommandResult {
        if std::io::stdout().is_terminal() && !self.is_json() {
            return self.bytes(host::with_only_colors(bytes).as_bytes());
        }
        self.bytes(bytes)
    }

    /// Prints bytes unchanged.
    pub fn bytes(self, bytes: &[u8]) -> CommandResult {
        let mut stdout = std::io::stdout().lock();
        match stdout.write_all(bytes).and_then(|()| stdout.flush()) {
            // The reader closed stdout, as in `pm status | head -1`.
            Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
            result => result.map_err(|error| CommandError::file("print the result", &error)),
        }
    }
}

/// The longest word that a table never breaks. Longer words are URLs and digests.
const WORD_MAX: u16 = 24;

/// Formats a table without borders, as wide as the terminal unless that would break words.
pub fn table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING).set_content_arrangement(ContentArrangement::Dynamic).set_header(header);

    let longest_word = |text: &str| text.split(' ').map(|word| word.chars().count()).max().unwrap_or(0);
    let mut widths: Vec<usize> = header.iter().map(|name| longest_word(name)).collect();
    for row in rows {
        for (longest, cell) in widths.iter_mut().zip(&row) {
            *longest = longest_word(cell).max(*longest);
        }
        table.add_row(row);
    }

    let needed_width: usize = widths.iter().map(|longest| longest + 2).sum();
    let margin = u16::from(table.width().is_none_or(|width| usize::from(width) >= needed_width));
    for (column, longest) in table.column_iter_mut().zip(widths) {
        let min_width = u16::try_from(longest).unwrap_or(u16::MAX).min(WORD_MAX) + 1 + margin;
        column.set_padding((1, margin));
        column.set_constraint(ColumnConstraint::LowerBoundary(Width::Fixed(min_width)));
    }

    table.lines().map(|line| format!("{}\n", line.strip_prefix(' ').unwrap_or(&line).trim_end())).collect()
}

/// The time since `time`, in one unit.
pub fn ago(time: Timestamp) -> String {
    format!("{} ago", Span::seconds((now().since(time).0 / 1000).max(1)).rounded())
}

/// When something ends or ended, in one unit.
pub fn in_future(time: Timestamp) -> String {
    if time <= now() {
        return format!("ended {}", ago(time));
    }
    format!("ends {}", until(time))
}

/// The time until `time`, in one unit.
pub(crate) fn until(time: Timestamp) -> String {
    format!("in {}", time.since(now()).rounded())
}

/// The name of an enum's variant in snake case, as in the API.
pub fn variant_name<T: Serialize>(value: &T) -> String {
    match serde_json::to_value(value) {
        Ok(serde_json::Value::String(text)) => text,
        Ok(other) => other.to_string(),
        Err(error) => format!("({error})"),
    }
}

/// A time in the local time zone, in a form that `--to` and `--since` accept.
pub fn local(time: Timestamp) -> String {
    let exact = jiff::Timestamp::from_millisecond(time.0.cast_signed()).unwrap_or_default();
    exact.to_zoned_datetime(jiff::tz::TimeZone::system()).strftime("%Y-%m-%d %H:%M:%S%:z").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_have_no_trailing_blanks() {
        let text = table(&["A", "B"], [vec!["one".to_owned(), "two".to_owned()]]);
        assert!(text.lines().all(|line| line == line.trim_end()), "{text:?}");
        assert!(text.contains("one"));
    }

    #[test]
    fn durations_are_formatted_compactly() {
        for (milliseconds, text) in [
            (250, "250ms"),
            (1_500, "1.5s"),
            (2_000, "2s"),
            (119_999, "119s"),
            (300_000, "5m"),
            (7_384_000, "2h"),
            (172_800_000, "2d"),
        ] {
            assert_eq!(Span(milliseconds).rounded(), text);
        }
    }

    #[test]
    fn enum_values_are_spelled_as_in_the_api() {
        assert_eq!(variant_name(&common::job::JobState::Succeeded), "succeeded");
    }
}
