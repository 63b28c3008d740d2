//! Writes the output of an instance to disk. The crate [`logs`] describes the files, and reads them.
//!
//! Between two runs, the heart adds its own line (`append_line`), which says how the last run ended. Shims of every
//! protocol version write the output unchanged, so one reader can read all logs.

mod decodings;
mod masker;
mod masks;
mod writer;

use common::application::LogRetention;

pub use logs::{
    Chunk, Line, Lines, length, line_start, offset_of_last_lines, read, read_lines, read_rest, segment_path,
};
use serde::{Deserialize, Serialize};

pub(crate) use masker::Masker;
pub(crate) use masks::Masks;
pub(crate) use writer::{Step, Writer, append_line};

/// The limits of one instance's output on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLimits {
    /// The length at which a segment ends and the next one starts.
    pub segment_bytes: u64,
    /// The number of full segments to keep, including the current one; at least one.
    pub segments: u32,
}

impl From<LogRetention> for LogLimits {
    /// The size that holds even without a heart, which enforces both limits for the whole application.
    fn from(retention: LogRetention) -> Self {
        let full_segments = retention.bytes.div_ceil(logs::SEGMENT_BYTES);
        Self { segment_bytes: logs::SEGMENT_BYTES, segments: u32::try_from(full_segments + 1).unwrap_or(u32::MAX) }
    }
}

impl Default for LogLimits {
    fn default() -> Self {
        LogRetention::default().into()
    }
}

#[cfg(test)]
mod tests {
    use logs::segments;

    use super::*;

    #[test]
    fn platform_message_starts_on_a_new_line() {
        let log = tempfile::tempdir().unwrap();
        std::fs::write(segment_path(log.path(), 0), "a\nbc").unwrap();
        let limits = LogLimits { segment_bytes: 10, segments: 2 };

        append_line(log.path(), limits, "one").unwrap();
        append_line(log.path(), limits, "two").unwrap();

        let chunk = read(log.path(), 0, 100).unwrap();
        assert_eq!(chunk.bytes, b"a\nbc\none\ntwo\n");
        assert_eq!(segments(log.path()).unwrap().len(), 1);

        append_line(log.path(), limits, "three").unwrap();
        assert_eq!(segments(log.path()).unwrap().len(), 2);
        assert_eq!(read(log.path(), 13, 100).unwrap().bytes, b"three\n");

        let fresh = log.path().join("fresh");
        append_line(&fresh, limits, "first").unwrap();
        assert_eq!(read(&fresh, 0, 100).unwrap().bytes, b"first\n");
    }
}
