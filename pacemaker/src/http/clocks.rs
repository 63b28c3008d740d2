//! The current time, by the leader's clock.

use std::sync::Arc;

use common::api::nodes::CLOCK;
use common::api::{ClockAnswer, ClockRequest, NoQuery};

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&CLOCK, current_time)]
}

async fn current_time(api: Arc<Api>, call: Call<(), NoQuery, ClockRequest>) -> ApiResult<ClockAnswer> {
    if let Some(node) = call.caller.node()
        && let Some(ahead_ms) = call.body.ahead_ms
    {
        api.members.record_clock(node, ahead_ms);
    }

    let now = api.members.leaders_clock().await.ok_or_else(|| {
        Failure::unavailable("clock_unknown", "The leader did not answer in time when asked for the time.")
    })?;
    Ok(ClockAnswer { now })
}
