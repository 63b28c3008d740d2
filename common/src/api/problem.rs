//! Error responses (RFC 9457).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The media type of error responses.
pub const PROBLEM_CONTENT_TYPE: &str = "application/problem+json";

/// An error response (RFC 9457).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// The HTTP status.
    pub status: u16,
    /// A stable code for programs, such as `version_not_found`.
    pub code: String,
    /// A short sentence, the same for every occurrence.
    pub title: String,
    /// What was tried, why it failed, and what to do next.
    #[serde(default)]
    pub detail: String,
    /// The errors in a manifest, each with its position.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<crate::manifest::Fault>,
}

impl Problem {
    /// The text to show to a user: the detail, or the title if there is none.
    #[must_use]
    pub fn message(&self) -> &str {
        if self.detail.is_empty() {
            &self.title
        } else {
            &self.detail
        }
    }
}
