//! Reads the last lines of several instances, and merges them by time.

use std::collections::VecDeque;

use common::log_lines::{LineSplitter, RawLine};
use futures_util::{StreamExt as _, stream};
use pacemaker_client::{Client, Error, LogChunk, LogPosition};

use super::Source;
use super::screen::Screen;
use crate::error::{CommandError, CommandResult};
use crate::terminal::progress::write_stderr;

/// The logs that are read at the same time.
pub(super) const CONCURRENT_READS: usize = 32;

/// The log of one instance, as far as it has been read.
pub(super) struct LogReader {
    pub(super) source: Source,
    pub(super) position: LogPosition,
    pub(super) splitter: LineSplitter,
    /// The lines that have not been printed.
    pub(super) ready: VecDeque<RawLine>,
    has_output: bool,
    is_done: bool,
    failure: Option<Error>,
}

impl LogReader {
    pub(super) fn new(source: Source, position: LogPosition) -> Self {
        Self {
            source,
            position,
            splitter: LineSplitter::default(),
            ready: VecDeque::new(),
            has_output: false,
            is_done: false,
            failure: None,
        }
    }

    pub(super) fn push(&mut self, chunk: &LogChunk) {
        self.position = LogPosition::After(chunk.next_offset);
        self.has_output |= !chunk.bytes.is_empty();
        self.is_done = chunk.bytes.is_empty() || chunk.is_end;
        let lines = self.splitter.push(&chunk.bytes, chunk.next_offset, &chunk.times);
        self.ready.extend(lines);
    }

    /// Reads until a line is ready, or the log is at its end.
    async fn read_until_line_is_ready(&mut self, client: &Client) {
        while self.ready.is_empty() && !self.is_done {
            match client.instance_log(self.source.instance, self.position, false).await {
                Ok(chunk) => self.push(&chunk),
                Err(error) => {
                    self.failure = Some(error);
                    self.is_done = true;
                }
            }
            if self.is_done {
                self.ready.extend(self.splitter.take_partial());
            }
        }
    }
}

/// Takes the oldest line that is ready.
pub(super) fn take_oldest(readers: &mut [LogReader]) -> Option<(&mut LogReader, RawLine)> {
    let reader =
        readers.iter_mut().filter(|reader| !reader.ready.is_empty()).min_by_key(|reader| reader.ready[0].time)?;
    let line = reader.ready.pop_front()?;
    Some((reader, line))
}

/// Prints the last lines of each instance. If one log cannot be read, the others are still printed.
pub(super) async fn print_all(screen: &mut Screen<'_>, sources: Vec<Source>, lines: u32) -> CommandResult {
    let connection = screen.connection;
    screen.prefixed = sources.len() > 1;
    let mut readers: Vec<_> =
        sources.into_iter().map(|source| LogReader::new(source, LogPosition::LastLines(lines))).collect();
    stream::iter(&mut readers)
        .for_each_concurrent(CONCURRENT_READS, |reader| reader.read_until_line_is_ready(&connection.client))
        .await;

    while let Some((reader, line)) = take_oldest(&mut readers) {
        screen.print(&reader.source, &line)?;
        reader.read_until_line_is_ready(&connection.client).await;
        if reader.ready.is_empty() {
            screen.close(reader.source.instance);
        }
    }
    screen.flush()?;

    let log_count = readers.len();
    let mut unreadable = Vec::new();
    for LogReader { source, has_output, failure, .. } in readers {
        let action = format!("read the log of instance {}", source.instance);
        match failure {
            // A log is read in pieces, so the connection can also be lost between two requests.
            Some(Error::Unreachable { .. }) if has_output => {
                return Err(CommandError::broken_transfer(action, &connection.url));
            }
            Some(error) if error.is_unreachable() => return Err(connection.failed(action)(error)),
            Some(error) => unreadable.push(connection.failed(action)(error)),
            None if has_output || lines == 0 => {}
            None => write_stderr(&format!(
                "note: instance {} of `{}` has printed nothing",
                source.instance, source.instance_type
            )),
        }
    }

    if unreadable.len() == log_count
        && let Some(first) = unreadable.first()
    {
        return Err(first.clone());
    }
    for error in unreadable {
        write_stderr(&format!("note: could not {}: {}", error.action, error.reason));
    }
    Ok(())
}
