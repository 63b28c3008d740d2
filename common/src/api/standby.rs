//! The standby of a managed server or a directory, and the activity of a database.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::services::OrderAccepted;
use super::{Endpoint, Json, NoQuery};
use crate::id::{ApplicationId, NodeId, ServiceName};
use crate::rights::UserRole;
use crate::time::{Span, Timestamp};

/// Add or remove the standby of a service. `services` of the application shows its progress.
pub const SET: Endpoint<(ApplicationId, ServiceName), NoQuery, Json<StandbyRequest>, ()> = Endpoint::put(
    "/v1/applications/{application}/services/{service}/standby",
    "change the standby of the service",
    "Add or remove the standby of a managed server or a directory; `services` of the application shows its progress",
)
.role(UserRole::Developer);

/// Continue with the asynchronous standby of a service whose machine is down.
pub const TAKE_OVER: Endpoint<(ApplicationId, ServiceName), NoQuery, (), Json<OrderAccepted>> =
    Endpoint::post(
        "/v1/applications/{application}/services/{service}/takeover",
        "let the standby of the service take over",
        "Continue with the standby's copy of a service whose machine is down; later writes are missing",
    )
    .answers(202)
    .role(UserRole::Operator);

/// Show the sessions of a database. The text of queries may contain data, so viewers cannot read it.
pub const ACTIVITY: Endpoint<(ApplicationId, ServiceName), NoQuery, (), Json<DatabaseActivity>> =
    Endpoint::get(
        "/v1/applications/{application}/services/{service}/activity",
        "inspect the service",
        "Show the connections, slow queries, locks and replication lag of a PostgreSQL database",
    )
    .role(UserRole::Developer);

/// A request to add or remove a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StandbyRequest {
    /// `true` to have a standby.
    pub wanted: bool,
}

/// The standby of a service.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StandbyView {
    /// The node of the primary.
    pub primary: NodeId,
    /// The node of the standby; omitted until one is chosen.
    pub node: Option<NodeId>,
    /// True if it has every acknowledged write, and can take over.
    pub is_in_sync: bool,
    /// The time of an asynchronous standby's copy, which has all earlier writes; omitted until the first is complete.
    pub at: Option<Timestamp>,
    /// True if the machine with the live data is down, and a user can let the copy take over.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_takeover: bool,
    /// Its state in words.
    pub summary: String,
    /// Why the primary or the standby does not work as it should.
    pub trouble: Option<String>,
}

impl StandbyView {
    /// True if it has a complete copy.
    #[must_use]
    pub const fn has_copy(&self) -> bool {
        self.is_in_sync || self.at.is_some()
    }
}

/// The sessions of a database at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DatabaseActivity {
    /// The version that the server reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The number of open connections.
    pub connections: u64,
    /// The most connections that the server accepts.
    pub connections_max: u64,
    /// The oldest sessions that have been in a query or a transaction for more than a second, or hold a lock that
    /// another one waits for.
    pub slow: Vec<SlowSession>,
    /// The bytes of the log that the standby has not applied yet; omitted if none is connected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_bytes: Option<u64>,
}

/// A session that is slow, or makes others wait.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SlowSession {
    /// The number of its process on the server.
    pub process: i32,
    /// The time since its query began, or since it became idle.
    pub duration: Span,
    /// True if it is in a transaction, but runs no query.
    pub is_idle: bool,
    /// The processes whose locks it waits for.
    pub blocked_by: Vec<i32>,
    /// The beginning of its current or last query.
    pub query: String,
}

impl SlowSession {
    /// Describes the session, for example `process 12 has waited for a lock of process 9 for 3 s`.
    #[must_use]
    pub fn describe(&self) -> String {
        let blockers: Vec<String> = self.blocked_by.iter().map(ToString::to_string).collect();
        let action = if !blockers.is_empty() {
            format!("waited for a lock of process {}", blockers.join(", "))
        } else if self.is_idle {
            "been idle in a transaction".to_owned()
        } else {
            "been running a query".to_owned()
        };
        format!(
            "process {} has {action} for {}",
            self.process,
            self.duration.rounded()
        )
    }
}
