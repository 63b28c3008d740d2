//! The guard between the gate and a handler: it makes points to return to, and holds requests back for an approver.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{self, Request};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use common::api::comparison::Difference;
use common::api::protection::{ApprovalView, RETURN_POINT};
use common::api::{IDEMPOTENCY_KEY, ProblemCode};
use common::digest::Digest;
use common::id::ApplicationId;
use http::HeaderValue;
use http::header::LOCATION;
use pacemaker_core::State;
use pacemaker_core::command::{AskApproval, Command, UseApproval};
use pacemaker_core::lookups::scopes::{deployment_scope, scope_names};
use pacemaker_core::protection::plan::{PointDepth, PointRequest};
use pacemaker_core::protection::{approvals, has_protection};
use pacemaker_core::records::protection::ApprovalRequest;
use pacemaker_core::records::users::Scope;
use pacemaker_views::protection;
use pacemaker_views::protection::changes::NeededPoint;
use pacemaker_views::protection::policy::{Policy, Subject};
use pacemaker_views::protection::unkept::keeping_job;
use pacemaker_views::routes::addresses;
use pacemaker_views::users::tokens::is_restore_token;

use super::authored;
use super::points::{PointMaker, prepare_together};
use super::request::{GuardedRequest, NeededApproval};
use super::unkept::{UnkeptFiles, await_keeping};
use crate::auth::random::random_key;
use crate::http::authentication::Caller;
use crate::http::comparison::TryOut;
use crate::http::comparison::consent::Approved;
use crate::http::endpoint::{BodyShape, EndpointDeclaration};
use crate::http::error::{ApiResult, Failure};
use crate::http::{Api, buckets, comparison};

/// The most effects that are stored with a request. The warnings come first.
const EFFECTS_MAX: usize = 100;

/// Guards one endpoint.
#[derive(Clone, Debug)]
pub(crate) struct Guard {
    pub(crate) api: Arc<Api>,
    pub(crate) endpoint: Arc<EndpointDeclaration>,
    pub(crate) policy: Policy,
}

/// The prerequisites of a request: points to return to, and an approval.
#[derive(Debug, Default)]
struct Needs {
    /// The protected applications whose definition or data it may change.
    points: BTreeMap<ApplicationId, NeededPoint>,
    /// The files that these points would lack.
    unkept: Vec<UnkeptFiles>,
    approval: Option<NeededApproval>,
    comparison: Option<Vec<Difference>>,
}

impl Needs {
    /// Adds a reason to wait for an approver, who must see all reasons.
    fn wait_because(&mut self, id: ApplicationId, reason: String) {
        self.approval = Some(match self.approval.take() {
            Some(earlier) => {
                NeededApproval { scope: earlier.scope, reason: format!("{}, and {reason}", earlier.reason) }
            }
            None => NeededApproval { scope: Scope::Application(id), reason },
        });
    }

    /// Makes the request wait if other programs would get files that its point lacks. Returns the warning for the time
    /// after the approval. A setting is undone without any data, so it continues.
    fn add_gap(&mut self, api: &Api, files: &UnkeptFiles) -> Option<String> {
        if self.points.get(&files.application)?.depth != PointDepth::Exact {
            return None;
        }

        let description = files.describe(api);
        self.wait_because(files.application, format!("its point would lack {description}"));
        Some(format!("warning: the point lacks {description}"))
    }
}

/// Passes a request on once its prerequisites are met.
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
    let has_restore_token = |state: &State| caller.token().is_some_and(|token| is_restore_token(state, token));
    if guard.api.read(|state| !has_protection(state) || has_restore_token(state)) {
        return Ok(next.run(request).await);
    }

    let has_json = matches!(guard.endpoint.body, BodyShape::Json(_));
    let (request, body) = GuardedRequest::read(request, guard.endpoint.path, has_json).await?;
    if matches!(guard.policy, Policy::Compared)
        && let Some(id) = request.application()
        && let Some(job) = guard.api.read(|state| keeping_job(state, id))
    {
        return Err(await_keeping(&guard.api, job).await);
    }

    let needs = match guard.assess_needs(&request, next.clone()).await {
        Ok(needs) => needs,
        Err(refusal) => return Ok(refusal),
    };
    let needs_approval = needs.approval.is_some();
    let points = guard.admit(&request, &caller, needs).await?;

    let mut admitted = Request::from_parts(request.parts, body);
    if needs_approval {
        admitted.extensions_mut().insert(Approved);
    }
    let mut response = next.run(admitted).await;
    for point in points.iter().filter_map(|text| HeaderValue::try_from(text).ok()) {
        response.headers_mut().append(RETURN_POINT, point);
    }
    Ok(response)
}

