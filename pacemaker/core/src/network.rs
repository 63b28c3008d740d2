//! The cluster's network: who may reach its ports (`firewall`), encryption between nodes (`tunnels`), the names by
//! which instances reach each other (`peers`), and the DNS records of the routers (`address_records`).

pub mod address_records;
pub mod firewall;
pub(crate) mod peers;
pub mod tunnels;
