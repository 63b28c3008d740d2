//! Explanations.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json};
use crate::id::{ApplicationId, InstanceId, JobId};

/// Explain why an application, an instance or a job is in its present state.
pub const EXPLAIN: Endpoint<(), ReasonQuery, (), Json<Explanation>> = Endpoint::get(
    "/v1/why",
    "explain the state",
    "Explain why an application, an instance or a job is in its present state",
)
.linearizable()
.in_any_scope();

/// The subject to explain. Exactly one of the three fields must be set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "WhyQuery")]
pub struct ReasonQuery {
    /// The ID of an application.
    pub application: Option<ApplicationId>,
    /// The ID of an instance.
    pub instance: Option<InstanceId>,
    /// The ID of a job.
    pub job: Option<JobId>,
}

/// The answer to `pm why`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Explanation {
    /// What is explained.
    pub subject: String,
    /// The present state, in one sentence.
    pub summary: String,
    /// The facts that led to it, and what to do, in order.
    pub lines: Vec<String>,
}
