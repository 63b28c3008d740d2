//! A complete cluster in one process for development, on the loopback interface and without certificates.
//!
//! ```text
//! lock the data directory ─► bind the ports ─► node known? ─ yes ─► heart, router ─► pacemaker ─┐
//!                                                  └── no ─► pacemaker ─► register ─► heart, router ─┤
//!                                                                                             it runs
//! ```
//! After the first start, heart and router serve from disk before the pacemaker has replayed its log.

mod data_directory;
mod node;
mod ports;

pub use data_directory::{Addresses, DataDirectory};
pub use node::RunningNode;

use crate::settings::PortRange;

/// The settings of a development cluster.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The API's port; 0 picks a free port.
    pub api_port: u16,
    /// The router's port; 0 picks a free port.
    pub router_port: u16,
    /// The router's port for HTTPS, with certificates that the cluster signs itself; 0 picks a free port.
    pub https_port: Option<u16>,
    /// The port for SSH, if it is served.
    pub ssh_port: Option<u16>,
    /// The ports for instances.
    pub instance_ports: PortRange,
    /// The suffix of all generated hostnames; fixed by the first start in a data directory.
    pub cluster_hostname: String,
    /// The number of seconds in which a new release can be rolled back automatically. The first start sets it.
    pub watch_window: Option<u64>,
    /// The tags of the machine.
    pub tags: std::collections::BTreeMap<String, serde_json::Value>,
    /// The manual that the console serves.
    pub manual: pacemaker::Manual,
    /// The zone of the machine.
    pub zone: Option<String>,
    /// How applications are isolated from each other.
    pub sandboxes: heart::config::SandboxSettings,
}
