//! Instances: their logs, and whether routers can reach them.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::logs::LOG_TIMES;
use super::{Endpoint, Json, LOG_END, LOG_OFFSET, NoQuery, RequestHeader, Text};
use crate::id::InstanceId;

/// Read an instance's log from its node.
pub const LOG: Endpoint<InstanceId, InstanceLogQuery, (), Text> =
    Endpoint::get("/v1/instances/{instance}/log", "read the instance's log", "Read the log of an instance")
        .long_running()
        .headers(&[RequestHeader { name: LOG_TIMES, is_required: false }])
        .response_headers(&[LOG_OFFSET, LOG_END, LOG_TIMES]);

/// Read an instance's log directly from the heart that stores the log.
pub const HEART_LOG: Endpoint<InstanceId, InstanceLogQuery, (), Text> =
    Endpoint::get("/v1/heart/instances/{instance}/log", "read the instance's log", "Read the log of an instance")
        .long_running()
        .headers(&[RequestHeader { name: LOG_TIMES, is_required: false }])
        .response_headers(&[LOG_OFFSET, LOG_END, LOG_TIMES]);

/// Check whether a router can connect to these instances. The router serves this, and includes the result in its
/// reports for a while.
pub const ROUTER_PROBES: Endpoint<(), NoQuery, Json<BTreeSet<InstanceId>>, ()> = Endpoint::post(
    "/v1/router/looks",
    "check connections to the instances",
    "Check whether a router can connect to instances",
);

/// The part of an instance's log to read.
#[serde_with::skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct InstanceLogQuery {
    /// The byte offset to start at.
    pub after: Option<u64>,
    /// Start this many lines before the end.
    pub tail: Option<u32>,
    /// `true`: wait if there is nothing new.
    #[serde(default)]
    pub follow: bool,
}
