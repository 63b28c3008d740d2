//! The network configuration that follows from the state, and its problems.
//!
//! `firewall` and `tunnels` protect the traffic between nodes, `peers` lets instances reach each other by name, and
//! `address_records` leads visitors to live routers.

pub mod address_records;
pub mod firewall;
pub(crate) mod peers;
pub mod tunnels;
