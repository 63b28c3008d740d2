//! Definitions as documents, for `pm export` and `pm apply`. They name secrets, but do not contain them.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::definitions::{Defined, Stopped};
use super::{ApplicationFilter, Endpoint, Json, NoQuery};
use crate::application::keep::KeptPath;
use crate::id::{ApplicationName, HostPattern, InstanceTypeName, PluginName, ServiceName, WorkspaceStub};
use crate::manifest::added_cron::NewCron;
use crate::manifest::overrides::Overrides;
use crate::network::Network;
use crate::previews::PreviewOptions;
use crate::rights::UserRole;
use crate::rules::is_default;
use crate::settings::VariableName;

/// Export the definitions of the applications of a workspace, or of one.
pub const EXPORT: Endpoint<(), ApplicationFilter, (), Json<Document>> = Endpoint::get(
    "/v1/definitions",
    "export the definitions",
    "Export the definitions of the applications of a workspace, or of one",
)
.role(UserRole::Developer)
.in_any_scope()
.linearizable();

/// Make applications match their definitions.
pub const APPLY: Endpoint<(), NoQuery, Json<ApplyRequest>, Json<Defined>> =
    Endpoint::post("/v1/definitions", "apply the definitions", "Make applications match their definitions")
        .role(UserRole::Developer)
        .with_dry_run()
        .in_any_scope();

/// A request to apply a document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApplyRequest {
    /// The workspace of the applications, which need not exist yet.
    pub workspace: WorkspaceStub,
    /// The definitions.
    pub document: Document,
    /// True to remove what the definitions do not mention. Applications and their data are never deleted.
    #[serde(default)]
    pub prune: bool,
}

/// The definitions of applications.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Document {
    /// The definitions by name.
    pub applications: BTreeMap<ApplicationName, ApplicationDocument>,
}

/// The definition of an application.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ApplicationDocument {
    /// The ID of the source and manifest for an application that has no code yet. It is never exported.
    #[serde(skip_serializing_if = "is_default")]
    pub code: Option<String>,
    /// The images that types should run. They are never exported, so that an old file cannot undo an update.
    #[serde(skip_serializing_if = "is_default")]
    pub images: BTreeMap<InstanceTypeName, String>,
    /// The values of `pm set` for each type.
    #[serde(skip_serializing_if = "is_default")]
    pub set: Overrides,
    /// The settings, by `NAME` or `TYPE/NAME`.
    #[serde(skip_serializing_if = "is_default")]
    pub variables: BTreeMap<String, String>,
    /// The names of the secret settings.
    #[serde(skip_serializing_if = "is_default")]
    pub secrets: BTreeSet<String>,
    /// The number of instances of each type.
    #[serde(skip_serializing_if = "is_default")]
    pub quantities: BTreeMap<InstanceTypeName, u32>,
    /// The services in addition to those of the manifest.
    #[serde(skip_serializing_if = "is_default")]
    pub services: BTreeMap<ServiceName, ServiceDocument>,
    /// The kept paths in addition to those of the manifest.
    #[serde(skip_serializing_if = "is_default")]
    pub keep: Vec<KeptPath>,
    /// The domains in addition to those of the manifest.
    #[serde(skip_serializing_if = "is_default")]
    pub domains: BTreeMap<HostPattern, DomainDocument>,
    /// The addresses that may connect.
    #[serde(skip_serializing_if = "is_default")]
    pub allow: Vec<Network>,
    /// True if the cluster's users can sign in.
    #[serde(skip_serializing_if = "is_default")]
    pub login: Option<bool>,
    /// The visitors who have a password.
    #[serde(skip_serializing_if = "is_default")]
    pub passwords: BTreeSet<String>,
    /// The addresses that are refused.
    #[serde(skip_serializing_if = "is_default")]
    pub blocked: Vec<Network>,
    /// The paths that need no password or login, with everything below them.
    #[serde(skip_serializing_if = "is_default")]
    pub open_paths: Vec<String>,
    /// True if CORS preflights need no password or login.
    #[serde(skip_serializing_if = "is_default")]
    pub preflights: Option<bool>,
    /// The HTML for each status of the router's errors.
    #[serde(skip_serializing_if = "is_default")]
    pub error_pages: BTreeMap<u16, String>,
    /// The crons in addition to those of the manifest.
    #[serde(skip_serializing_if = "is_default")]
    pub crons: Vec<NewCron>,
    /// The receivers of its output.
    #[serde(skip_serializing_if = "is_default")]
    pub log_drains: BTreeSet<String>,
    /// The receivers of its notifications.
    #[serde(skip_serializing_if = "is_default")]
    pub channels: BTreeSet<String>,
    /// The URL of its repository.
    #[serde(skip_serializing_if = "is_default")]
    pub repository: Option<String>,
    /// The variables that previews get instead.
    #[serde(skip_serializing_if = "is_default")]
    pub preview_variables: BTreeMap<String, String>,
    /// The names of the secrets that previews get instead.
    #[serde(skip_serializing_if = "is_default")]
    pub preview_secrets: BTreeSet<String>,
    /// The command that scrubs the data of previews.
    #[serde(skip_serializing_if = "is_default")]
    pub preview_scrub: Option<String>,
    /// The other choices for previews.
    #[serde(skip_serializing_if = "is_default")]
    pub preview_options: Option<PreviewOptions>,
    /// The processes that do not run: `all` or `background`.
    #[serde(skip_serializing_if = "is_default")]
    pub stopped: Option<Stopped>,
}

/// A service that was added by command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ServiceDocument {
    /// The plugin or offer.
    pub plugin: PluginName,
    /// Variables made from its credentials, as in a manifest.
    #[serde(default, skip_serializing_if = "is_default")]
    pub env: BTreeMap<VariableName, String>,
    /// Extensions of PostgreSQL.
    #[serde(default, skip_serializing_if = "is_default")]
    pub extensions: Vec<String>,
}

/// A domain that was added by command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DomainDocument {
    /// The instance type that answers.
    #[serde(rename = "type")]
    pub instance_type: InstanceTypeName,
    /// The hostname to which it redirects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect_to: Option<HostPattern>,
    /// True if it is the URL of its type. If omitted, the URL stays, and a type's first domain becomes its URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary: Option<bool>,
}
