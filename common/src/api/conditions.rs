//! The state of an application as its visitors experience it, and the evidence that nodes give for it.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::time::Span;

/// The route of a heart that requests a page from an instance: [`PageRequest`], [`PageResponse`].
pub const REQUEST_PAGE: &str = "/v1/node/instances/{instance}/page";

/// The route of a heart that kills a hung instance, which then restarts if it should run. The body is the reason.
pub const KILL_HUNG: &str = "/v1/node/instances/{instance}/hung";

/// The state of an application.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the names say it")]
pub enum Condition {
    Running,
    Deploying,
    FailingRequests,
    Slow,
    Down,
    InMaintenance,
    Asleep,
    Stopped,
}

impl Condition {
    /// Every state.
    pub const ALL: [Self; 8] = [
        Self::Running,
        Self::Deploying,
        Self::FailingRequests,
        Self::Slow,
        Self::Down,
        Self::InMaintenance,
        Self::Asleep,
        Self::Stopped,
    ];

    /// True for a state that no user has asked for.
    pub const fn is_problem(self) -> bool {
        matches!(self, Self::FailingRequests | Self::Slow | Self::Down)
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Running => "running",
            Self::Deploying => "deploying",
            Self::FailingRequests => "failing requests",
            Self::Slow => "slow",
            Self::Down => "down",
            Self::InMaintenance => "in maintenance",
            Self::Asleep => "asleep",
            Self::Stopped => "stopped",
        })
    }
}

/// A state with its reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConditionView {
    /// The state.
    pub state: Condition,
    /// The reason in words. It may be empty.
    pub reason: String,
}

impl fmt::Display for ConditionView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let colon = if self.reason.is_empty() { "" } else { ": " };
        write!(f, "{}{colon}{}", self.state, self.reason)
    }
}

/// A request for a page of an instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageRequest {
    /// The `Host` header.
    pub host: String,
    /// The path.
    pub path: String,
    /// The time limit.
    pub timeout: Span,
}

/// The result of a [`PageRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageResponse {
    /// The status; none without a response.
    pub status: Option<u16>,
    /// The target of a redirect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
    /// True if the time limit has passed.
    pub has_timed_out: bool,
    /// The result in words, with the beginning of an error page, but without secrets.
    pub description: String,
    /// The last output of the instance, if the page does not work.
    pub output_tail: String,
}

impl PageResponse {
    /// True for a page or a redirect.
    pub fn works(&self) -> bool {
        self.status.is_some_and(|status| status < 400)
    }

    /// True for what routers count as an error.
    pub fn is_error(&self) -> bool {
        self.status.is_none_or(|status| status >= 500)
    }
}
