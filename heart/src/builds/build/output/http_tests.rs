//! Tests of forwarding to a small log server.

use std::collections::BTreeMap;
use std::fs;
use std::sync::{Arc, Mutex};

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use common::api::{LOG_OFFSET, jobs};

use super::*;

/// The state of the log server.
struct LogState {
    /// The job's log.
    bytes: Vec<u8>,
    /// How many responses to lose before a response arrives.
    responses_to_lose: u32,
}

type Log = Arc<Mutex<LogState>>;

#[tokio::test]
async fn chunk_resent_after_a_lost_response_is_logged_once() {
    let directory = tempfile::tempdir().unwrap();
    let output = log::segment_path(directory.path(), 0);
    let log: Log = Arc::new(Mutex::new(LogState { bytes: Vec::new(), responses_to_lose: 1 }));
    let routes = axum::Router::new().route(jobs::LOG.path, axum::routing::post(append)).with_state(Arc::clone(&log));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, routes).into_future());
    let client = Client::new(&[endpoint], "token").unwrap();
    let mut forwarder = Forwarder::new(client, JobId(1), directory.path().to_owned());

    fs::write(&output, "one\n").unwrap();
    assert_eq!(forwarder.send_chunk().await, SendOutcome::Failed, "the response is lost");
    fs::write(&output, "one\ntwo\n").unwrap();
    while forwarder.send_chunk().await != SendOutcome::NothingLeft {}

    assert_eq!(log.lock().unwrap().bytes, b"one\ntwo\n");
}

async fn append(State(log): State<Log>, Query(query): Query<BTreeMap<String, u64>>, chunk: Bytes) -> Response {
    let mut log = log.lock().unwrap();
    let length = log.bytes.len() as u64;
    if query["offset"] != length {
        let header = [(LOG_OFFSET, length.to_string())];
        return (StatusCode::CONFLICT, header).into_response();
    }

    log.bytes.extend_from_slice(&chunk);
    if log.responses_to_lose > 0 {
        log.responses_to_lose -= 1;
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    }
    let header = [(LOG_OFFSET, log.bytes.len().to_string())];
    (StatusCode::NO_CONTENT, header).into_response()
}
