//! UNDOCUMENTED

pub mod address_records;
pub mod firewall;
pub(crate) mod peers;
pub mod tunnels;
