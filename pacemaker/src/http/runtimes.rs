//! Runtimes that nodes offer.

use std::sync::Arc;

use common::api::runtimes::{LIST, RuntimeView};
use pacemaker_core::State;

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed};
use crate::http::error::ApiResult;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed(&LIST, list)]
}

async fn list(api: Arc<Api>, _: Call) -> ApiResult<Vec<RuntimeView>> {
    Ok(api.read(State::runtimes))
}
