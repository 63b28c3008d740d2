//! Offers: servers on which an administrator lets applications have services.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json, NoQuery};
use crate::id::{PluginName, WorkspaceStub};
use crate::rights::UserRole;
use crate::secret::Secret;

/// List the offers.
pub const LIST: Endpoint<(), NoQuery, (), Json<Vec<OfferView>>> = Endpoint::get(
    "/v1/offers",
    "list the offers",
    "List the services that administrators offer; those that need no server are always available",
)
.linearizable()
.in_any_scope();

/// Create or change an offer.
pub const PUT: Endpoint<PluginName, NoQuery, Json<Offer>, ()> = Endpoint::put(
    "/v1/offers/{offer}",
    "offer the service",
    "Create or change an offer, from which applications get services",
);

/// Remove an offer.
pub const REMOVE: Endpoint<PluginName, NoQuery, (), ()> = Endpoint::delete(
    "/v1/offers/{offer}",
    "remove the offer",
    "Remove an offer; refused while applications have services of it",
);

/// Check that the server accepts the login and grants the necessary rights.
pub const CHECK: Endpoint<PluginName, NoQuery, (), Json<OfferChecked>> = Endpoint::post(
    "/v1/offers/{offer}/check",
    "check the offer",
    "Check that the server of an offer accepts the login and grants the necessary rights",
)
.without_idempotency_key()
.role(UserRole::Admin);

/// A server, and the account that creates the applications' accounts on it.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Offer {
    /// The plugin that provides the service, such as `paasmaker.service.postgres`.
    pub plugin: PluginName,
    /// The server's address, as seen by applications and pacemakers; empty for a hook.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub hostname: String,
    /// The server's port; the default port if omitted.
    pub port: Option<u16>,
    /// The account that creates other accounts.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub username: String,
    /// The password of the account.
    #[serde(default)]
    pub password: Secret,
    /// For `paasmaker.service.filesystem`: the absolute path at which all nodes mount the shared storage.
    pub path: Option<String>,
    /// How many connections each application may have at the same time; limited only by the server if omitted.
    pub connections: Option<u32>,
    /// The workspaces whose applications may use the offer; all if empty.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub workspaces: BTreeSet<WorkspaceStub>,
    /// True if the server that applications already use has moved to this address with all its data.
    #[serde(default)]
    pub is_moved: bool,
    /// True to allow connections without TLS, even if the server has or had it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_tls_optional: bool,
}

/// An offer, without its password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OfferView {
    /// The name that manifests give as `plugin`.
    pub name: PluginName,
    /// The plugin that provides the service.
    pub plugin: PluginName,
    /// The server's address.
    pub hostname: String,
    /// The server's port.
    pub port: u16,
    /// True if the cluster reaches the server only with TLS.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_tls: bool,
    /// The mount point, if the offer is shared storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// The workspaces whose applications may use the offer; all if empty.
    pub workspaces: BTreeSet<WorkspaceStub>,
    /// How many services use the offer.
    pub services: u64,
}

/// The result of checking an offer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OfferChecked {
    /// The version of the server.
    pub version: String,
}
