//! Searches in the logs of an application.

pub(super) mod masking;

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use common::api::logs::{GREP_MAX_BYTES, LogEntry, LogSearch, NodeLogSearch, SEARCH, TAIL_MAX};
use common::id::ApplicationId;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use http::header::CONTENT_TYPE;
use logs::Pattern;

use crate::http::endpoint::{Route, raw_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::{Json, Path, Query};
use crate::http::{Api, unmasked_secrets};

/// The most entries in one piece of the response.
const CHUNK_ENTRIES: usize = 256;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![raw_route(&SEARCH, get(search))]
}

async fn search(
    State(api): State<Arc<Api>>,
    Path(application): Path<ApplicationId>,
    Query(mut search): Query<LogSearch>,
) -> ApiResult<Response> {
    check(&search).map_err(|reason| Failure::bad_request("search_invalid", reason))?;

    let has_requests = search.requests || search.request.is_some();
    let secrets = api.read(|state| {
        let application = state.applications().get(&application)?;
        Some(if has_requests {
            masking::secrets_of(state, application, &api.context.sealer)
        } else {
            unmasked_secrets::texts_of(state, application, &api.context.sealer)
        })
    });
    let Some(secrets) = secrets else {
        let detail = format!("There is no application {application}.");
        return Err(Failure::not_found("application_not_found", detail));
    };

    let must_match_after_masking = !secrets.is_empty() && search.request.is_none();
    let grep = if must_match_after_masking { search.grep.as_deref() } else { None };
    let pattern = Pattern::new(grep).map_err(|error| Failure::internal("preparing a search", &error))?;
    // The tail is then taken here. Routers would count the matches in secrets, and the missing lines would give the
    // secrets away.
    let tail = if grep.is_some() { search.tail.take() } else { None };

    let logs = api.instance_logs.clone();
    let entries = match search.request.clone() {
        None => logs.search(application, search),
        Some(id) => logs.around_request(application, &id).await.map_err(|warnings| {
            let detail = format!("No router has logged a request of this application with this ID{warnings}.");
            Failure::not_found("request_not_found", detail)
        })?,
    };
    let mut entries = masking::mask(entries, secrets, pattern);
    if let Some(count) = tail {
        entries = masking::tail(entries, count);
    }

    let chunks = entries.ready_chunks(CHUNK_ENTRIES).map(|chunk| json_lines(&chunk));
    let body = Body::from_stream(chunks);
    Ok(([(CONTENT_TYPE, "text/plain; charset=utf-8")], body).into_response())
}

/// The results of a search for requests, for the leader's own use. Secrets in their paths are masked.
pub(crate) fn masked_requests(api: &Api, id: ApplicationId, search: LogSearch) -> BoxStream<'static, LogEntry> {
    let secrets = api.replica.read(|state| {
        state.applications().get(&id).map(|application| masking::secrets_of(state, application, &api.context.sealer))
    });
    masking::mask_all(api.instance_logs.clone().search(id, search), secrets.unwrap_or_default())
}

fn check(search: &LogSearch) -> Result<(), String> {
    if search.tail.is_some_and(|tail| tail > TAIL_MAX) {
        return Err(format!(
            "A search returns the last {TAIL_MAX} lines at most; for more, give the time at which to begin."
        ));
    }
    if search.grep.iter().chain(&search.request).any(|text| text.len() > GREP_MAX_BYTES || text.contains('\n')) {
        return Err(format!("The text to search for must be one line of at most {GREP_MAX_BYTES} bytes."));
    }
    Ok(())
}

fn json_lines(entries: &[LogEntry]) -> serde_json::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for entry in entries {
        serde_json::to_writer(&mut bytes, entry)?;
        bytes.push(b'\n');
    }
    Ok(bytes)
}

/// Searches only the copies on this pacemaker.
pub(crate) async fn search_copies(State(api): State<Arc<Api>>, Json(request): Json<NodeLogSearch>) -> Body {
    Body::from_stream(api.instance_logs.search_copies(request))
}
