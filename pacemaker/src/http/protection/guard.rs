//! The guard between the gate and a handler: it makes points to return to, and holds requests back for an approver.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{self, Request};
use axum::middleware::Next;
use axum::response::Response;
use common::api::comparison::Difference;
use common::api::protection::{ApprovalView, RETURN_POINT};
use common::api::{IDEMPOTENCY_KEY, ProblemCode};
use common::digest::Digest;
use common::id::ApplicationId;
use common::protocol::Feature;
use common::time::Timestamp;
use http::header::{LOCATION, RETRY_AFTER};
use http::{HeaderName, HeaderValue};
use pacemaker_core::State;
use pacemaker_core::command::{AskApproval, Command, MarkPoint, UseApproval};
use pacemaker_core::protection::PointReadiness;
use pacemaker_core::records::protection::ApprovalRequest;
use pacemaker_core::records::users::Scope;
use tokio::time::{Instant, timeout_at};

use super::authored;
use super::policy::{Policy, Subject};
use super::request::GuardedRequest;
use crate::auth::random::random_key;
use crate::http::authentication::Caller;
use crate::http::endpoint::{BodyShape, EndpointDeclaration};
use crate::http::error::{ApiResult, Failure};
use crate::http::{Api, buckets, comparison};

/// How long a request that can be repeated waits for backups. After a few seconds, clients try another pacemaker.
const BACKUP_WAIT: Duration = Duration::from_secs(2);
/// The longest wait of a stream for backups, because a stream cannot be repeated.
const STREAM_BACKUP_WAIT: Duration = Duration::from_secs(6 * 3_600);
/// The most effects that are stored with a request. The warnings come first.
const EFFECTS_MAX: usize = 100;

/// Guards one endpoint.
#[derive(Clone, Debug)]
pub(crate) struct Guard {
    pub(crate) api: Arc<Api>,
    pub(crate) endpoint: Arc<EndpointDeclaration>,
    pub(crate) policy: Policy,
}

/// What a request needs before it is carried out.
#[derive(Debug, Default)]
struct Needs {
    /// The protected applications whose data it may write to.
    points: BTreeSet<ApplicationId>,
    /// Its scope, and the reason why it needs an approval.
    approval: Option<(Scope, String)>,
    comparison: Option<Vec<Difference>>,
}

/// The result of an attempt to make a point to return to.
#[derive(Debug)]
enum PointOutcome {
    /// The point exists. The text tells the user how to restore it.
    Made(String),
    /// No point can be made, for this reason.
    Impossible(String),
}

/// Passes a request on once it has what it needs.
pub(crate) async fn middleware(
    extract::State(guard): extract::State<Guard>,
    caller: Caller,
    request: Request,
    next: Next,
) -> ApiResult<Response> {
    if caller.user().is_none() {
        return Ok(next.run(request).await);
    }
    // A protection may have begun a moment ago, through another pacemaker.
    guard.api.catch_up().await;
    let is_root = |state: &State| {
        caller
            .token()
            .is_some_and(|token| state.is_restore_token(token))
    };
    if guard
        .api
        .read(|state| !state.has_protection() || is_root(state))
    {
        return Ok(next.run(request).await);
    }
    let has_json = matches!(guard.endpoint.body, BodyShape::Json(_));
    let (request, body) = GuardedRequest::read(request, guard.endpoint.path, has_json).await?;
    let needs = match guard.assess(&request, next.clone()).await {
        Ok(needs) => needs,
        Err(refusal) => return Ok(refusal),
    };
    let points = guard.admit(&request, &caller, needs).await?;
    let mut response = next.run(Request::from_parts(request.parts, body)).await;
    for point in points
        .iter()
        .filter_map(|text| HeaderValue::try_from(text).ok())
    {
        response.headers_mut().append(RETURN_POINT, point);
    }
    Ok(response)
}

