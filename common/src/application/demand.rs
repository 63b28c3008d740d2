//! Instance types that scale with their load, or sleep while idle.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::time::Span;

/// The shortest time until an instance sleeps: several of its [renewals](renewal).
pub const SLEEP_MIN: Span = Span::seconds(5);

/// The time for which a router relies on a heart's promise that an instance is awake. Hearts add it to `sleep`.
pub fn renewal(sleep: Span) -> Span {
    Span(sleep.0 / 10).clamp(Span::seconds(1), Span::seconds(10))
}

/// The limits on the number of a type's instances, and the load targets for each instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScaleSpec {
    /// The fewest instances.
    pub min: u32,
    /// The most instances.
    pub max: u32,
    /// Requests per second.
    pub requests: Option<u32>,
    /// The 95th percentile of the latency.
    pub latency: Option<Span>,
    /// Processor use, in percent of `limits.cpu` or else of one core.
    pub cpu: Option<u32>,
    /// The path at which the application returns the number of waiting and running tasks.
    pub url: Option<String>,
    /// Waiting tasks.
    pub backlog: u32,
    /// How long the demand must stay lower before each step down.
    pub cooldown: Span,
}

impl ScaleSpec {
    /// The nearest quantity in the range.
    pub fn clamp_quantity(&self, quantity: u32) -> u32 {
        quantity.max(self.min).min(self.max)
    }
}
