//! Log drains: receivers outside the cluster that get an application's output.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json, NoQuery};
use crate::id::{ApplicationId, LogDrainId, NodeId};
use crate::log_drain::LogDrainStatus;
use crate::rights::UserRole;
use crate::secret::Secret;

/// List the log drains of an application.
pub const LIST: Endpoint<ApplicationId, NoQuery, (), Json<Vec<LogDrainView>>> = Endpoint::get(
    "/v1/applications/{application}/log-drains",
    "list the log drains",
    "List the log drains of an application, with what could not be sent",
)
.linearizable();

/// Add a log drain to an application. Adding the same URL again changes nothing.
pub const ADD: Endpoint<ApplicationId, NoQuery, Json<NewLogDrain>, Json<LogDrainId>> = Endpoint::post(
    "/v1/applications/{application}/log-drains",
    "add the log drain",
    "Add a log drain to an application",
)
.success_status(201)
.role(UserRole::Developer)
.with_dry_run();

/// Remove a log drain. Lines that wait for it are not sent.
pub const REMOVE: Endpoint<(ApplicationId, LogDrainId), NoQuery, (), ()> = Endpoint::delete(
    "/v1/applications/{application}/log-drains/{drain}",
    "remove the log drain",
    "Remove a log drain from an application",
)
.role(UserRole::Developer)
.with_dry_run();

/// The request to add a log drain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewLogDrain {
    /// The receiver's URL, which is never shown again: `syslog+tls://`, `https://`, `syslog://` or `http://`.
    pub url: Secret,
}

/// A log drain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogDrainView {
    /// The log drain's ID.
    pub id: LogDrainId,
    /// The scheme, host and port of its URL.
    pub receiver: String,
    /// The user who added it.
    pub by: Option<String>,
    /// The totals of all nodes. The failures and the error are those of the node with the most failures.
    pub status: LogDrainStatus,
    /// The node on which that error occurred.
    pub error_node: Option<NodeId>,
    /// The nodes whose figures are missing or out of date, because they are down.
    pub silent_nodes: Vec<NodeId>,
}
