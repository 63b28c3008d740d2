//! Comparisons and dry runs, for every endpoint that declares them.
//!
//! In a dry run, the same handler reads and changes a copy of the state. So it cannot differ from the real request.
//! A real change is first rehearsed on a copy too, so that its job can be stored with its comparison.

pub(super) mod consent;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::to_bytes;
use axum::extract::{self, Request};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use common::api::comparison::{Difference, DryRun, comparison_id};
use common::api::stories::JobStory;
use common::digest::Digest;
use common::id::ApplicationId;
use pacemaker_core::State;
use pacemaker_core::command::{Command, Outcome, Rejection};
use pacemaker_views::definition::baseline::{self, Baseline, Rehearsal};
use pacemaker_views::protection::changes::{self, NeededPoint};
use serde_json::{Value, json};

use super::Api;
use super::error::{ApiResult, Failure};

tokio::task_local! {
    /// The applications that the request has changed, as they were before.
    static BASELINES: RefCell<Vec<Baseline>>;
    /// The warning that the handler has added to the comparison, because the state alone does not show it.
    static QUESTION: RefCell<Option<Difference>>;
    /// The state of a dry run.
    static DRY_RUN_STATE: RefCell<State>;
    /// The story of the job that a dry run would begin.
    static DRY_RUN_STORY: RefCell<JobStory>;
    /// Set if the real request follows the dry run.
    static TRY_OUT: ();
}

/// True within a dry run.
pub(super) fn is_dry_run() -> bool {
    DRY_RUN_STATE.try_with(|_| ()).is_ok()
}

/// True within [`try_out`], which must refuse whatever the real request would refuse.
pub(super) fn is_try_out() -> bool {
    TRY_OUT.try_with(|()| ()).is_ok()
}

/// Sets the warning that ends the comparison of this request.
pub(super) fn set_question(question: Option<Difference>) {
    // An endpoint without a comparison has nothing to add it to.
    QUESTION.try_with(|stored| stored.replace(question)).ok();
}

fn current_question() -> Option<Difference> {
    QUESTION.try_with(|question| question.borrow().clone()).ok().flatten()
}

impl Api {
    /// Reads the state as it is applied here, or the copy of a dry run.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        if is_dry_run() { DRY_RUN_STATE.with(|state| read(&state.borrow())) } else { self.replica.read(read) }
    }

    /// Changes the copy of a dry run. None in a real request.
    pub(super) fn change_copy<T>(change: impl FnOnce(&mut State) -> T) -> Option<T> {
        DRY_RUN_STATE.try_with(|state| change(&mut state.borrow_mut())).ok()
    }

    /// Proposes a command, and turns refusals and errors into failures. A dry run applies it to its copy instead.
    pub(super) async fn propose(&self, command: Command) -> ApiResult<Outcome> {
        let is_compared = BASELINES.try_with(|_| ()).is_ok();
        if !is_compared || is_dry_run() {
            return self.send(command).await;
        }

        // A refusal in the rehearsal is ignored: this pacemaker may be behind, so only the leader refuses a command.
        let rehearsal = self.rehearse(&command).await.ok();
        let Some(comparison) = rehearsal.and_then(|rehearsal| rehearsal.of_job) else {
            return self.send(command).await;
        };
        let story = JobStory { comparison, ..JobStory::default() };
        self.send(command.with_story(story)).await
    }

    /// Proposes a command that begins a job, with its story. Nothing is proposed if the command would be refused, or if
    /// the consent of the request does not cover its comparison.
    pub(super) async fn propose_job(
        &self,
        command: Command,
        mut story: JobStory,
        confirms: Option<&Digest>,
    ) -> ApiResult<Outcome> {
        if is_dry_run() {
            DRY_RUN_STORY.with(|stored_story| stored_story.replace(story));
            return self.send(command).await;
        }

        let mut rehearsal = self.rehearse(&command).await?;
        rehearsal.comparison.extend(current_question());
        consent::check_deployment(&rehearsal.comparison, confirms)?;

        story.comparison = rehearsal.of_job.unwrap_or_default();
        self.send(command.with_story(story)).await
    }

    async fn rehearse(&self, command: &Command) -> Result<Rehearsal, Rejection> {
        // Without a leader, only the written files are unknown.
        let reports = self.leader.node_reports().await.unwrap_or_default();
        baseline::rehearse(self.replica.copy().state, command, self.replica.now(), &reports)
    }

    async fn send(&self, command: Command) -> ApiResult<Outcome> {
        // `BASELINES` is not set for endpoints without comparisons, so there is nothing to record for them.
        BASELINES
            .try_with(|baselines| {
                self.read(|state| Baseline::record(&mut baselines.borrow_mut(), state, &command));
            })
            .ok();

        match Self::change_copy(|state| baseline::apply_next(state, &command, self.replica.now())) {
            Some(result) => Ok(result?),
            None => Ok(self.proposer.propose(command).await??),
        }
    }
}

