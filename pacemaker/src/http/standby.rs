//! The standby of a database, and its activity.

use std::io;
use std::sync::Arc;

use common::api::NoQuery;
use common::api::standby::{ACTIVITY, DatabaseActivity, SET, StandbyRequest};
use common::id::{ApplicationId, ServiceName};
use pacemaker_core::command::{Command, SetStandby};

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed};
use crate::http::error::{ApiResult, Failure};
use crate::services;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed(&SET, set), typed(&ACTIVITY, activity)]
}

async fn set(
    api: Arc<Api>,
    call: Call<(ApplicationId, ServiceName), NoQuery, StandbyRequest>,
) -> ApiResult<()> {
    let (application, service) = call.path;
    let command = Command::SetStandby(SetStandby {
        application,
        service,
        is_wanted: call.body.wanted,
    });
    api.propose(call.key.once(command)).await.map(drop)
}

async fn activity(
    api: Arc<Api>,
    call: Call<(ApplicationId, ServiceName)>,
) -> ApiResult<DatabaseActivity> {
    let (application, service) = call.path;
    let activity = services::activity(application, &service, &api.context).await;
    activity.map_err(|error| {
        let reason = format!("Could not inspect `{service}`: {error}.");
        match error.kind() {
            io::ErrorKind::NotFound => Failure::not_found("service_not_found", reason),
            // Not 503: clients would ask every other pacemaker, with the same result.
            _ => Failure::bad_request("service_invalid", reason),
        }
    })
}
