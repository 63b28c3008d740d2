//! The instances of this node. `sync` is the main loop: `plan` decides, and `execute` acts.

pub(crate) mod adopt;
pub(crate) mod attended;
pub(crate) mod commands;
pub(crate) mod disk;
pub(crate) mod execute;
pub(crate) mod freeze;
pub(crate) mod health;
pub(crate) mod keep;
pub(crate) mod keep_lease;
pub mod local;
pub(crate) mod memory;
pub(crate) mod network;
pub(crate) mod nudges;
pub(crate) mod one_off;
pub mod plan;
pub mod sandbox_planner;
pub(crate) mod server_copies;
pub(crate) mod sessions;
pub(crate) mod shared_directories;
pub(crate) mod snapshot;
pub(crate) mod start_queue;
pub(crate) mod sync;
pub(crate) mod usage;
