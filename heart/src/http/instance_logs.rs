//! The routes for the output of instances: reading one log by offset, searching all, and listing them.
//!
//! Offsets count bytes since the instance's first output. The log of a removed instance is read from where it is
//! [kept](crate::output::retained_logs), and has an end.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path as PathOf, Query, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use common::api::logs::{HEART_LIST, HEART_SEARCH, LOG_TIMES, LogListQuery, LogTimes, NodeLogSearch, TIMES_MAX};
use common::api::{LOG_END, LOG_OFFSET, WATCH_SECONDS, instances};
use common::id::InstanceId;
use host::{Backoff, blocking};
use logs::Chunk;
use serde::Deserialize;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::problem;
use crate::machine::directories::Directories;
use crate::output::instance_logs;

/// The most bytes in one response.
const ANSWER_MAX_BYTES: usize = 256 * 1024;

/// The pauses between two looks for output while a reader waits: an idle reader costs five looks per second.
const POLL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(200));

/// The most readers that may wait for output at once; others get an immediate response.
const FOLLOWERS_MAX: usize = 256;

/// The state of the route for logs.
#[derive(Debug)]
struct Logs {
    directories: Directories,
    followers: Semaphore,
}

/// The part of a log to read.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct LogQuery {
    after: Option<u64>,
    tail: Option<u64>,
    #[serde(default)]
    follow: bool,
    /// The most timestamps to send. The limit comes from a header.
    #[serde(skip)]
    times: Option<usize>,
}

pub(super) fn routes(directories: Directories) -> Router {
    let logs = Logs { directories, followers: Semaphore::new(FOLLOWERS_MAX) };
    Router::new()
        .route(instances::HEART_LOG.path, get(instance_log))
        .route(HEART_SEARCH.path, post(search))
        .route(HEART_LIST.path, get(list))
        .with_state(Arc::new(logs))
}

async fn search(State(state): State<Arc<Logs>>, Json(request): Json<NodeLogSearch>) -> Body {
    Body::from_stream(logs::json_lines(move || {
        let application_logs = instance_logs::for_application(&state.directories, request.application)?;
        logs::search(application_logs, &request.search)
    }))
}

async fn list(State(state): State<Arc<Logs>>, Query(query): Query<LogListQuery>) -> Response {
    match blocking(move || instance_logs::list(&state.directories, query.since)).await {
        Ok(list) => Json(list).into_response(),
        Err(error) => unreadable(&format!("listing the logs: {error}")),
    }
}

fn unreadable(detail: &str) -> Response {
    problem(StatusCode::INTERNAL_SERVER_ERROR, "log_unreadable", "Could not read the log.", detail)
}

async fn instance_log(
    State(logs): State<Arc<Logs>>,
    PathOf(instance): PathOf<u64>,
    Query(mut query): Query<LogQuery>,
    headers: HeaderMap,
) -> Response {
    query.times = headers.get(LOG_TIMES).and_then(|max| max.to_str().ok()?.parse().ok());
    let permit = logs.followers.try_acquire().ok();
    let wait = if query.follow && permit.is_some() { Duration::from_secs(WATCH_SECONDS) } else { Duration::ZERO };

    match read(&logs.directories, InstanceId(instance), query, wait).await {
        Ok(Some(part)) => part.into_response(),
        Ok(None) => problem(
            StatusCode::NOT_FOUND,
            "instance_not_found",
            "The instance is not on this node.",
            &format!("Instance {instance} is not on this node, or its log was removed because of its age or size."),
        ),
        Err(error) => unreadable(&format!("reading the log of instance {instance}: {error}")),
    }
}

/// A part of a log.
#[derive(Default)]
struct LogPart {
    chunk: Chunk,
    times: LogTimes,
    /// True if the part reaches the end of a removed instance's log.
    is_end: bool,
}

/// Returns existing output, or what arrives within `wait`; `None` if there is no log.
async fn read(
    directories: &Directories,
    instance: InstanceId,
    mut query: LogQuery,
    wait: Duration,
) -> io::Result<Option<LogPart>> {
    let deadline = Instant::now() + wait;
    let mut backoff = POLL_BACKOFF;
    loop {
        let directories = directories.clone();
        let poll = move || read_once(&directories, instance, query);
        let Some(part) = blocking(poll).await? else {
            return Ok(None);
        };

        let now = Instant::now();
        if part.is_end || !part.chunk.bytes.is_empty() || now >= deadline {
            return Ok(Some(part));
        }

        query.after = Some(part.chunk.next_offset);
        tokio::time::sleep_until(deadline.min(now + backoff.next_wait())).await;
    }
}

/// Reads once. The log may move meanwhile, if its instance is being removed.
fn read_once(directories: &Directories, instance: InstanceId, query: LogQuery) -> io::Result<Option<LogPart>> {
    let directory = directories.instance(instance);
    let live = directory.log();
    if live.is_dir() {
        let part = read_from(&live, query);
        // If the log has just moved, it may have seemed empty.
        if live.is_dir() {
            return part.map(Some);
        }
    }

    if let Some(kept_log) = directories.kept_logs().find(instance) {
        let mut part = read_from(&kept_log, query)?;
        part.is_end = part.chunk.next_offset >= logs::length(&kept_log)?;
        return Ok(Some(part));
    }

    let mut empty = LogPart::default();
    empty.chunk.next_offset = query.after.unwrap_or(0);
    Ok(directory.root().is_dir().then_some(empty))
}

fn read_from(directory: &Path, query: LogQuery) -> io::Result<LogPart> {
    let after = match (query.after, query.tail) {
        (Some(after), _) => after,
        (None, Some(lines)) => logs::offset_of_last_lines(directory, lines)?,
        (None, None) => 0,
    };

    let mut part = LogPart { chunk: logs::read(directory, after, ANSWER_MAX_BYTES)?, ..LogPart::default() };
    if let Some(max) = query.times
        && !part.chunk.bytes.is_empty()
    {
        part.times = logs::times_of_lines(directory, &mut part.chunk, max.min(TIMES_MAX))?;
    }
    Ok(part)
}

impl IntoResponse for LogPart {
    fn into_response(self) -> Response {
        let headers = [
            (header::CONTENT_TYPE.as_str(), "text/plain; charset=utf-8".to_owned()),
            (LOG_OFFSET, self.chunk.next_offset.to_string()),
            (LOG_END, self.is_end.to_string()),
            (LOG_TIMES, self.times.to_string()),
        ];
        (headers, self.chunk.bytes).into_response()
    }
}
