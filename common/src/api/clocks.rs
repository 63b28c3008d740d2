//! Comparing the clocks of machines.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::time::{Span, Timestamp};

/// Larger differences between clocks are reported. NTP keeps machines within a few milliseconds, and the measurement
/// includes the network round trip. From one second on, crons run visibly late, and the times in the logs of two
/// machines contradict each other.
pub const CLOCK_DIFFERENCE_MAX: Span = Span::seconds(1);

/// Time between two comparisons of a machine's clock with the leader's.
pub const CLOCK_INTERVAL: Span = Span::seconds(10);

/// A node's request for the current time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ClockQuestion")]
pub struct ClockRequest {
    /// How far the node's clock was ahead at the last comparison, in milliseconds, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ahead_ms: Option<i64>,
}

/// The current time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClockAnswer {
    /// The time on the leader's clock.
    pub now: Timestamp,
}
