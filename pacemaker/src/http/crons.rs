//! Web crons: lists, runs and their logs.

use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use common::api::crons::{
    ABORT, ADD, LIST, NewCron, REMOVE, RESUME, RUN, RUN_LOG, RUNS, RunFilter, RunLogQuery, START, SUSPEND,
};
use common::api::logs::LOG_TIMES;
use common::api::{CronRequest, CronRunView, CronView, LOG_END, LOG_OFFSET, NoQuery};
use common::application::CronKey;
use common::id::{ApplicationId, InstanceId, NodeId, RunId};
use host::error_chain;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use pacemaker_core::command::{
    AbortCronRun, AddCron, Command, Outcome, RemoveCron, ResumeCron, StartCronRun, SuspendCron,
};
use pacemaker_views::crons::views::{self, cron_run_view, cron_runs, find_crons};

use super::users::invalid;
use crate::consensus::peer_requests::{ANSWER_TIMEOUT, cron_log_path};
use crate::http::Api;
use crate::http::endpoint::{Call, Route, raw_route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::{Path, Query, list_length};
use crate::http::nodes::read_instance_log;
use crate::http::workspaces::unexpected_outcome;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&LIST, list),
        typed_route(&ADD, add),
        typed_route(&REMOVE, remove),
        typed_route(&SUSPEND, suspend),
        typed_route(&RESUME, resume),
        typed_route(&RUNS, runs),
        typed_route(&START, start),
        typed_route(&RUN, view),
        typed_route(&ABORT, abort),
        raw_route(&RUN_LOG, get(log)),
    ]
}

