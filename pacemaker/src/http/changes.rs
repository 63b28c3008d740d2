//! The audit log.

use std::sync::Arc;

use common::api::changes::{ChangeFilter, ChangeView, LIST};
use pacemaker_views::users::changes;

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::ApiResult;
use crate::http::extract::list_length;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&LIST, list)]
}

async fn list(api: Arc<Api>, call: Call<(), ChangeFilter>) -> ApiResult<Vec<ChangeView>> {
    let limit = list_length(call.query.limit);
    Ok(api.read(|state| {
        changes::changes(state, &call.query, limit, |state, role, scope| call.caller.has_role(state, role, scope))
    }))
}
