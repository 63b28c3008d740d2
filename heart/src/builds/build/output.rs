//! Forwards a build's output to the job's log while the commands run.
//!
//! The shim's log on disk is the buffer. It is bounded, and the commands never wait for a pacemaker. Output that was
//! rotated away before it could be sent is replaced by a line that says how much is missing.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use common::id::JobId;
use host::error_chain;
use pacemaker_client::Client;
use tokio_util::sync::CancellationToken;

use crate::process::shim::log;

/// How often to check for output: often enough that it flows for a user who follows it.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// The most output to send in one request.
const CHUNK_BYTES: usize = 256 * 1024;

/// How long to keep sending the rest of the output after the commands have ended.
const FINISH_TIMEOUT: Duration = Duration::from_secs(10);

/// Forwards the output of one build.
#[derive(Debug)]
pub(super) struct Forwarder {
    client: Client,
    job: JobId,
    log_directory: PathBuf,
    /// How much of the output has been sent.
    read: u64,
    /// The length of the job's log.
    written: u64,
    /// A piece that may not have been stored. It is sent again unchanged: if only the response was lost, the log's
    /// length shows that it has the piece, so nothing is duplicated.
    pending: Option<OutputChunk>,
}

/// A piece of output to send.
#[derive(Debug)]
struct OutputChunk {
    bytes: Bytes,
    /// The offset of the output that follows this piece.
    next: u64,
}

impl Forwarder {
    pub(super) const fn new(client: Client, job: JobId, log_directory: PathBuf) -> Self {
        Self { client, job, log_directory, read: 0, written: 0, pending: None }
    }

    /// Skips the output that exists now, which an earlier step of the build has sent.
    pub(super) fn skipping_earlier(mut self) -> Self {
        self.read = log::length(&self.log_directory).unwrap_or(0);
        self
    }

    /// Continues after what the job's log already has.
    pub(super) async fn appending(mut self) -> Self {
        self.append(&Bytes::new()).await;
        self
    }

    /// Forwards output until `finished`, then the rest. Returns the length of the job's log.
    pub(super) async fn run(mut self, finished: CancellationToken) -> u64 {
        let mut ticker = host::ticker(POLL_INTERVAL);
        while !finished.is_cancelled() {
            tokio::select! {
                _ = ticker.tick() => {}
                () = finished.cancelled() => break,
            }
            self.send_chunk().await;
        }

        let rest = async {
            while self.send_chunk().await != SendOutcome::NothingLeft {
                ticker.tick().await;
            }
        };
        if tokio::time::timeout(FINISH_TIMEOUT, rest).await.is_err() {
            tracing::warn!(job = %self.job, "could not send the end of a build's output in time");
        }
        self.written
    }

    async fn send_chunk(&mut self) -> SendOutcome {
        let chunk = match self.pending.take() {
            Some(chunk) => chunk,
            None => match self.next_chunk() {
                Ok(Some(chunk)) => chunk,
                Ok(None) => return SendOutcome::NothingLeft,
                Err(error) => {
                    tracing::warn!(job = %self.job, %error, "could not read a build's output");
                    return SendOutcome::Failed;
                }
            },
        };

        if self.append(&chunk.bytes).await {
            self.read = chunk.next;
            SendOutcome::Sent
        } else {
            self.pending = Some(chunk);
            SendOutcome::Failed
        }
    }

    fn next_chunk(&self) -> std::io::Result<Option<OutputChunk>> {
        let chunk = log::read(&self.log_directory, self.read, CHUNK_BYTES)?;
        if chunk.bytes.is_empty() {
            return Ok(None);
        }

        let start = chunk.next_offset - chunk.bytes.len() as u64;
        let missing = start.saturating_sub(self.read);
        let mut bytes = chunk.bytes;
        if missing > 0 {
            let marker = format!("\n[{missing} bytes of output were dropped]\n");
            bytes.splice(0..0, marker.into_bytes());
        }
        Ok(Some(OutputChunk { bytes: Bytes::from(bytes), next: chunk.next_offset }))
    }

    /// True if the log took the bytes, or already had them.
    async fn append(&mut self, bytes: &Bytes) -> bool {
        let end = self.written + bytes.len() as u64;
        match self.client.append_job_log(self.job, self.written, bytes.clone()).await {
            Ok(length) => {
                // If the length differs, the log already had output of an earlier attempt.
                self.written = length;
                length == end
            }
            Err(error) => {
                tracing::debug!(
                    job = %self.job,
                    error = error_chain(&error),
                    "could not send a build's output: retrying"
                );
                false
            }
        }
    }
}

/// The result of an attempt to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SendOutcome {
    /// Everything had been sent before.
    NothingLeft,
    /// A piece was sent; there may be more.
    Sent,
    /// The piece could not be read or sent.
    Failed,
}

#[cfg(test)]
mod http_tests;