async fn list(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<Vec<CronView>> {
    crons_of(&api, call.path)
}

async fn add(api: Arc<Api>, call: Call<ApplicationId, NoQuery, NewCron>) -> ApiResult<()> {
    let spec = call.body.spec();
    let command = Command::AddCron(AddCron {
        application: call.path,
        instance_type: call.body.instance_type,
        spec: Box::new(spec.map_err(|error| invalid(error.to_string()))?),
    });
    api.submit(call.key.attach_to(command)).await
}

async fn remove(api: Arc<Api>, call: Call<ApplicationId, NoQuery, CronRequest>) -> ApiResult<()> {
    let application = call.path;
    let cron = call.body.cron;
    let command = Command::RemoveCron(RemoveCron { application, cron });
    api.submit(call.key.attach_to(command)).await
}

async fn runs(api: Arc<Api>, call: Call<ApplicationId, RunFilter>) -> ApiResult<Vec<CronRunView>> {
    let application = call.path;
    let filter = call.query;
    let cron = match &filter.cron {
        Some(text) => Some(find(&api, application, text)?),
        None => None,
    };

    let limit = list_length(filter.limit);
    let runs = api.read(|state| cron_runs(state, application, cron.as_ref(), filter.before, limit));
    if runs.is_empty() {
        // This fails if the list is empty because the application does not exist.
        crons_of(&api, application)?;
    }
    Ok(runs)
}

async fn view(api: Arc<Api>, call: Call<RunId>) -> ApiResult<CronRunView> {
    find_run(&api, call.path)
}

async fn start(api: Arc<Api>, call: Call<ApplicationId, NoQuery, CronRequest>) -> ApiResult<CronRunView> {
    let application = call.path;
    let cron = find_newest(&api, application, &call.body.cron).await?;
    let command = Command::StartCronRun(StartCronRun { application, cron });
    let Outcome::CronRun(run) = api.propose(call.key.attach_to(command)).await? else {
        return Err(unexpected_outcome());
    };
    find_run(&api, run)
}

async fn abort(api: Arc<Api>, call: Call<RunId>) -> ApiResult<()> {
    let command = Command::AbortCronRun(AbortCronRun { run: call.path });
    api.submit(call.key.attach_to(command)).await
}

async fn suspend(api: Arc<Api>, call: Call<ApplicationId, NoQuery, CronRequest>) -> ApiResult<()> {
    let application = call.path;
    let cron = find_newest(&api, application, &call.body.cron).await?;
    let command = Command::SuspendCron(SuspendCron { application, cron });
    api.submit(call.key.attach_to(command)).await
}

async fn resume(api: Arc<Api>, call: Call<ApplicationId, NoQuery, CronRequest>) -> ApiResult<()> {
    let application = call.path;
    let cron = find_newest(&api, application, &call.body.cron).await?;
    let command = Command::ResumeCron(ResumeCron { application, cron });
    api.submit(call.key.attach_to(command)).await
}

async fn log(
    State(api): State<Arc<Api>>,
    Path(run): Path<RunId>,
    Query(query): Query<RunLogQuery>,
) -> ApiResult<Response> {
    let view = find_run(&api, run)?;
    let command_instance = api.read(|state| Some(views::cron_run(state, run)?.command.as_ref()?.instance));
    if let Some(instance) = command_instance {
        return command_log(&api, &view, instance, query.after).await;
    }
    let Some(node) = view.node else {
        return Ok(log_response(Vec::new(), query.after, view.state.is_final()));
    };

    let log = if node.0 == api.member {
        read(&api, run, query.after).await?
    } else {
        fetch(&api, node, run, query.after).await?
    };

    match log {
        Some(bytes) => Ok(log_response(bytes, query.after, view.state.is_final())),
        None if !view.state.is_final() => Ok(log_response(Vec::new(), query.after, false)),
        None => Err(Failure::not_found(
            "cron_log_not_found",
            format!(
                "Run {run} has no log: it ended before an answer began, or pacemaker {node} deleted the log to make \
                 room. The run ended with: {}.",
                view.outcome
            ),
        )),
    }
}

/// The output of an assigned command, which is the log of its instance.
async fn command_log(api: &Api, run: &CronRunView, instance: InstanceId, after: u64) -> ApiResult<Response> {
    let mut response = read_instance_log(api, instance, &format!("after={after}"), HeaderMap::new()).await?;
    // A command that has not started yet, or has printed nothing, has no log.
    if response.status() == StatusCode::NOT_FOUND {
        return Ok(log_response(Vec::new(), after, run.state.is_final()));
    }

    response.headers_mut().remove(LOG_TIMES);
    if !run.state.is_final() {
        response.headers_mut().remove(LOG_END);
    }
    Ok(response)
}

/// GET [`REPLICA_CRON_LOG`](crate::consensus::peer_requests::REPLICA_CRON_LOG).
pub(crate) async fn read_replica_log(
    State(api): State<Arc<Api>>,
    Path(run): Path<RunId>,
    Query(query): Query<RunLogQuery>,
) -> ApiResult<Response> {
    match read(&api, run, query.after).await? {
        Some(bytes) => Ok(log_response(bytes, query.after, false)),
        None => {
            Err(Failure::not_found("cron_log_not_found", format!("Pacemaker {} has no log of run {run}.", api.member)))
        }
    }
}

async fn read(api: &Api, run: RunId, after: u64) -> ApiResult<Option<Vec<u8>>> {
    let logs = api.cron_logs.clone();
    pacemaker_raft::thread::spawn_blocking(move || logs.read(run, after))
        .await
        .map_err(|error| Failure::internal("reading a cron run's log", &error))?
        .map_err(|error| Failure::internal("reading a cron run's log", &error))
}

/// Fetches the log from the pacemaker that made the request.
async fn fetch(api: &Api, node: NodeId, run: RunId, after: u64) -> ApiResult<Option<Vec<u8>>> {
    let Some(peer) = api.pacemakers.group().other(node.0) else {
        return Err(Failure::new(
            StatusCode::GONE,
            "cron_log_gone",
            "The log is lost.",
            format!("The log of run {run} was on pacemaker {node}, which has left the cluster."),
        ));
    };

    let unreachable = |reason: String| {
        tracing::debug!(%run, node = node.0, reason, "could not fetch the log of a cron run");
        Failure::unavailable(
            "cron_log_unreachable",
            format!("The log of run {run} is on pacemaker {node}, which does not answer; try again when it runs."),
        )
    };

    let path = format!("{}?after={after}", cron_log_path(run));
    let response = api
        .pacemakers
        .request(&peer, Method::GET, &path)
        .map_err(|error| Failure::internal("making a client for a peer", &error))?
        .timeout(ANSWER_TIMEOUT)
        .send()
        .await
        .map_err(|error| unreachable(error_chain(&error)))?;

    match response.status() {
        StatusCode::OK => {
            let bytes = response.bytes().await.map_err(|error| unreachable(error_chain(&error)))?;
            Ok(Some(bytes.to_vec()))
        }
        StatusCode::NOT_FOUND => Ok(None),
        status => Err(unreachable(status.to_string())),
    }
}

fn log_response(bytes: Vec<u8>, after: u64, is_end: bool) -> Response {
    let next = after.saturating_add(bytes.len() as u64);
    let mut response = bytes.into_response();

    let headers = response.headers_mut();
    // The application wrote this text, so a browser must not treat it as one of our pages.
    let text_plain = HeaderValue::from_static("text/plain; charset=utf-8");
    headers.insert(CONTENT_TYPE, text_plain);
    headers.insert(LOG_OFFSET, HeaderValue::from(next));
    if is_end {
        headers.insert(LOG_END, HeaderValue::from_static("true"));
    }

    response
}

fn crons_of(api: &Api, application: ApplicationId) -> ApiResult<Vec<CronView>> {
    let wall_time = api.wall_clock.now();
    api.read(|state| views::crons(state, application, wall_time)).ok_or_else(|| no_application(application))
}

/// Like [`find`], but in the newest state: the cron may have been deployed a moment ago.
async fn find_newest(api: &Api, application: ApplicationId, text: &str) -> ApiResult<CronKey> {
    match find(api, application, text) {
        Ok(cron) => Ok(cron),
        Err(_) => {
            api.proposer.barrier().await?;
            find(api, application, text)
        }
    }
}

/// The cron that `text` names: `TYPE/NAME`, or a name that only one instance type has.
fn find(api: &Api, application: ApplicationId, text: &str) -> ApiResult<CronKey> {
    let matches = api.read(|state| find_crons(state, application, text));
    match &*matches {
        [key] => Ok(key.clone()),
        [first, second, ..] => Err(Failure::conflict(
            "cron_ambiguous",
            "Several instance types have a cron with this name.",
            format!("Several instance types have a cron with this name: use `{first}` or `{second}`."),
        )),
        [] => {
            // This fails if the application itself does not exist.
            crons_of(api, application)?;
            Err(Failure::not_found(
                "cron_not_found",
                format!("Application {application} has no cron `{text}`; `pm cron list` lists all."),
            ))
        }
    }
}

fn find_run(api: &Api, run: RunId) -> ApiResult<CronRunView> {
    api.read(|state| cron_run_view(state, run)).ok_or_else(|| {
        Failure::not_found(
            "cron_run_not_found",
            format!(
                "There is no run {run}, or it was too old to keep; `pm cron history` lists the runs that were kept."
            ),
        )
    })
}

fn no_application(application: ApplicationId) -> Failure {
    Failure::not_found(
        "application_not_found",
        format!("There is no application {application}; `pm status` lists all."),
    )
}
