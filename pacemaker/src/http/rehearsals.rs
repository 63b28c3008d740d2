//! The endpoints that start rehearsals and list their results.

use std::sync::Arc;

use common::api::rehearsals::{LIST, Rehearsal, RehearsalRequest, START};
use common::api::{JobStarted, NoQuery};
use common::id::ApplicationId;
use common::protocol::Feature;
use pacemaker_core::command::{Command, Rehearse};
use pacemaker_views::rehearsals;

use crate::http::Api;
use crate::http::deployments::job_started;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::ApiResult;
use crate::http::protocol::is_from_older_pm;
use crate::http::values::rehearsal_order;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&START, start), typed_route(&LIST, list)]
}

async fn start(api: Arc<Api>, call: Call<ApplicationId, NoQuery, RehearsalRequest>) -> ApiResult<JobStarted> {
    let order = rehearsal_order(&api, call.body.options)?;
    let command = Command::Rehearse(Rehearse { application: call.path, release: call.body.release, order });
    job_started(&api.propose(call.key.attach_to(command)).await?, Vec::new())
}

async fn list(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<Vec<Rehearsal>> {
    let mut results = api.read(|state| rehearsals::list(state, call.path))?;
    if is_from_older_pm(&call.headers, Feature::RequiredPasses) {
        for result in &mut results {
            result.downgrade_problems();
        }
    }
    Ok(results)
}
