//! Keeps open pages up to date: renders a page again when the cluster has changed, and sends the parts that differ.
//!
//! This uses only the state of the pacemaker that serves the page. If that pacemaker dies, the browser reconnects to
//! another one.

use std::collections::HashMap;
use std::time::Duration;

use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse as _, Response};
use futures_util::{StreamExt as _, stream};
use http::header::{ACCEPT, HeaderMap, HeaderName, HeaderValue};
use serde_json::json;
use tokio::time::{Instant, sleep_until};

use crate::api_calls::Visitor;
use crate::page::PageBuilder;

/// Changes come in bursts, and no reader needs faster updates.
const UPDATE_INTERVAL: Duration = Duration::from_millis(700);
/// Lets the leader follow up on a change first, for example by placing the instances after a scaling.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(150);
/// Refreshes graphs even if nothing has changed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// Proxies close connections that are silent for a minute.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// Events that wait for a slow reader.
const QUEUED_EVENTS: usize = 8;

/// True if an open page asks for updates.
pub(crate) fn is_requested(headers: &HeaderMap) -> bool {
    let accept = headers.get(ACCEPT).and_then(|accept| accept.to_str().ok());
    accept.is_some_and(|accept| accept.contains("text/event-stream"))
}

/// Sends the parts of the page that change, until the browser disconnects or loses access.
pub(crate) fn respond(visitor: Visitor, build: PageBuilder) -> Response {
    let (sender, receiver) = tokio::sync::mpsc::channel(QUEUED_EVENTS);
    let visitor = visitor.watching();
    host::spawn(async move {
        let shutdown = visitor.console.shutdown.clone();
        tokio::select! {
            () = follow(visitor, build, &sender) => {}
            () = sender.closed() => {}
            () = shutdown.cancelled() => {}
        }
    });

    events(receiver)
}

/// The response that streams these events.
pub(crate) fn events(receiver: tokio::sync::mpsc::Receiver<Event>) -> Response {
    let first = Event::default().retry(reconnect_delay());
    let events = stream::unfold(receiver, |mut receiver| async move {
        let event = receiver.recv().await?;
        Some((event, receiver))
    });
    let events = stream::iter([first]).chain(events).map(Ok::<Event, !>);

    let mut response = Sse::new(events).keep_alive(KeepAlive::new().interval(KEEPALIVE_INTERVAL)).into_response();
    // Without this header, nginx buffers several kilobytes of events.
    response.headers_mut().insert(HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no"));
    response
}

/// The delay before this browser reconnects. It is random, so that a thousand browsers do not reconnect at once when a
/// pacemaker dies.
fn reconnect_delay() -> Duration {
    let jitter = u64::from(getrandom::u32().unwrap_or_default());
    Duration::from_millis(1000 + jitter % 4000)
}

async fn follow(visitor: Visitor, build: PageBuilder, sender: &tokio::sync::mpsc::Sender<Event>) {
    let mut changes = visitor.console.changes.clone();
    // The browser's copy came with the page, or from another pacemaker, so each part is sent once.
    let mut sent_hashes: HashMap<String, u64> = HashMap::new();

    loop {
        let seen = *changes.borrow_and_update();
        let page = match build(visitor.clone()).await {
            Ok(page) => page.leader_notice(visitor.has_leader()),
            Err(refusal) if refusal.is_final() => {
                // The reloaded page shows the refusal. Sending fails only if the browser has already left.
                sender.send(Event::default().event("reload").data("now")).await.unwrap_or_default();
                return;
            }
            Err(refusal) => {
                tracing::debug!(problem = refusal.0.code, "could not refresh an open page of the console: retrying");
                host::delay(REFRESH_INTERVAL).await;
                continue;
            }
        };

        let ids: Vec<&String> = page.parts.iter().filter_map(|part| part.id.as_ref()).collect();
        let mut events = Vec::new();
        for part in &page.parts {
            let Some(id) = &part.id else { continue };
            let hash = part.hash();
            if sent_hashes.insert(id.clone(), hash) != Some(hash) {
                events.push(Event::default().event("part").data(part.render().into_string()));
            }
        }
        events.push(Event::default().event("page").data(json!({ "seen": seen, "parts": ids }).to_string()));

        for event in events {
            if sender.send(event).await.is_err() {
                return;
            }
        }

        let earliest_update = Instant::now() + UPDATE_INTERVAL;
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            () = host::delay(REFRESH_INTERVAL) => {}
        }
        sleep_until(earliest_update.max(Instant::now() + DEBOUNCE_DELAY)).await;
    }
}