/// Answers a request with nothing but its plan and its comparison.
pub(super) async fn dry_run(extract::State(api): extract::State<Arc<Api>>, request: Request, next: Next) -> Response {
    api.catch_up().await;

    let ((response, comparison), story) = compare_on_copy(&api, request, next).await;
    let Some(comparison) = comparison else {
        return response;
    };

    axum::Json(DryRun {
        id: Some(comparison_id(&comparison)),
        comparison,
        plan: story.plan,
        first_steps: story.first_steps,
    })
    .into_response()
}

/// Like [`compare`], on a copy of the state. Also returns the story of the job that the request would begin.
async fn compare_on_copy(api: &Api, request: Request, next: Next) -> ((Response, Option<Vec<Difference>>), JobStory) {
    let copy = RefCell::new(api.replica.copy().state);
    let handled = async { (compare(api, request, next).await, DRY_RUN_STORY.with(RefCell::take)) };
    DRY_RUN_STATE.scope(copy, DRY_RUN_STORY.scope(RefCell::default(), handled)).await
}

/// The comparison of a real request, as an extension of its response.
#[derive(Clone)]
struct Compared(Vec<Difference>);

/// The result of running a request on a copy of the state.
pub(super) struct TryOut {
    /// The points to return to that the request needs.
    pub(super) points: BTreeMap<ApplicationId, NeededPoint>,
    /// The state after the request.
    pub(super) after: State,
    pub(super) comparison: Vec<Difference>,
}

/// Runs a real request on a copy of the state. The error is the response that refuses the request.
pub(super) async fn try_out(api: &Api, request: Request, next: Next) -> Result<TryOut, Response> {
    let before = api.replica.copy().state;
    let copy = before.clone();

    let handled = TRY_OUT.scope((), async { (next.run(request).await, DRY_RUN_STATE.with(RefCell::take)) });
    let (mut response, after) =
        DRY_RUN_STATE.scope(RefCell::new(copy), DRY_RUN_STORY.scope(RefCell::default(), handled)).await;

    match response.extensions_mut().remove() {
        Some(Compared(comparison)) => Ok(TryOut { points: changes::points_before(&before, &after), after, comparison }),
        None => Err(response),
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
    parts.extensions.insert(Compared(comparison.clone()));
    let bytes = to_bytes(body, usize::MAX).await.map_err(|error| Failure::internal("adding a comparison", &error))?;
    let Ok(Value::Object(mut members)) = serde_json::from_slice(&bytes) else {
        return Ok(Response::from_parts(parts, bytes.into()));
    };

    members.insert("comparison".to_owned(), json!(comparison));
    parts.headers.remove(http::header::CONTENT_LENGTH);
    Ok(Response::from_parts(parts, Value::Object(members).to_string().into()))
}

/// Runs the handler. There is no comparison if it fails.
async fn compare(api: &Api, request: Request, next: Next) -> (Response, Option<Vec<Difference>>) {
    let handled = async { (next.run(request).await, BASELINES.with(RefCell::take), current_question()) };
    let (response, baselines, question) =
        BASELINES.scope(RefCell::default(), QUESTION.scope(RefCell::default(), handled)).await;
    if !response.status().is_success() {
        return (response, None);
    }

    // Without a leader, only the written files are unknown.
    let reports = api.leader.node_reports().await.unwrap_or_default();
    let mut comparison: Vec<Difference> =
        api.read(|state| baselines.iter().flat_map(|baseline| baseline.compare(state, &reports)).collect());
    comparison.extend(question);
    (response, Some(comparison))
}