impl Guard {
    /// Finds out what a request needs. The error is the response that refuses it, usually that of its dry run.
    async fn assess_needs(&self, request: &GuardedRequest, next: Next) -> Result<Needs, Response> {
        let api = &self.api;
        let mut needs = Needs::default();

        match self.policy {
            Policy::Free => {}
            Policy::Writes if request.only_reads() => {}
            Policy::Writes => {
                let within_reach = |id| api.read(|state| protection::protected_within_reach(state, id));
                let ids = request.application().map(within_reach).unwrap_or_default();
                let point = NeededPoint { depth: PointDepth::Exact, summary: None };
                needs.points = ids.into_iter().map(|id| (id, point.clone())).collect();
                if request.enters_instance()
                    && let Some(id) = request.application().filter(|id| needs.points.contains_key(id))
                {
                    needs.unkept.extend(UnkeptFiles::of_instances(api, id).await);
                }
            }
            Policy::Defines => {
                let id = api.read(|state| protection::protected_owner(state, request.defined_application()?));
                let point = NeededPoint { depth: PointDepth::Definition, summary: None };
                needs.points.extend(id.map(|id| (id, point)));
            }
            // `pm cluster bucket` repeats this request once its following request has been approved.
            Policy::Waits(Subject::Bucket) if request.body().is_some_and(|body| buckets::is_current(api, body)) => {}
            Policy::Waits(subject) => {
                let now = api.replica.now();
                needs.approval = api.read(|state| request.concerns(subject, state, now));
            }
            Policy::Compared => {
                let TryOut { points, after, comparison } = comparison::try_out(api, request.copy(), next).await?;
                for id in points.keys() {
                    if let Some(job) = keeping_job(&after, *id) {
                        return Err(await_keeping(api, job).await.into_response());
                    }
                    needs.unkept.extend(UnkeptFiles::of_release(api, &after, *id).await);
                }
                needs.points = points;
                needs.approval = comparison.iter().filter(|effect| effect.needs_consent()).find_map(|effect| {
                    let Scope::Application(id) = deployment_scope(&after, &effect.workspace, &effect.application)?
                    else {
                        return None;
                    };
                    let reason = format!("`{}` is protected, and the change has a warning", effect.application);
                    Some(NeededApproval { scope: Scope::Application(protection::protected_owner(&after, id)?), reason })
                });
                needs.comparison = Some(comparison);
            }
        }

        Ok(needs)
    }

    /// Makes the points and uses the approval that a request needs, or refuses it. Returns the points' messages.
    async fn admit(&self, request: &GuardedRequest, caller: &Caller, mut needs: Needs) -> ApiResult<Vec<String>> {
        let key_header = if self.endpoint.takes_key { request.parts.headers.get(IDEMPOTENCY_KEY) } else { None };
        let client_key = key_header.map(|key| Digest::of(key.as_bytes()).to_string());
        let key = client_key.clone().or_else(random_key);
        let repetition = UseApproval {
            fingerprint: request.fingerprint(caller.token(), needs.comparison.as_deref()),
            key: key.ok_or_else(|| Failure::unavailable("not_ready", "Could not generate random bytes."))?,
        };
        let now = self.api.replica.now();
        let is_approved = self.api.read(|state| protection::is_approved(state, &repetition, now));

        let mut messages = Vec::new();
        for files in std::mem::take(&mut needs.unkept) {
            if !is_approved {
                files.keep_first(&self.api).await?;
            }
            messages.extend(needs.add_gap(&self.api, &files));
        }

        // With another key, the same request counts as new, and must not use the backups of the earlier request.
        // A stream is never repeated, so it always counts as new.
        let is_stream = matches!(self.endpoint.body, BodyShape::Octets);
        let point_key = client_key.or_else(|| is_stream.then(|| repetition.key.clone()));
        let id = Digest::of(format!("{} {point_key:?}", repetition.fingerprint).as_bytes());
        let makers = self.point_makers(request, caller, &mut needs, &id).await;
        for maker in &makers {
            if !is_approved && let Some(reason) = maker.reason_to_wait() {
                needs.wait_because(maker.request.application, reason);
            }
        }

        if needs.approval.is_none() || is_approved {
            prepare_together(&self.api, &makers).await?;
        }
        for maker in &makers {
            if needs.approval.is_some() && !is_approved {
                break;
            }
            let outcome = maker.make(is_approved).await?;
            messages.extend(outcome.messages);
            if let Some(reason) = outcome.gap {
                needs.wait_because(maker.request.application, reason);
            }
        }

        match needs.approval.take() {
            None => {}
            Some(_) if is_approved => {
                self.api.propose(Command::UseApproval(repetition)).await?;
            }
            Some(NeededApproval { scope, reason }) => {
                self.api.read(|state| request.check_presentable(state))?;
                let approval_request = ApprovalRequest {
                    view: self.view(request, caller, reason, needs.comparison.unwrap_or_default()),
                    fingerprint: repetition.fingerprint,
                    scope,
                    used_by: None,
                    proposed_approvers: Some(request.proposed_approvers()),
                };
                return Err(self.ask(approval_request, caller).await?);
            }
        }
        Ok(messages)
    }

