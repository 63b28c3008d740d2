//! Reads and appends to logs by byte offset, and searches them.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use common::api::logs::{CLIENT_TIMES_MAX, LOG_TIMES, LogEntry, LogSearch, LogTimes, SEARCH};
use common::api::{InstanceLogQuery, LOG_END, LOG_OFFSET, instances, jobs};
use common::id::{ApplicationId, InstanceId, JobId};
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use reqwest::{Method, Response, StatusCode};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _};
use tokio_util::io::StreamReader;

use crate::Client;
use crate::error::Error;
use crate::transport::{ANSWER_TIMEOUT, RetryPolicy, WATCH_TIMEOUT, accept};

/// The time limit for reading the result of a search: a person may read it in a pager, with many long pauses.
const SEARCH_TIMEOUT: Duration = Duration::from_hours(24);
/// The longest entry: a line that is not split, with every byte escaped.
const ENTRY_MAX_BYTES: u64 = 2 << 20;

/// The result of a search, as it arrives.
pub type LogEntries = BoxStream<'static, io::Result<LogEntry>>;

/// Reads the body of the response to a search.
pub fn log_entries(body: impl Stream<Item = io::Result<Bytes>> + Send + 'static) -> LogEntries {
    let entries = stream::try_unfold(StreamReader::new(body.boxed()), |mut reader| async move {
        let mut line = Vec::new();
        let mut limited = (&mut reader).take(ENTRY_MAX_BYTES);
        if limited.read_until(b'\n', &mut line).await? == 0 {
            return Ok(None);
        }

        // Nearly all entries are lines, and parsing an entry directly as a line is several times faster.
        let entry = serde_json::from_slice(&line).map(LogEntry::Line).or_else(|_| serde_json::from_slice(&line))?;
        Ok(Some((entry, reader)))
    });
    entries.boxed()
}

/// A piece of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogChunk {
    /// The bytes; empty if nothing was written in time.
    pub bytes: Bytes,
    /// The offset to pass as `after` for the next piece.
    pub next_offset: u64,
    /// True if the log is complete and has been read to its end.
    pub is_end: bool,
    /// The times of its lines; none for jobs and crons.
    pub times: LogTimes,
}

impl LogChunk {
    /// Reads a successful response to a request for a log from this position.
    ///
    /// # Errors
    /// If the response breaks off.
    pub async fn read(response: Response, position: LogPosition) -> reqwest::Result<Self> {
        let header = |name| response.headers().get(name)?.to_str().ok();
        let reported_offset = header_number(&response, LOG_OFFSET);
        let is_end = header(LOG_END) == Some("true");
        let times = LogTimes::parse(header(LOG_TIMES).unwrap_or_default());
        let bytes = response.bytes().await?;

        let counted_offset = match position {
            LogPosition::After(offset) => offset + bytes.len() as u64,
            LogPosition::LastLines(_) => bytes.len() as u64,
        };
        Ok(Self { next_offset: reported_offset.unwrap_or(counted_offset), is_end, times, bytes })
    }
}

/// The position from which to read a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogPosition {
    /// The number of bytes since the first output.
    After(u64),
    /// The number of lines before the end.
    LastLines(u32),
}

impl Client {
    /// Reads a job's log; with `follow`, waits if there is nothing new.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn job_log(&self, job: JobId, after: u64, follow: bool) -> Result<LogChunk, Error> {
        let path = jobs::LOG.path_to(&job);
        let position = LogPosition::After(after);
        self.read_log(jobs::LOG.action, &path, position, follow).await
    }

    /// Reads an instance's log from its node.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn instance_log(
        &self,
        instance: InstanceId,
        position: LogPosition,
        follow: bool,
    ) -> Result<LogChunk, Error> {
        let path = instances::LOG.path_to(&instance);
        self.read_log(instances::LOG.action, &path, position, follow).await
    }

    /// Searches the logs of an application.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn search_logs(&self, application: ApplicationId, search: &LogSearch) -> Result<LogEntries, Error> {
        let path = SEARCH.path_to(&application);
        let build = |request: reqwest::RequestBuilder| request.query(search).timeout(SEARCH_TIMEOUT);
        let response = self.transport.send_after_pause(SEARCH.action, &path, build).await?;
        let body = accept(SEARCH.action, response).await?.bytes_stream();
        Ok(log_entries(body.map_err(io::Error::other)))
    }

    /// Appends to a job's log at `offset`, and returns its new length.
    ///
    /// If the offset is wrong, nothing is appended, and the log's actual length is returned.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn append_job_log(&self, job: JobId, offset: u64, bytes: Bytes) -> Result<u64, Error> {
        let action = jobs::APPEND_LOG.action;
        let path = jobs::APPEND_LOG.path_to(&job);
        let sent_bytes = bytes.len();

        let response = self
            .transport
            .send(action, Method::POST, &path, RetryPolicy::OneRound, |request| {
                request.query(&[("offset", offset)]).body(bytes.clone()).timeout(ANSWER_TIMEOUT)
            })
            .await?;

        let reported_length = header_number(&response, LOG_OFFSET);
        if response.status() == StatusCode::CONFLICT
            && let Some(length) = reported_length
        {
            return Ok(length);
        }

        accept(action, response).await?;
        Ok(reported_length.unwrap_or(offset + sent_bytes as u64))
    }

    pub(crate) async fn read_log(
        &self,
        action: &'static str,
        path: &str,
        position: LogPosition,
        follow: bool,
    ) -> Result<LogChunk, Error> {
        let (after, tail) = match position {
            LogPosition::After(offset) => (Some(offset), None),
            LogPosition::LastLines(lines) => (None, Some(lines)),
        };
        // The logs of jobs and crons do not support `tail`, so leave it out for them.
        let query = InstanceLogQuery { after, tail, follow };

        let response = self
            .transport
            .send_after_pause(action, path, |request| {
                request.query(&query).header(LOG_TIMES, CLIENT_TIMES_MAX).timeout(WATCH_TIMEOUT)
            })
            .await?;

        let response = accept(action, response).await?;
        LogChunk::read(response, position).await.map_err(|source| Error::broken(action, source))
    }
}

fn header_number(response: &Response, name: &str) -> Option<u64> {
    response.headers().get(name)?.to_str().ok()?.parse().ok()
}
