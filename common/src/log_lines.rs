//! Assembles lines, with their times, from the chunks in which a followed log arrives.

use crate::api::logs::LogTimes;
use crate::time::Timestamp;

/// The longest line to wait for; a longer one is passed on in parts.
const LINE_MAX_BYTES: usize = 64 * 1024;

/// A line as it was written, with its line ending if it has one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RawLine {
    /// The position of its first byte in the log.
    pub offset: u64,
    /// When its first byte was written; none for jobs.
    pub time: Option<Timestamp>,
    /// The bytes.
    pub bytes: Vec<u8>,
}

/// Holds the beginning of a line until its end arrives.
#[derive(Debug, Default)]
pub struct LineSplitter {
    partial: RawLine,
}

impl LineSplitter {
    /// Adds a chunk that ends at the offset `end`, and returns the lines that are complete.
    pub fn push(&mut self, bytes: &[u8], end: u64, times: &LogTimes) -> Vec<RawLine> {
        let mut offset = end.saturating_sub(bytes.len() as u64);
        let mut lines = Vec::new();

        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            if self.partial.bytes.is_empty() {
                self.partial.offset = offset;
                self.partial.time = times.at(offset);
            }
            offset = offset.saturating_add(part.len() as u64);
            self.partial.bytes.extend_from_slice(part);
            if part.ends_with(b"\n") {
                lines.extend(self.take_partial());
            }
        }

        if self.partial_len() > LINE_MAX_BYTES {
            let length = complete_utf8_len(&self.partial.bytes);
            let rest = RawLine {
                offset: self.partial.offset.saturating_add(length as u64),
                time: self.partial.time,
                bytes: self.partial.bytes.split_off(length),
            };
            lines.push(std::mem::replace(&mut self.partial, rest));
        }

        lines
    }

    /// The length of the incomplete line.
    pub const fn partial_len(&self) -> usize {
        self.partial.bytes.len()
    }

    /// Takes the incomplete line, if there is one.
    pub fn take_partial(&mut self) -> Option<RawLine> {
        let line = std::mem::take(&mut self.partial);
        if line.bytes.is_empty() { None } else { Some(line) }
    }
}

/// The length of the text without an incomplete character at its end.
pub fn complete_utf8_len(text: &[u8]) -> usize {
    match std::str::from_utf8(text) {
        Err(error) if error.error_len().is_none() => error.valid_up_to(),
        Ok(_) | Err(_) => text.len(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_the_time_and_offset_of_its_beginning() {
        let mut splitter = LineSplitter::default();
        let at = |offset, time| LogTimes(vec![(offset, Timestamp(time))]);

        assert_eq!(splitter.push(b"on", 12, &at(10, 1)), []);
        let lines = splitter.push(b"e\ntwo\nth", 20, &at(12, 2));

        let beginnings: Vec<_> = lines.iter().map(|line| (line.offset, line.time)).collect();
        assert_eq!(beginnings, [(10, Some(Timestamp(1))), (14, Some(Timestamp(2)))]);
        assert_eq!(lines.first().unwrap().bytes, b"one\n");
        assert_eq!(splitter.take_partial().unwrap().bytes, b"th");
        assert_eq!(splitter.take_partial(), None);
    }
}
