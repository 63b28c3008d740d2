//! The logs of cron runs: growing files on the disk of the pacemaker that made the request.
//!
//! A log has the head of the answer and the first [`BODY_KEPT_BYTES`] of its body, from the last attempt that was made
//! here. The total size is limited: the oldest logs are deleted first.

use std::io;
use std::path::Path;
use std::sync::Arc;

use common::id::RunId;

use super::disk::blocking;
use super::growing::{AppendError, GrowingFiles, Store};

/// How much of a body is kept, in bytes.
pub(crate) const BODY_KEPT_BYTES: u64 = 1024 * 1024;
/// The most bytes in one answer: a log with its head fits.
const LOG_MAX_BYTES: u64 = 2 * BODY_KEPT_BYTES;
/// How many bytes are written at once. Output that an application writes slowly appears with this delay.
const CHUNK_BYTES: usize = 8 * 1024;

static CRON_LOG_FILES: GrowingFiles = GrowingFiles {
    directory: "cron-logs",
    length_max: LOG_MAX_BYTES,
    cut_marker: b"",
    // Enough for a thousand of the largest logs, and for far more of the usual size.
    total_max: 1024 * BODY_KEPT_BYTES,
};

/// The logs of cron runs; clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct CronLogs {
    files: Arc<Store>,
}

impl CronLogs {
    /// Opens the logs in the pacemaker's directory. Blocks.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        let files = Arc::new(Store::open(&CRON_LOG_FILES, directory)?);
        Ok(Self { files })
    }

    /// Starts the log of an attempt. The log of an earlier attempt is deleted at once, so that the two cannot be
    /// confused.
    pub(crate) async fn begin(&self, run: RunId) -> LogWriter {
        let files = Arc::clone(&self.files);
        if let Err(error) = blocking(move || files.remove(run.0)).await {
            tracing::warn!(%run, %error, "could not delete the log of an earlier attempt of a cron run");
        }
        LogWriter { files: Arc::clone(&self.files), run, length: 0, chunk: Vec::new(), body_kept: 0, is_broken: false }
    }

    /// Reads a log from `after` on; none if there is no log here. Blocks.
    pub(crate) fn read(&self, run: RunId, after: u64) -> io::Result<Option<Vec<u8>>> {
        self.files.read(run.0, after, LOG_MAX_BYTES)
    }

    /// Deletes logs that the state does not name. Blocks.
    pub(super) fn collect(&self, is_named: impl Fn(RunId) -> bool) -> io::Result<()> {
        self.files.collect(|number| is_named(RunId(number)))
    }
}

/// The log of one attempt while it is written. If the disk fails, only the log is lost, not the attempt.
#[derive(Debug)]
pub(crate) struct LogWriter {
    files: Arc<Store>,
    run: RunId,
    /// The bytes that have been written.
    length: u64,
    /// The bytes that have not been written yet.
    chunk: Vec<u8>,
    body_kept: u64,
    is_broken: bool,
}

impl LogWriter {
    /// Adds a line of ours, or a line from the head of an answer.
    pub(crate) async fn line(&mut self, line: &[u8]) {
        self.add(&[line, b"\n"].concat()).await;
    }

    /// Adds a part of a body, up to [`BODY_KEPT_BYTES`] in total.
    pub(crate) async fn body(&mut self, part: &[u8]) {
        let space = usize::try_from(BODY_KEPT_BYTES - self.body_kept).unwrap_or(usize::MAX);
        let part = part.get(..space).unwrap_or(part);
        self.body_kept += part.len() as u64;
        self.add(part).await;
    }

    /// Ends the log.
    pub(crate) async fn finish(mut self) {
        self.write().await;
    }

    async fn add(&mut self, bytes: &[u8]) {
        self.chunk.extend_from_slice(bytes);
        if self.chunk.len() >= CHUNK_BYTES {
            self.write().await;
        }
    }

    async fn write(&mut self) {
        let files = Arc::clone(&self.files);
        let run = self.run.0;
        let length = self.length;
        let chunk = std::mem::take(&mut self.chunk);
        if self.is_broken || chunk.is_empty() {
            return;
        }

        let result: Result<u64, AppendError> = blocking(move || files.append(run, length, &chunk)).await;
        match result {
            Ok(length) => self.length = length,
            Err(error) => {
                tracing::warn!(%run, %error, "could not write the log of a cron run: the rest will be missing");
                self.is_broken = true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RUN: RunId = RunId(7);

    #[tokio::test]
    async fn log_has_the_head_and_the_beginning_of_the_body() {
        let directory = tempfile::tempdir().unwrap();
        let logs = CronLogs::open(directory.path()).unwrap();

        let mut log = logs.begin(RUN).await;
        log.line(b"HTTP/1.1 200 OK").await;
        for _ in 0..30 {
            log.body(&[b'x'; 100_000]).await;
        }
        log.finish().await;

        let stored = logs.read(RUN, 0).unwrap().unwrap();
        assert!(stored.starts_with(b"HTTP/1.1 200 OK\nxxx"));
        assert_eq!(stored.len() as u64, 16 + BODY_KEPT_BYTES);
        assert_eq!(logs.read(RUN, 16 + BODY_KEPT_BYTES).unwrap().unwrap(), b"");
        assert_eq!(logs.read(RunId(8), 0).unwrap(), None);

        let mut reopened = logs.begin(RUN).await;
        assert_eq!(logs.read(RUN, 0).unwrap(), None, "not of the one before");
        reopened.line(b"HTTP/1.1 404 Not Found").await;
        reopened.finish().await;
        let stored = logs.read(RUN, 0).unwrap().unwrap();
        assert_eq!(stored, b"HTTP/1.1 404 Not Found\n", "of the last attempt");
    }
}
