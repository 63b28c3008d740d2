//! The isolation of applications from each other.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::isolation::{CHANGE, IsolationChange, IsolationView, VIEW};
use pacemaker_core::command::{ChangeIsolation, Command};
use pacemaker_views::isolation::view::isolation_view;

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::ApiResult;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&VIEW, view), typed_route(&CHANGE, change)]
}

async fn view(api: Arc<Api>, _: Call) -> ApiResult<IsolationView> {
    Ok(api.read(isolation_view))
}

async fn change(api: Arc<Api>, call: Call<(), NoQuery, IsolationChange>) -> ApiResult<()> {
    let command = Command::ChangeIsolation(ChangeIsolation { change: call.body });
    api.submit(call.key.attach_to(command)).await
}
