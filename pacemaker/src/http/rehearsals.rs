//! The endpoints that start rehearsals, list their results, and store their login.

use std::sync::Arc;

use common::api::rehearsals::{LIST, REMOVE_LOGIN, Rehearsal, RehearsalLogin, RehearsalRequest, SET_LOGIN, START};
use common::api::{JobStarted, NoQuery};
use common::id::ApplicationId;
use common::protocol::Feature;
use pacemaker_core::command::{Command, Rehearse, SetRehearsalLogin};
use pacemaker_core::records::rehearsals::SealedLogin;
use pacemaker_views::rehearsals;

use crate::auth::sealing::LOGIN_SEAL_NAME;
use crate::http::Api;
use crate::http::deployments::job_started;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::protocol::is_from_older_pm;
use crate::http::values::rehearsal_order;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&START, start),
        typed_route(&LIST, list),
        typed_route(&SET_LOGIN, set_login),
        typed_route(&REMOVE_LOGIN, remove_login),
    ]
}

async fn start(api: Arc<Api>, call: Call<ApplicationId, NoQuery, RehearsalRequest>) -> ApiResult<JobStarted> {
    let order = rehearsal_order(&api, call.body.options)?;
    let command = Command::Rehearse(Rehearse { application: call.path, release: call.body.release, order });
    job_started(&api.propose(call.key.attach_to(command)).await?, Vec::new())
}

async fn list(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<Vec<Rehearsal>> {
    let mut results = api.read(|state| rehearsals::list(state, call.path))?;
    if is_from_older_pm(&call.headers, Feature::RehearsalEvidence) {
        for result in &mut results {
            result.downgrade();
        }
    }
    Ok(results)
}

async fn set_login(api: Arc<Api>, call: Call<ApplicationId, NoQuery, RehearsalLogin>) -> ApiResult<()> {
    let login = call.body;
    login.check().map_err(|error| {
        Failure::unprocessable("invalid", "The login is not valid.", format!("The login was not stored: {error}."))
    })?;

    let value = api.context.sealer.seal(LOGIN_SEAL_NAME, login.value.reveal());
    let login = Some(SealedLogin { header: login.header, value });
    api.submit(call.key.attach_to(Command::SetRehearsalLogin(SetRehearsalLogin { application: call.path, login })))
        .await
}

async fn remove_login(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<()> {
    let command = SetRehearsalLogin { application: call.path, login: None };
    api.submit(call.key.attach_to(Command::SetRehearsalLogin(command))).await
}
