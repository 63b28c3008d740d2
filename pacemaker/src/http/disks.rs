//! Disk usage, by node and application.

use std::sync::Arc;

use common::api::disks::{NodeDisk, USAGE};

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::ApiResult;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&USAGE, usage)]
}

async fn usage(api: Arc<Api>, _: Call) -> ApiResult<Vec<NodeDisk>> {
    Ok(api.meter().disks().await)
}
