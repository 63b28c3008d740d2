//! Metrics of applications and machines over time. Nodes record them every second, and all programs use the same
//! format.
//!
//! ```text
//! heart, router ─► Moment (a second) ─► Moment (a minute) ─► file
//!                        └──────┬─────────────┘
//!                  cut into the steps of a Window ─► Record ─► pacemaker: the sum over all nodes
//! ```
//! A [`Moment`] contains the metrics of everything that was active. Two amounts can be combined in two ways: they
//! belong to the same time ([`PeriodMetrics::add_part`]), or one is later ([`PeriodMetrics::add_period`]).

mod amount;
mod codec;
mod latency;
mod moment;
mod window;

pub use amount::{Machine, PeriodMetrics};
pub use codec::{DecodeError, FORMAT};
pub use latency::{BUCKETS, Latency, bucket};
pub use moment::{Moment, Record, Subject};
pub use window::Window;

use crate::time::Span;

/// Adds what a role has counted since the previous call to the moment. The span is the time since that call.
pub type Counters = Box<dyn FnMut(Span, &mut Moment) + Send>;
