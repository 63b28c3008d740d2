//! The node agent: runs a machine's roles in one process, on one port, from one directory.
//!
//! ```text
//! lock the data directory ─► settings ─► joined? ── no ─► join (once) ─┐
//!                                           └─ yes ──────────────────┤
//!   port (TLS) ─► heart, router: serve from what is on disk ─► pacemaker ─► tell the cluster, renew, follow
//! ```
//! A node that has joined can start on its own: heart and router serve from disk before any pacemaker responds. This
//! crate owns the order of start and shutdown, the port, the log and the process ([`process`]); the roles own
//! everything else. [`dev`] runs a whole cluster in one process.
//!
//! It has no user interface: `pm` passes the settings, and explains each [`Error`].

mod address;
mod address_watcher;
pub mod applications;
mod clock;
pub mod dev;
mod directory;
mod error;
mod handover;
mod http;
mod join;
mod membership;
mod node;
mod node_directory;
mod plan;
pub mod process;
mod programs;
mod renewal;
mod restore;
mod roles;
mod run;
mod secret;
mod settings;
mod shutdown;
mod start;
mod statistics;
mod supervised_pacemaker;
mod telemetry;

pub use address::outgoing_addresses;
pub use clock::now;
pub use directory::LockedDirectory;
pub use error::{Error, Reason};
pub use http::Port;
pub use join::run as join;
pub use node::{NodeOptions, RunningNode};
pub use node_directory::{InitialSettings, NodeAddresses, NodeDirectory, NodeRecord, running_node, stored_node};
pub use plan::NodePlan;
pub use restore::{BackupInput, restore};
pub use roles::Roles;
pub use run::run;
pub use secret::random_text;
pub use settings::{
    DEFAULT_API_PORT, DefaultLimit, Endpoint, HostDirectory, NodeSettings, NodeTag, PortRange, UserRange,
};
