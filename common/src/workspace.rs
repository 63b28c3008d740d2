//! Workspaces: groups of applications, such as `test` or `production`.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::id::{WorkspaceId, WorkspaceStub};
use crate::settings::VariableName;
use crate::time::Span;

/// The workspace that `pm` uses by default.
pub const DEFAULT_WORKSPACE: &str = "default";

/// The tag of a pull request's workspace: the application that the pull request changes.
pub const PREVIEW_OF: &str = "pull_request_of";

/// The path of the notice about hostnames that a workspace does not allow.
pub const HOSTNAMES_KEY: &str = "hostnames";

/// A group of applications.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Workspace {
    /// The ID of the workspace.
    pub id: WorkspaceId,
    /// The display name.
    pub name: String,
    /// The name in hostnames and on the command line; unique.
    pub stub: WorkspaceStub,
    /// Free-form tags, which applications receive in `PM_METADATA`.
    #[serde(default)]
    pub tags: BTreeMap<String, Value>,
    /// The limits on what its applications use together.
    #[serde(default, skip_serializing_if = "WorkspaceLimits::is_empty")]
    pub limits: WorkspaceLimits,
    /// Variables for all applications in the workspace. They override manifests, and settings override them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub variables: BTreeMap<VariableName, String>,
    /// The rules for its applications.
    #[serde(default, skip_serializing_if = "WorkspacePolicy::is_default")]
    pub policy: WorkspacePolicy,
    /// The names of the secrets for all its applications.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub secrets: BTreeSet<VariableName>,
}

/// The shortest life of an application, so that `30m`, meant as months, deletes nothing.
pub const EXPIRY_MIN: Span = Span::seconds(24 * 3600);

/// The rules that an administrator sets for the applications of a workspace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct WorkspacePolicy {
    /// The tags that nodes must have to run their instances and managed servers.
    pub node_tags: BTreeMap<String, Value>,
    /// True if they have only the hostnames that the cluster generates.
    pub forbids_domains: bool,
    /// The longest time without requests until their instances sleep.
    pub sleep: Option<Span>,
    /// The time after its last release at which an application is deleted.
    pub expiry: Option<Span>,
}

impl WorkspacePolicy {
    /// True if there is no rule. The field is then omitted.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// What the applications of a workspace may use together, or what they are using.
#[serde_with::skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WorkspaceLimits {
    /// The number of instances.
    pub instances: Option<u64>,
    /// The sum of the instances' `limits.memory`, in bytes.
    pub memory: Option<u64>,
    /// The number of services.
    pub services: Option<u64>,
}

impl WorkspaceLimits {
    /// True if nothing is limited. The field is then omitted.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
