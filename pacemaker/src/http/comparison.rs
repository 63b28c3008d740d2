//! Comparisons and dry runs, for every endpoint that declares them.
//!
//! In a dry run, the same handler reads and changes a copy of the state. So it cannot differ from the real request.

use std::cell::RefCell;
use std::sync::Arc;

use axum::body::to_bytes;
use axum::extract::{self, Request};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use common::api::comparison::{Difference, DryRun};
use common::id::Generation;
use pacemaker_core::State;
use pacemaker_core::command::{ApplyContext, Command, Outcome, Rejection};
use pacemaker_core::definition::Baseline;
use serde_json::{Value, json};

use super::Api;
use super::error::{ApiResult, Failure};

tokio::task_local! {
    /// The applications that the request has changed, as they were before.
    static BASELINES: RefCell<Vec<Baseline>>;
    /// The state of a dry run.
    static COPY: RefCell<State>;
}

/// True within a dry run.
pub(super) fn is_dry_run() -> bool {
    COPY.try_with(|_| ()).is_ok()
}

impl Api {
    /// Reads the state as it is applied here, or the copy of a dry run.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        if is_dry_run() {
            COPY.with(|state| read(&state.borrow()))
        } else {
            self.replica.read(read)
        }
    }

    /// Proposes a command, and turns refusals and errors into failures. A dry run applies it to its copy instead.
    pub(super) async fn propose(&self, command: Command) -> ApiResult<Outcome> {
        // Other endpoints have no baselines.
        BASELINES
            .try_with(|known| {
                self.read(|state| Baseline::record(&mut known.borrow_mut(), state, &command));
            })
            .unwrap_or_default();
        match COPY.try_with(|state| self.rehearse(&mut state.borrow_mut(), &command)) {
            Ok(result) => Ok(result?),
            Err(_) => Ok(self.proposer.propose(command).await??),
        }
    }

    fn rehearse(&self, state: &mut State, command: &Command) -> Result<Outcome, Rejection> {
        let index = Generation(state.applied().0 + 1);
        state.apply(
            command,
            &ApplyContext {
                now: self.replica.now(),
                index,
            },
        )
    }
}

/// Answers a request with nothing but its comparison.
pub(super) async fn dry_run(
    extract::State(api): extract::State<Arc<Api>>,
    request: Request,
    next: Next,
) -> Response {
    api.catch_up().await;
    let copy = RefCell::new(api.replica.copy().state);
    match COPY.scope(copy, compare(&api, request, next)).await {
        (_, Some(comparison)) => axum::Json(DryRun { comparison }).into_response(),
        (refusal, None) => refusal,
    }
}

/// Adds the comparison to a response that is a JSON object.
pub(super) async fn report(
    extract::State(api): extract::State<Arc<Api>>,
    request: Request,
    next: Next,
) -> ApiResult<Response> {
    let (response, comparison) = compare(&api, request, next).await;
    let Some(comparison) = comparison else {
        return Ok(response);
    };
    let (mut parts, body) = response.into_parts();
    let bytes = to_bytes(body, usize::MAX)
        .await
        .map_err(|error| Failure::internal("adding a comparison", &error))?;
    let Ok(Value::Object(mut members)) = serde_json::from_slice(&bytes) else {
        return Ok(Response::from_parts(parts, bytes.into()));
    };
    members.insert("comparison".to_owned(), json!(comparison));
    parts.headers.remove(http::header::CONTENT_LENGTH);
    Ok(Response::from_parts(
        parts,
        Value::Object(members).to_string().into(),
    ))
}

/// Runs the handler. There is no comparison if it fails.
async fn compare(api: &Api, request: Request, next: Next) -> (Response, Option<Vec<Difference>>) {
    let handled = async { (next.run(request).await, BASELINES.with(RefCell::take)) };
    let (response, baselines) = BASELINES.scope(RefCell::default(), handled).await;
    if !response.status().is_success() {
        return (response, None);
    }
    // Without a leader, only the written files are unknown.
    let reports = api.leader.node_reports().await.unwrap_or_default();
    let comparison = api.read(|state| {
        baselines
            .iter()
            .flat_map(|one| one.compare(state, &reports))
            .collect()
    });
    (response, Some(comparison))
}
