//! Paths of an application that persist across versions.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, JobStarted, Json, NoQuery};
use crate::id::{ApplicationId, InstanceId};
use crate::rights::UserRole;

/// Change the paths that an application keeps in addition to those in its manifest.
pub const CHANGE: Endpoint<ApplicationId, NoQuery, Json<KeepRequest>, Json<KeepChanged>> = Endpoint::post(
    "/v1/applications/{application}/keep",
    "change the kept paths",
    "Change the paths that an application keeps in addition to those in its manifest",
)
.role(UserRole::Developer)
.with_dry_run();

/// A request to keep paths, or to stop keeping them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KeepRequest {
    /// Directories and files below the application's directory.
    pub paths: Vec<String>,
    /// If true, later deployments no longer keep them. Their data stays in the service `kept`.
    #[serde(default)]
    pub remove: bool,
    /// Kept paths that the application does not use. The release that keeps `paths` no longer has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub instead_of: Vec<String>,
    /// True if a node has found databases at the paths, so that files of an image need no usual extension.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub are_found: bool,
    /// The instance whose files are used if several have written a file. If omitted, the newest version is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<InstanceId>,
}

/// The result of changing the kept paths.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeepChanged {
    /// The job that replaces the running instances; omitted if none is needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<JobStarted>,
}
