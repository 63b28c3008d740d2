//! The standby of a service, and the activity of a database.

use std::io;
use std::sync::Arc;

use common::api::NoQuery;
use common::api::services::OrderAccepted;
use common::api::standby::{
    ACTIVITY, CHOOSE_TAKEOVER, DatabaseActivity, END_SESSION, SET, StandbyRequest, TAKE_OVER, TakeoverChoice,
};
use common::id::{ApplicationId, ServiceName};
use pacemaker_core::command::{Command, SetStandby, TakeOver};

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::services;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&SET, set),
        typed_route(&CHOOSE_TAKEOVER, choose_takeover),
        typed_route(&TAKE_OVER, take_over),
        typed_route(&ACTIVITY, activity),
        typed_route(&END_SESSION, end_session),
    ]
}

async fn set(api: Arc<Api>, call: Call<(ApplicationId, ServiceName), NoQuery, StandbyRequest>) -> ApiResult<()> {
    let (application, service) = call.path;
    let is_wanted = call.body.wanted;
    let command = Command::SetStandby(SetStandby { application, service, is_wanted, is_automatic: None });
    api.submit(call.key.attach_to(command)).await
}

async fn choose_takeover(
    api: Arc<Api>,
    call: Call<(ApplicationId, ServiceName), NoQuery, TakeoverChoice>,
) -> ApiResult<()> {
    let (application, service) = call.path;
    let is_automatic = Some(call.body.automatic);
    let command = Command::SetStandby(SetStandby { application, service, is_wanted: true, is_automatic });
    api.submit(call.key.attach_to(command)).await
}

async fn take_over(api: Arc<Api>, call: Call<(ApplicationId, ServiceName)>) -> ApiResult<OrderAccepted> {
    let (application, service) = call.path;
    let command = Command::TakeOver(TakeOver { application, service: service.clone() });
    api.propose(call.key.attach_to(command)).await?;
    super::services::last_files_order(&api, application, &service)
}

async fn activity(api: Arc<Api>, call: Call<(ApplicationId, ServiceName)>) -> ApiResult<DatabaseActivity> {
    let (application, service) = call.path;
    if services::sleep::may_wake(&api.leader, &api.context.replica, application, &service).await {
        return Err(database_failure(
            &format!("inspect `{service}`"),
            &io::Error::other("its server is asleep, or its node does not report"),
        ));
    }

    let activity = services::activity(application, &service, &api.context).await;
    activity.map_err(|error| database_failure(&format!("inspect `{service}`"), &error))
}

async fn end_session(api: Arc<Api>, call: Call<(ApplicationId, ServiceName, i32)>) -> ApiResult<()> {
    let (application, service, process) = call.path;
    let has_ended = services::end_session(application, &service, process, &api.context)
        .await
        .map_err(|error| database_failure(&format!("end the session of process {process} in `{service}`"), &error))?;

    if !has_ended {
        let argument = api.read(|state| state.application_argument(application));
        return Err(Failure::not_found(
            "process_not_found",
            format!(
                "`{service}` has no session of process {process}; it may have ended already. \
                 `pm service show {argument} {service}` lists the slow sessions."
            ),
        ));
    }

    api.observer.forget_locks(application, service.clone());
    let by = call.caller.author().map(|author| author.name);
    tracing::info!(%application, %service, process, by, "ended a session of a database");
    Ok(())
}

fn database_failure(action: &str, error: &io::Error) -> Failure {
    let reason = format!("Could not {action}: {error}.");
    match error.kind() {
        io::ErrorKind::NotFound => Failure::not_found("service_not_found", reason),
        // Not 503: clients would ask every other pacemaker, with the same result.
        _ => Failure::bad_request("service_invalid", reason),
    }
}
