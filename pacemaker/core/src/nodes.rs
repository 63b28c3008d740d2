//! Nodes: how they join, describe themselves, report, and are drained and removed.

pub mod addresses;
pub mod describe;
pub mod drain;
pub mod join;
pub mod membership;
pub mod readmit;
pub mod router_ports;
pub mod shutdown;
pub(crate) mod silence;
pub mod software;
