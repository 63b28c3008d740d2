//! `git push` to a URL of the cluster: a delegated task receives the push and deploys it.
//!
//! ```text
//! git ──► info/refs, git-receive-pack ──► pm git answer, on a heart ──► pm deploy
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use bytes::Bytes;
use common::api::git::{RECEIVE, RECEIVE_PACK, REFERENCES, ServiceQuery};
use common::api::runs::RunEnd;
use common::id::{ApplicationName, WorkspaceStub};
use common::secret::Secret;
use futures_util::{Stream, StreamExt as _, stream};
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderMap, StatusCode};

use crate::http::Api;
use crate::http::authentication::{AcceptedSchemes, Caller, secret_of};
use crate::http::deployments::may_deploy;
use crate::http::endpoint::{Route, raw_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::{Path, Query};
use crate::nodes::task::{DelegatedTask, RunningTask, TaskEvent};

/// Git expects the name of the service before the list of references.
const GREETING: &[u8] = b"001f# service=git-receive-pack\n0000";
/// How much of a failed task's error output is reported.
const ERRORS_MAX_BYTES: usize = 16 * 1024;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![raw_route(&REFERENCES, get(references)), raw_route(&RECEIVE, post(receive))]
}

async fn references(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path((workspace, name)): Path<(WorkspaceStub, String)>,
    Query(query): Query<ServiceQuery>,
    headers: HeaderMap,
) -> Response {
    let handler = async {
        if query.service.as_deref() != Some(RECEIVE_PACK) {
            return Err(Failure::denied(
                "only_pushes",
                "This repository only accepts pushes.",
                "Fetch the source from where it was pushed.",
            ));
        }

        let mut task = prepare_push_task(&api, &caller, PushTarget { workspace, name }, &headers)?;
        task.arguments.push("--advertise".to_owned());

        let mut running_task = api.one_offs.run_task(task, stream::empty()).await?;
        let first = first_chunk(&mut running_task).await?;
        let greeting = stream::iter([GREETING.into(), first]);
        Ok(git_response("advertisement", greeting.chain(rest(running_task))))
    };

    handler.await.unwrap_or_else(Failure::for_git)
}

async fn receive(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path((workspace, name)): Path<(WorkspaceStub, String)>,
    request: Request,
) -> Response {
    let handler = async {
        let (parts, body) = request.into_parts();
        let task = prepare_push_task(&api, &caller, PushTarget { workspace, name }, &parts.headers)?;

        // If the body breaks off, the pack is incomplete, which git notices.
        let chunks = body
            .into_data_stream()
            .take_while(|chunk| std::future::ready(chunk.is_ok()))
            .filter_map(|chunk| std::future::ready(chunk.ok()));

        let mut running_task = api.one_offs.run_task(task, chunks).await?;
        let first = first_chunk(&mut running_task).await?;
        let output = stream::iter([first]).chain(rest(running_task));
        Ok(git_response("result", output))
    };

    handler.await.unwrap_or_else(Failure::for_git)
}

/// The application in the path of a push.
struct PushTarget {
    workspace: WorkspaceStub,
    name: String,
}

fn prepare_push_task(
    api: &Api,
    caller: &Caller,
    PushTarget { workspace, name }: PushTarget,
    headers: &HeaderMap,
) -> ApiResult<DelegatedTask> {
    // People write the name with and without the suffix.
    let name = name.strip_suffix(".git").unwrap_or(&name);
    let application = ApplicationName::parse(name)
        .map_err(|error| Failure::not_found("application_not_found", format!("{error}.")))?;
    api.read(|state| may_deploy(state, caller, &workspace, &application))?;

    let token = headers
        .get(AUTHORIZATION)
        .and_then(|header| secret_of(header, AcceptedSchemes::BearerOrBasic))
        .ok_or_else(|| Failure::unauthenticated("Use a token as the password."))?;

    let arguments = ["git", "answer", application.as_str()];
    Ok(DelegatedTask {
        arguments: arguments.map(str::to_owned).into(),
        secrets: BTreeMap::from([("PM_TOKEN", Secret::new(token))]),
        workspace,
        application,
        tools: Vec::new(),
    })
}

/// The first bytes of the output. Until they arrive, a failure can still be reported with an error status.
async fn first_chunk(task: &mut RunningTask) -> ApiResult<Bytes> {
    let mut errors = Vec::new();
    loop {
        match task.next().await {
            TaskEvent::Output(bytes) => return Ok(bytes.into()),
            TaskEvent::Errors(bytes) => {
                errors.extend_from_slice(&bytes);
                errors.truncate(ERRORS_MAX_BYTES);
            }
            TaskEvent::End(RunEnd { code: Some(0), .. }) => return Ok(Bytes::new()),
            TaskEvent::End(RunEnd { message, .. }) => {
                let errors = String::from_utf8_lossy(&errors);
                let reason = message.unwrap_or_else(|| errors.trim().to_owned());
                let title = "Could not receive the push.";
                let status = StatusCode::BAD_GATEWAY;
                return Err(Failure::new(status, "push_failed", title, reason));
            }
        }
    }
}

/// The rest of the output, until the task ends.
fn rest(task: RunningTask) -> impl Stream<Item = Bytes> + Send {
    stream::unfold(task, |mut task| async move {
        loop {
            match task.next().await {
                TaskEvent::Output(bytes) => return Some((bytes.into(), task)),
                TaskEvent::Errors(bytes) => {
                    let output = String::from_utf8_lossy(&bytes);
                    tracing::debug!(%output, "a push wrote to its error output");
                }
                TaskEvent::End(_) => return None,
            }
        }
    })
}

fn git_response(kind: &str, body: impl Stream<Item = Bytes> + Send + 'static) -> Response {
    let headers =
        [(CONTENT_TYPE, format!("application/x-{RECEIVE_PACK}-{kind}")), (CACHE_CONTROL, "no-cache".to_owned())];
    let body = Body::from_stream(body.map(Ok::<_, std::io::Error>));
    (headers, body).into_response()
}
