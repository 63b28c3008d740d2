//! Long polls: answer as soon as there is something newer, or say after a while that there is nothing.

use std::time::Duration;

use axum::response::{IntoResponse as _, Response};
use common::api::{WATCH_SECONDS, WatchQuery};
use common::id::Generation;
use http::StatusCode;
use pacemaker_views::changes::Watcher;
use serde::Serialize;
use tokio::time::Instant;

use crate::http::Api;
use crate::http::error::ApiResult;

/// The node behind a query, for a document that may leave out what has not changed.
pub(super) fn watcher(api: &Api, query: &WatchQuery) -> Watcher {
    Watcher { known: query.basis, source: api.incarnation }
}

/// Answers 200 with what `poll` finds if it is newer than what the client has, or 204 after a while.
///
/// `poll` runs after every change of the state. It gets the client's generation, and returns something only if it is
/// newer.
pub(crate) async fn watch<T: Serialize>(
    api: &Api,
    query: &WatchQuery,
    mut poll: impl FnMut(&Api, Generation) -> ApiResult<Option<T>>,
) -> ApiResult<Response> {
    let deadline = Instant::now() + Duration::from_secs(WATCH_SECONDS);
    let mut changes = api.replica.changes();

    loop {
        changes.mark_unchanged();
        if let Some(newer) = poll(api, query.after)? {
            return Ok(axum::Json(newer).into_response());
        }
        if query.wait == Some(false) {
            return Ok(StatusCode::NO_CONTENT.into_response());
        }

        let is_done = tokio::select! {
            changed = changes.changed() => changed.is_err(),
            () = tokio::time::sleep_until(deadline) => true,
            () = api.shutdown.cancelled() => true,
        };
        if is_done {
            return Ok(StatusCode::NO_CONTENT.into_response());
        }
    }
}
