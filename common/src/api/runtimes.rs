//! The runtimes that applications can use.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json, NoQuery};
use crate::id::NodeId;

/// List the runtimes that nodes offer.
pub const LIST: Endpoint<(), NoQuery, (), Json<Vec<RuntimeView>>> =
    Endpoint::get("/v1/runtimes", "list the runtimes", "List the runtimes that nodes offer")
        .linearizable()
        .in_any_scope();

/// A version of a runtime, as named in manifests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RuntimeView {
    /// The plugin, such as `paasmaker.runtime.python`.
    pub plugin: String,
    /// The version; `3.12` means the newest 3.12 on each node.
    pub version: String,
    /// How many nodes can run it.
    pub nodes: u64,
}

/// List the versions of a tool. The pacemaker asks a node that builds, at [`VERSIONS_HERE`].
pub const VERSIONS: Endpoint<String, NoQuery, (), Json<ToolVersions>> = Endpoint::get(
    "/v1/tools/{tool}/versions",
    "list the versions of the tool",
    "List the versions of a tool that a build can fetch; repeat the request until it has finished",
)
.in_any_scope()
.long_running();

/// The path at which a node lists the versions of a tool, whose name follows it.
pub const VERSIONS_HERE: &str = "/v1/node/tools";

/// The versions of a tool that its origin offers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ToolVersions {
    /// False while the node is waiting for the origin.
    pub is_finished: bool,
    /// Empty if the node could not list them.
    pub versions: Vec<String>,
}

/// Install software on a node. The pacemaker passes the request on to [`INSTALL_HERE`].
pub const INSTALL: Endpoint<NodeId, NoQuery, Json<InstallRequest>, Json<Installation>> = Endpoint::post(
    "/v1/nodes/{node}/runtimes",
    "install software on the node",
    "Install languages or database servers on a node; repeat the request until it has finished",
)
.long_running();

/// The path at which a node installs software for a pacemaker.
pub const INSTALL_HERE: &str = "/v1/node/runtimes";

/// A request to install software.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InstallRequest {
    /// The names, as for `pm runtime add`.
    pub names: Vec<String>,
}

/// The progress of an installation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Installation {
    /// False while the package manager is running.
    pub is_finished: bool,
    /// The packages that were installed; empty if the node had everything.
    pub packages: Vec<String>,
    /// The reason for a failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}