impl Guard {
    /// Finds out what a request needs. The error is the response of a dry run that was refused.
    async fn assess(&self, request: &GuardedRequest, next: Next) -> Result<Needs, Response> {
        let (api, mut needs) = (&self.api, Needs::default());
        match self.policy {
            Policy::Free => {}
            Policy::Writes => {
                let reach = |id| api.read(|state| state.protected_within_reach(id));
                needs.points = request.application().map(reach).unwrap_or_default();
            }
            // `pm cluster bucket` repeats this request when its next one has been approved.
            Policy::Waits(Subject::Bucket)
                if request
                    .body()
                    .is_some_and(|body| buckets::is_current(api, body)) => {}
            Policy::Waits(subject) => {
                let now = api.replica.now();
                needs.approval = api.read(|state| request.concerns(subject, state, now));
            }
            Policy::Compared | Policy::Releases => {
                let (before, after, comparison) =
                    comparison::try_out(api, request.copy(), next).await?;
                if self.policy == Policy::Releases {
                    let changed = after
                        .applications()
                        .values()
                        .filter(|application| application.changed > before);
                    needs.points = changed
                        .flat_map(|application| after.protected_within_reach(application.id))
                        .collect();
                }
                let mut warnings = comparison.iter().filter(|effect| effect.needs_consent());
                needs.approval = warnings.find_map(|effect| {
                    let Scope::Application(id) =
                        after.deployment_scope(&effect.workspace, &effect.application)?
                    else {
                        return None;
                    };
                    let reason = format!(
                        "`{}` is protected, and the change has a warning",
                        effect.application
                    );
                    Some((Scope::Application(after.protected_owner(id)?), reason))
                });
                needs.comparison = Some(comparison);
            }
        }
        Ok(needs)
    }

    /// Makes the points and uses the approval that a request needs, or refuses it. Returns the points in words.
    async fn admit(
        &self,
        request: &GuardedRequest,
        caller: &Caller,
        mut needs: Needs,
    ) -> ApiResult<Vec<String>> {
        let key = self
            .endpoint
            .takes_key
            .then(|| request.parts.headers.get(IDEMPOTENCY_KEY));
        let key = key
            .flatten()
            .map(|key| Digest::of(key.as_bytes()).to_string())
            .or_else(random_key);
        let repetition = UseApproval {
            fingerprint: request.fingerprint(caller.token(), needs.comparison.as_deref()),
            key: key.ok_or_else(|| {
                Failure::unavailable("not_ready", "Could not generate random bytes.")
            })?,
        };
        let now = self.api.replica.now();
        let is_approved = self.api.read(|state| state.is_approved(&repetition, now));
        let mut points = Vec::new();
        for id in std::mem::take(&mut needs.points) {
            if needs.approval.is_some() && !is_approved {
                break;
            }
            match self.make_point(id, self.describe(request, caller)).await? {
                PointOutcome::Made(point) => points.push(point),
                PointOutcome::Impossible(reason) => {
                    let reason = format!(
                        "there is no point to return to ({})",
                        reason.trim_end_matches('.')
                    );
                    needs
                        .approval
                        .get_or_insert((Scope::Application(id), reason));
                }
            }
        }
        match needs.approval.take() {
            None => {}
            Some(_) if is_approved => {
                self.api.propose(Command::UseApproval(repetition)).await?;
            }
            Some((scope, reason)) => {
                request.check_presentable()?;
                let request = ApprovalRequest {
                    view: self.view(
                        request,
                        caller,
                        (reason, needs.comparison.unwrap_or_default()),
                    ),
                    fingerprint: repetition.fingerprint,
                    scope,
                    used_by: None,
                    proposed_approvers: self
                        .api
                        .read(|state| state.supports(Feature::TypedChanges))
                        .then(|| request.proposed_approvers()),
                };
                return Err(self.ask(request, caller).await?);
            }
        }
        Ok(points)
    }

    /// Records a point, after the backups that it lacks.
    async fn make_point(
        &self,
        application: ApplicationId,
        before: String,
    ) -> ApiResult<PointOutcome> {
        let (api, mut changes) = (&self.api, self.api.replica.changes());
        let is_stream = matches!(self.endpoint.body, BodyShape::Octets);
        let deadline = Instant::now()
            + if is_stream {
                STREAM_BACKUP_WAIT
            } else {
                BACKUP_WAIT
            };
        loop {
            changes.mark_unchanged();
            let now = api.replica.now();
            let (before, service) = match api.read(|state| state.point_readiness(application, now))
            {
                PointReadiness::Impossible(reason) => return Ok(PointOutcome::Impossible(reason)),
                PointReadiness::Ready(_) => (Some(before.clone()), None),
                PointReadiness::Lacks(_) => (None, None),
                PointReadiness::Busy(service) => (None, Some(service)),
            };
            if let Some(service) = service {
                if timeout_at(deadline, changes.changed()).await.is_err() {
                    return Err(pending(&format!(
                        "waiting for a backup of `{service}`, as a point to return to"
                    )));
                }
                continue;
            }
            let is_ready = before.is_some();
            match api
                .propose(Command::MarkPoint(MarkPoint {
                    application,
                    before,
                }))
                .await
            {
                Ok(_) if is_ready => {
                    let text = api.read(|state| describe_point(state, application));
                    return Ok(PointOutcome::Made(text));
                }
                Err(failure) if !failure.is_stale() || deadline < Instant::now() => {
                    return Err(failure);
                }
                Ok(_) | Err(_) => api.catch_up().await,
            }
        }
    }

