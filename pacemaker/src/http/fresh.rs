//! Reads include everything that was acknowledged before them, whichever pacemaker answers. If that cannot be
//! confirmed in time, the answer says so.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use common::api::STALE;
use common::time::Span;
use http::{HeaderValue, Method};
use pacemaker_console::LocalRead;

use crate::http::Api;

/// How long a read waits for a leader: longer than an election, but not longer than people are willing to wait. In an
/// outage, the last known state is better than nothing.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// Makes the answers of one endpoint up to date.
#[derive(Clone, Debug)]
pub(super) struct ReadBarrier {
    pub(super) api: Arc<Api>,
    /// True if `after` says what the client has, and the answer waits for something newer.
    pub(super) is_watch: bool,
}

/// Waits until everything that was acknowledged anywhere has been applied here, and passes the request on.
pub(super) async fn middleware(State(barrier): State<ReadBarrier>, request: Request, next: Next) -> Response {
    // A watching client says which state it has, and never gets an older state.
    let has_cursor = request.uri().query().is_some_and(has_after_param);
    let is_watching = barrier.is_watch && has_cursor;
    let is_open_page = request.extensions().get::<LocalRead>().is_some();
    if request.method() != Method::GET || is_open_page || is_watching {
        return next.run(request).await;
    }

    let confirmed = tokio::time::timeout(LEADER_TIMEOUT, barrier.api.proposer.barrier()).await;
    let mut response = next.run(request).await;
    if !matches!(confirmed, Ok(Ok(()))) {
        response.headers_mut().insert(STALE, describe_age(&barrier.api));
    }
    response
}

/// Says how old this pacemaker's state may be.
fn describe_age(api: &Api) -> HeaderValue {
    let node = api.proposer.local_id();
    let text = match api.members.leaderless_for() {
        Some(age) => {
            let age = Span::seconds(age.as_secs().max(1)).rounded();
            format!("node {node} has had no leader for {age}, so its view may be that old")
        }
        None => format!("no leader confirmed that the view of node {node} is the newest"),
    };
    HeaderValue::try_from(text).expect("words and numbers are allowed in a header")
}

fn has_after_param(query: &str) -> bool {
    query.split('&').any(|pair| pair.starts_with("after="))
}