    /// Prepares the points of a request, whose repetitions have the digest `id`.
    async fn point_makers(
        &self,
        request: &GuardedRequest,
        caller: &Caller,
        needs: &mut Needs,
        id: &Digest,
    ) -> Vec<PointMaker<'_>> {
        if needs.points.is_empty() {
            return Vec::new();
        }

        let disk = self.api.members.fullest_disk().await;
        let author = caller.author().map(|author| author.name).unwrap_or_default();
        std::mem::take(&mut needs.points)
            .into_iter()
            .map(|(application, NeededPoint { depth, summary })| PointMaker {
                api: &self.api,
                request: PointRequest { application, depth, id: id.clone(), disk },
                before: format!("{author}: {}", summary.unwrap_or_else(|| request.summary(self.endpoint.action))),
                is_stream: matches!(self.endpoint.body, BodyShape::Octets),
            })
            .collect()
    }

    /// The action of a request, with the application that its path names.
    fn action(&self, request: &GuardedRequest) -> String {
        let names = |id| self.api.read(|state| scope_names(state, Scope::Application(id)));
        match request.application().map(names) {
            Some((Some(workspace), Some(name))) => {
                format!("{} ({workspace}/{name})", self.endpoint.action)
            }
            Some(_) | None => self.endpoint.action.to_owned(),
        }
    }

    fn view(
        &self,
        request: &GuardedRequest,
        caller: &Caller,
        reason: String,
        mut comparison: Vec<Difference>,
    ) -> ApprovalView {
        comparison.sort_by_key(|effect| !effect.needs_consent());
        let mut details = self.api.read(|state| request.details(state));
        if comparison.len() > EFFECTS_MAX {
            details.push(format!("effects: only the first {EFFECTS_MAX} of {} are shown", comparison.len()));
        }
        comparison.truncate(EFFECTS_MAX);

        let console = self.api.read(|state| addresses::console_url(state, self.api.routers)).unwrap_or_default();
        ApprovalView {
            url: format!("{}/approvals/", console.trim_end_matches('/')),
            by: caller.author().map(|author| author.name).unwrap_or_default(),
            action: self.action(request),
            reason,
            details,
            comparison,
            ..ApprovalView::default()
        }
    }

    /// Stores a request for the approvers, and returns the refusal with its link.
    async fn ask(&self, request: ApprovalRequest, caller: &Caller) -> ApiResult<Failure> {
        let api = &self.api;
        let fingerprint = request.fingerprint.clone();
        let stored_view = || {
            let now = api.replica.now();
            api.read(|state| Some(approvals::open_request(state, &fingerprint, now)?.view.clone()))
        };

        if stored_view().is_none() {
            let request = Box::new(request);
            api.propose(authored(Command::AskApproval(AskApproval { request }), caller)).await?;
        }

        let ApprovalView { reason, url, .. } = stored_view()
            .ok_or_else(|| Failure::unavailable("not_ready", "The request was rejected in the meantime."))?;
        let detail = format!(
            "This waits for a person, because {reason}. When an approver has confirmed it at {url}, repeat it."
        );
        let code = ProblemCode::ApprovalRequired.as_str();
        Ok(Failure::conflict(code, "This needs an approval.", detail).with_text_header(LOCATION, &url))
    }
}