    /// The action of a request, with the application that its path names.
    fn action(&self, request: &GuardedRequest) -> String {
        let names = |id| {
            self.api
                .read(|state| state.scope_names(Scope::Application(id)))
        };
        match request.application().map(names) {
            Some((Some(workspace), Some(name))) => {
                format!("{} ({workspace}/{name})", self.endpoint.action)
            }
            Some(_) | None => self.endpoint.action.to_owned(),
        }
    }

    fn describe(&self, request: &GuardedRequest, caller: &Caller) -> String {
        let author = caller
            .author()
            .map(|author| author.name)
            .unwrap_or_default();
        let details = request.details().into_iter().next();
        let details = details
            .map(|first| format!(" ({first})"))
            .unwrap_or_default();
        format!("{author}: {}{details}", self.endpoint.action)
    }

    fn view(
        &self,
        request: &GuardedRequest,
        caller: &Caller,
        (reason, mut comparison): (String, Vec<Difference>),
    ) -> ApprovalView {
        comparison.sort_by_key(|effect| !effect.needs_consent());
        comparison.truncate(EFFECTS_MAX);
        let console = self
            .api
            .read(|state| state.console_url(self.api.routers))
            .unwrap_or_default();
        ApprovalView {
            number: 0,
            url: format!("{}/approvals/", console.trim_end_matches('/')),
            by: caller
                .author()
                .map(|author| author.name)
                .unwrap_or_default(),
            action: self.action(request),
            reason,
            details: request.details(),
            comparison,
            created: Timestamp::default(),
            expires: Timestamp::default(),
            approved_by: None,
        }
    }

    /// Stores a request for the approvers, and returns the refusal with its link.
    async fn ask(&self, request: ApprovalRequest, caller: &Caller) -> ApiResult<Failure> {
        let (api, fingerprint) = (&self.api, request.fingerprint.clone());
        let stored = || {
            let now = api.replica.now();
            api.read(|state| Some(state.open_request(&fingerprint, now)?.view.clone()))
        };
        if stored().is_none() {
            let request = Box::new(request);
            api.propose(authored(
                Command::AskApproval(AskApproval { request }),
                caller,
            ))
            .await?;
        }
        let ApprovalView { reason, url, .. } = stored().ok_or_else(|| {
            Failure::unavailable("not_ready", "The request was rejected in the meantime.")
        })?;
        let detail = format!(
            "This waits for a person, because {reason}. When an approver has confirmed it at {url}, repeat it."
        );
        let code = ProblemCode::ApprovalRequired.as_str();
        Ok(Failure::conflict(code, "This needs an approval.", detail)
            .with_text_header(LOCATION, &url))
    }
}

fn pending(text: &str) -> Failure {
    let detail = format!("The cluster is {text}. Repeat the request in a moment.");
    Failure::conflict(
        ProblemCode::ReturnPointPending.as_str(),
        "The request was not carried out yet.",
        detail,
    )
    .with_header(RETRY_AFTER, 0)
    .with_text_header(HeaderName::from_static(RETURN_POINT), text)
}

fn describe_point(state: &State, id: ApplicationId) -> String {
    let protection = state
        .applications()
        .get(&id)
        .and_then(|application| application.protection.as_ref());
    let point = protection.and_then(|protection| protection.points.last());
    let text = point.map(|point| {
        format!(
            "to undo this: `pm protect {} --restore {}` ({point})",
            state.typed(id),
            point.number
        )
    });
    text.unwrap_or_default()
}
