//! Reads and appends to logs by byte offset.

use bytes::Bytes;
use common::api::{InstanceLogQuery, LOG_END, LOG_OFFSET, instances, jobs};
use common::id::{InstanceId, JobId};
use reqwest::{Method, StatusCode};

use crate::Client;
use crate::error::Error;
use crate::transport::{ANSWER_TIMEOUT, RetryPolicy, WATCH_TIMEOUT, accept};

/// A piece of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogChunk {
    /// The bytes; empty if nothing was written in time.
    pub bytes: Bytes,
    /// The offset to pass as `after` for the next piece.
    pub next_offset: u64,
    /// True if the log is complete and has been read to its end.
    pub is_end: bool,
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
        self.read_log(jobs::LOG.action, &path, position, follow)
            .await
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
        self.read_log(instances::LOG.action, &path, position, follow)
            .await
    }

    /// Appends to a job's log at `offset`, and returns its new length.
    ///
    /// If the offset is wrong, nothing is appended, and the log's actual length is returned.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn append_job_log(
        &self,
        job: JobId,
        offset: u64,
        bytes: Bytes,
    ) -> Result<u64, Error> {
        let action = jobs::APPEND_LOG.action;
        let path = jobs::APPEND_LOG.path_to(&job);
        let length = bytes.len();
        let response = self
            .transport
            .send(
                action,
                Method::POST,
                &path,
                RetryPolicy::OneRound,
                |request| {
                    request
                        .query(&[("offset", offset)])
                        .body(bytes.clone())
                        .timeout(ANSWER_TIMEOUT)
                },
            )
            .await?;
        let told = header_number(&response, LOG_OFFSET);
        if response.status() == StatusCode::CONFLICT
            && let Some(length) = told
        {
            return Ok(length);
        }
        accept(action, response).await?;
        Ok(told.unwrap_or(offset + length as u64))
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
        let query = InstanceLogQuery {
            after,
            tail,
            follow,
        };
        let response = self
            .transport
            .send(
                action,
                Method::GET,
                path,
                RetryPolicy::OneRound,
                |request| request.query(&query).timeout(WATCH_TIMEOUT),
            )
            .await?;
        let response = accept(action, response).await?;
        let told = header_number(&response, LOG_OFFSET);
        let is_end = response
            .headers()
            .get(LOG_END)
            .is_some_and(|value| value == "true");
        let bytes = response
            .bytes()
            .await
            .map_err(|source| Error::Answer { action, source })?;
        let fallback = match position {
            LogPosition::After(offset) => offset + bytes.len() as u64,
            LogPosition::LastLines(_) => bytes.len() as u64,
        };
        Ok(LogChunk {
            next_offset: told.unwrap_or(fallback),
            is_end,
            bytes,
        })
    }
}

fn header_number(response: &reqwest::Response, name: &str) -> Option<u64> {
    response.headers().get(name)?.to_str().ok()?.parse().ok()
}
