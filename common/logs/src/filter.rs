//! Filters log lines by substring, and selects the newest lines.

use std::collections::BTreeMap;
use std::io;
use std::ops::{ControlFlow, Range};

use common::api::logs::{LinePosition, LogLine};
use common::time::Timestamp;
use regex::bytes::{Regex, RegexBuilder};

use crate::stream::FoundLines;

/// The most text that [`LastLines`] holds: over 3 KB for each of the most lines that can be asked for.
const LAST_LINES_MAX_BYTES: usize = 32 << 20;

/// Text that lines must contain, in any letter case. The default matches every line.
#[derive(Clone, Debug, Default)]
pub struct Pattern(Option<Regex>);

impl Pattern {
    /// No character of the text has a special meaning. A line may change its color between words.
    ///
    /// # Errors
    /// If the text is far too long.
    pub fn new(text: Option<&str>) -> io::Result<Self> {
        let build = |text| RegexBuilder::new(&expression(text)).case_insensitive(true).build();
        text.map(build).transpose().map(Self).map_err(io::Error::other)
    }

    /// True if a line contains the text.
    pub fn matches(&self, line: &[u8]) -> bool {
        self.0.as_ref().is_none_or(|regex| regex.is_match(line))
    }

    /// The positions of the matching lines, without their `\n`. Searching all bytes at once is many times faster than
    /// splitting them first.
    pub fn lines_in(&self, bytes: &[u8]) -> impl Iterator<Item = Range<usize>> {
        let mut from = 0;
        std::iter::from_fn(move || {
            let rest = bytes.get(from..).filter(|rest| !rest.is_empty())?;
            let match_start = match &self.0 {
                Some(regex) => regex.find(rest)?.start(),
                None => 0,
            };

            let start = from + after_last_line(&rest[..match_start]).unwrap_or(0);
            let length = rest[match_start..].iter().position(|byte| *byte == b'\n');
            let end = length.map_or(bytes.len(), |length| from + match_start + length);
            from = end + 1;
            Some(start..end)
        })
    }
}

/// A regular expression that matches `text` literally, and allows color codes anywhere but inside a word.
fn expression(text: &str) -> String {
    let mut expression = String::new();
    let mut previous: Option<char> = None;
    for letter in text.chars() {
        if previous.is_some_and(|previous| !previous.is_alphanumeric() || !letter.is_alphanumeric()) {
            expression.push_str(r"(?-u:\x1b\[[0-9;]*m)*");
        }
        expression.push_str(&regex::escape(letter.encode_utf8(&mut [0; 4])));
        previous = Some(letter);
    }
    expression
}

/// Keeps the newest of the lines that it is given.
#[derive(Debug, Default)]
pub struct LastLines {
    /// By position, and then by arrival, because requests may share a position.
    lines: BTreeMap<(LinePosition, u64), LogLine>,
    arrival_count: u64,
    bytes: usize,
    limit: usize,
}

impl LastLines {
    /// Keeps at most `limit` lines, or fewer if they are very long.
    pub fn new(limit: u32) -> Self {
        Self { limit: limit as usize, ..Self::default() }
    }

    /// A search that repeats `step`, which adds lines, until it breaks, and then yields the newest `limit` lines.
    pub fn collect(
        limit: u32,
        mut step: impl FnMut(&mut Self) -> io::Result<ControlFlow<()>> + Send + 'static,
    ) -> FoundLines {
        let mut last_lines = Self::new(limit);
        let mut is_complete = false;

        Box::new(std::iter::from_fn(move || {
            if is_complete {
                return last_lines.lines.pop_first().map(|(_, line)| Ok(Some(line)));
            }
            Some(step(&mut last_lines).map(|flow| {
                is_complete = flow.is_break();
                None
            }))
        }))
    }

    /// Adds a line; false if it is too old to be kept.
    pub fn push(&mut self, line: LogLine) -> bool {
        let key = (line.position(), self.arrival_count);
        self.arrival_count += 1;
        self.bytes += line.line.len();
        self.lines.insert(key, line);

        while self.lines.len() > self.limit || self.bytes > LAST_LINES_MAX_BYTES {
            let dropped = self.lines.pop_first();
            self.bytes -= dropped.map_or(0, |(_, line)| line.line.len());
            self.limit = self.limit.min(self.lines.len());
        }

        self.lines.contains_key(&key)
    }

    /// True if a line of this time could still be kept.
    pub fn wants(&self, time: Timestamp) -> bool {
        let oldest = self.lines.values().next();
        self.lines.len() < self.limit || oldest.is_some_and(|oldest| oldest.time <= time)
    }

    /// The lines, oldest first.
    pub fn into_lines(self) -> impl Iterator<Item = LogLine> {
        self.lines.into_values()
    }
}

/// The position after the last line ending.
pub(crate) fn after_last_line(bytes: &[u8]) -> Option<usize> {
    Some(bytes.iter().rposition(|byte| *byte == b'\n')? + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_filter_is_literal_and_case_insensitive() {
        let log = "an ERROR, error\nfine\nÜBEL [a.*]\n\x1b[31mWARN\x1b[0m: db\nlast error";
        let matching_lines = |text| {
            let pattern = Pattern::new(Some(text)).unwrap();
            pattern.lines_in(log.as_bytes()).map(|range| &log[range]).collect::<Vec<_>>()
        };

        assert_eq!(matching_lines("Error"), ["an ERROR, error", "last error"]);
        assert_eq!(matching_lines("übel"), ["ÜBEL [a.*]"]);
        assert_eq!(matching_lines("[a.*]"), ["ÜBEL [a.*]"]);
        assert_eq!(matching_lines("warn: db"), ["\x1b[31mWARN\x1b[0m: db"]);
        assert_eq!(matching_lines("f.ne"), [""; 0]);
    }
}
