//! Nodes: how they join, describe themselves, report, and are drained and removed.

pub(crate) mod explain;
pub mod membership;
pub mod offers;
pub mod shutdown;
pub(crate) mod silence;
