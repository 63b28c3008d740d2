//! The events in which the services of an application have lost data.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::losses::{ACCEPT_LOSSES, LIST_LOSSES, LossAcceptance, LossView};
use common::id::ApplicationId;
use pacemaker_core::command::{AcceptLosses, Command};
use pacemaker_views::data::lost_writes::losses_of;

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::ApiResult;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&LIST_LOSSES, list), typed_route(&ACCEPT_LOSSES, accept)]
}

async fn list(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<Vec<LossView>> {
    let now = api.replica.now();
    api.read(|state| Ok(losses_of(state, state.find_application(call.path)?, now)))
}

async fn accept(api: Arc<Api>, call: Call<ApplicationId, NoQuery, LossAcceptance>) -> ApiResult<()> {
    let command = Command::AcceptLosses(AcceptLosses { application: call.path, until: call.body.until });
    api.submit(call.key.attach_to(command)).await
}
