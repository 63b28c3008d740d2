//! Upgrading a managed PostgreSQL to another version, and restarting a managed server.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::services::OrderAccepted;
use super::{Endpoint, Json, NoQuery};
use crate::id::{ApplicationId, ServiceName};
use crate::rights::UserRole;
use crate::time::Timestamp;

/// Upgrade the managed server of a service.
pub const UPGRADE: Endpoint<(ApplicationId, ServiceName), NoQuery, Json<UpgradeRequest>, Json<OrderAccepted>> =
    Endpoint::post(
        "/v1/applications/{application}/services/{service}/upgrade",
        "upgrade the service",
        "Upgrade a managed PostgreSQL to another version, or go back; without a standby, it is unavailable meanwhile",
    )
    .success_status(202)
    .role(UserRole::Operator);

/// Delete the data that upgrades have replaced, before its week is over.
pub const DELETE_OLD_DATA: Endpoint<(ApplicationId, ServiceName), NoQuery, (), ()> = Endpoint::delete(
    "/v1/applications/{application}/services/{service}/upgrade",
    "delete the old data of the service",
    "Delete the data that upgrades of a managed PostgreSQL have replaced",
)
.role(UserRole::Operator);

/// Restart the managed server of a service.
pub const RESTART_SERVER: Endpoint<(ApplicationId, ServiceName), NoQuery, (), Json<OrderAccepted>> = Endpoint::post(
    "/v1/applications/{application}/services/{service}/restart",
    "restart the service",
    "Restart a managed server on its node; a PostgreSQL with a standby switches over instead of being unavailable",
)
.success_status(202)
.role(UserRole::Operator);

/// A request to upgrade a managed server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UpgradeRequest {
    /// `true`: go back to the data that the last upgrade replaced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub undo: bool,
    /// The major version to fetch. The server's current version updates it to its newest minor release. By default, it is
    /// the present version with a standby, else the current version with a toolchain, else the newest on the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<u32>,
}

/// A change of the major version, whose old data is still kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpgradeView {
    /// The major version of the old data.
    pub from: u32,
    /// The major version that replaced it.
    pub to: u32,
    /// When the old data will be deleted.
    pub expires: Timestamp,
}
