//! The plan that an application runs with, against which `pm` compares its next one.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json, NoQuery, Octets};
use crate::application::keep::KeptPath;
use crate::id::ApplicationId;
use crate::plan::PlanItem;
use crate::rights::UserRole;

/// Show the plan that an application runs with.
pub const RUNNING: Endpoint<ApplicationId, NoQuery, (), Json<RunningPlan>> = Endpoint::get(
    "/v1/applications/{application}/plan",
    "read the running plan",
    "Show the manifest and the plan of the release that the application runs, or ran last",
)
.role(UserRole::Developer)
.linearizable();

/// Download the source that the running plan was made for.
pub const SOURCE: Endpoint<ApplicationId, NoQuery, (), Octets> = Endpoint::get(
    "/v1/applications/{application}/plan/source",
    "download the running source",
    "Download the source of the release that the application runs, or ran last, as compressed tar archives in a row",
)
.role(UserRole::Developer)
.long_running();

/// The plan of the release that an application runs, or ran last. It is blank if the application has never run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RunningPlan {
    /// The text of the release's manifest.
    pub manifest: Option<String>,
    /// True for a preview. Until it has run, the release is that of its original, whose source it cannot download.
    pub is_preview: bool,
    /// The paths that the release keeps because its plan or its manifest named them.
    pub planned_paths: Vec<KeptPath>,
    /// The paths that stay kept with any plan, because a user or the cluster has added them.
    pub added_paths: Vec<KeptPath>,
    /// The plan of the last successful deployment. It is empty once the cluster has forgotten that job.
    pub items: Vec<PlanItem>,
}
