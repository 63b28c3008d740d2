//! The list of what is out of date, which is part of the cluster's status.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::NodeId;

/// Something that needs an update.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Outdated {
    /// The kind of update.
    pub kind: OutdatedKind,
    /// The node, for the kinds `system` and `reboot`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// The application, service or node, in words.
    pub subject: String,
    /// The reason to update it.
    pub reason: String,
    /// The command that updates it, from any folder.
    pub command: String,
    /// For the kind `system`, the shell script that `command` runs as root on the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub script: Option<String>,
}

/// The kinds of updates, in the order of the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OutdatedKind {
    /// Security updates of a node's system.
    System,
    /// A node runs a kernel or libraries that were replaced.
    Reboot,
    /// A managed server.
    Database,
    /// An application from a recipe.
    Recipe,
    /// A language or package manager of an application.
    Toolchain,
    /// An application or a managed server that still runs under the supervisor of an older `pm`.
    Supervisor,
    /// An application that has a domain, but whose variables still get its generated URL.
    Url,
}
