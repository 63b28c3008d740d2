//! Protected applications: their endpoints, and the guard in front of all other endpoints.
//!
//! [`Policy`](pacemaker_views::protection::policy::Policy) says how protection applies to each endpoint, and `guard`
//! enforces that.

mod details;
pub(super) mod guard;
mod points;
mod request;
mod unkept;

use std::sync::Arc;

use common::api::protection::{
    APPROVE, APPROVERS, ApprovalView, Approvers, BEGIN, END, ProtectionView, REJECT, REQUESTS, RETURN, ReturnRequest,
    SET_APPROVERS, VIEW,
};
use common::api::sessions::LogInRequest;
use common::api::{JobStarted, NoQuery};
use common::id::ApplicationId;
use common::rights::UserRole;
use pacemaker_core::command::{Command, DecideApproval, Protect, ReturnToPoint, SetApprovers};
use pacemaker_core::protection::{self, approvals, has_protection};
use pacemaker_core::records::users::Scope;
use pacemaker_views::protection::protection_view;
use pacemaker_views::protection::unkept::reported_data;

use crate::auth::random::random_key;
use crate::http::authentication::Caller;
use crate::http::deployments::job_started;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::{Api, sessions};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&VIEW, view),
        typed_route(&BEGIN, begin),
        typed_route(&END, end),
        typed_route(&RETURN, return_to_point),
        typed_route(&APPROVERS, list_approvers),
        typed_route(&SET_APPROVERS, set_approvers),
        typed_route(&REQUESTS, async |api, call: Call| Ok(visible_requests(&api, &call.caller))),
        typed_route(&APPROVE, approve),
        typed_route(&REJECT, reject),
    ]
}

/// Only a caller who can see a request learns who may approve it.
async fn list_approvers(api: Arc<Api>, call: Call) -> ApiResult<Approvers> {
    if visible_requests(&api, &call.caller).is_empty() {
        return Ok(Approvers::default());
    }
    Ok(Approvers { approvers: api.read(|state| state.approvals().approvers.clone()) })
}

async fn view(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<ProtectionView> {
    let now = api.replica.now();
    let mut view = api.read(|state| protection_view(state, call.path, now))?;

    if view.since.is_some() {
        // Without a leader, only the written files are unknown.
        let reports = api.leader.node_reports().await.unwrap_or_default();
        view.unkept = api.read(|state| reported_data(state, call.path, &reports));
    }
    Ok(view)
}

async fn begin(api: Arc<Api>, call: Call<ApplicationId, NoQuery, Approvers>) -> ApiResult<()> {
    // The first protection gives its approvers a say in the whole cluster.
    api.read(|state| match call.caller.user() {
        Some(user) if !has_protection(state) && !call.caller.has_role(state, UserRole::Admin, Scope::Cluster) => {
            Err(user.missing_role(state, UserRole::Admin, Some(Scope::Cluster)))
        }
        Some(_) | None => Ok(()),
    })?;

    let command = Command::Protect(Protect { application: call.path, approvers: Some(call.body.approvers) });
    api.submit(call.key.attach_to(command)).await
}

async fn end(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<()> {
    let command = Command::Protect(Protect { application: call.path, approvers: None });
    api.submit(call.key.attach_to(command)).await
}

async fn return_to_point(api: Arc<Api>, call: Call<ApplicationId, NoQuery, ReturnRequest>) -> ApiResult<JobStarted> {
    let services = api.read(|state| {
        let points = &state.applications().get(&call.path)?.protection.as_ref()?.points;
        let point = points.iter().find(|point| point.number == call.body.point)?;
        (!call.body.no_data).then(|| point.services.clone())
    });
    for (service, _) in services.iter().flatten().filter(|(_, backup)| backup.is_none()) {
        super::recovery::complete_archive(&api, call.path, service).await?;
    }

    let command = Command::ReturnToPoint(ReturnToPoint {
        application: call.path,
        point: call.body.point,
        keeps_data: call.body.no_data,
    });
    job_started(&api.propose(call.key.attach_to(command)).await?, Vec::new())
}

async fn set_approvers(api: Arc<Api>, call: Call<(), NoQuery, Approvers>) -> ApiResult<()> {
    let Approvers { approvers } = call.body;
    let command = Command::SetApprovers(SetApprovers { approvers });
    api.submit(authored(command, &call.caller)).await
}

/// Approvers see all requests. Other users see the requests in whose scope they are developers. Nodes see none.
fn visible_requests(api: &Api, caller: &Caller) -> Vec<ApprovalView> {
    let Some(user) = caller.user() else {
        return Vec::new();
    };
    let now = api.replica.now();
    let holder = &user.holder;

    api.read(|state| {
        let is_approver =
            holder.is_login && holder.user.as_ref().is_some_and(|name| protection::is_approver(state, name));
        approvals::open_requests(state, now)
            .filter(|request| is_approver || caller.has_role(state, UserRole::Developer, request.scope))
            .map(|request| request.view.clone())
            .collect()
    })
}

async fn approve(api: Arc<Api>, call: Call<u64, NoQuery, LogInRequest>) -> ApiResult<()> {
    let Some(login) = sessions::verify(&api, call.body, call.sender.0).await? else {
        return Err(Failure::bad_request("body_invalid", "`hash` must be that of a new secret."));
    };
    let command = sessions::authored_by_user(login, |login| {
        Command::DecideApproval(DecideApproval { number: call.path, login: Some(Box::new(login)) })
    });
    api.submit(command).await
}

async fn reject(api: Arc<Api>, call: Call<u64>) -> ApiResult<()> {
    let number = call.path;
    if visible_requests(&api, &call.caller).iter().all(|request| request.number != number) {
        return Err(Failure::not_found("approval_not_found", "No such request is waiting."));
    }
    let command = Command::DecideApproval(DecideApproval { number, login: None });
    api.submit(authored(command, &call.caller)).await
}

/// The command with its author for the audit log.
fn authored(command: Command, caller: &Caller) -> Command {
    match random_key() {
        Some(key) => command.with_key(key).with_author(caller.author()),
        None => command,
    }
}
