//! The time that an instance gets to stop, and the reasons to shorten that time.
//!
//! A release stores its grace period as the manifest was read at the time. The leader adds the longer time of workers
//! to each assignment, so it applies to old releases too, and the log is not affected.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::time::Span;

/// The default grace period while someone waits for the instance. A shortened grace period also ends after this time.
pub const SHORT_GRACE: Span = Span::seconds(30);

/// The default grace period of a worker that handles the stop signal. Its successor is already running, so only its
/// memory is at stake.
pub const WORKER_GRACE: Span = Span::seconds(3_600);

/// The maximum number of an application's releases whose workers are still finishing their tasks. Three are enough
/// for a deployment, a fix and a rollback during one long task. The limit keeps old workers from filling the memory.
pub const FINISHING_RELEASES_MAX: usize = 3;

/// Why a worker gets only [`SHORT_GRACE`] more to finish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ShorteningReason {
    /// A user has run `pm node stop-workers`.
    Requested,
    /// Too many releases of its application are finishing.
    TooManyReleases,
    /// An operation on its application, such as a restore, waits until it has ended.
    OperationWaits,
    /// The same instance must start again.
    Restart,
    /// All processes of its node are being stopped.
    NodeStops,
}

impl fmt::Display for ShorteningReason {
    /// Completes "its grace period was shortened, because …".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Requested => f.write_str("a user stopped the finishing workers of its node"),
            Self::TooManyReleases => {
                write!(f, "only {FINISHING_RELEASES_MAX} releases of an application may be finishing at a time")
            }
            Self::OperationWaits => f.write_str("its release had to stop, as for a restore, a move or a deletion"),
            Self::Restart => f.write_str("the instance had to start again"),
            Self::NodeStops => f.write_str("its node was shutting down"),
        }
    }
}
