//! The node agent: fetches packages, lays out instances, runs and supervises their processes.
//!
//! ```text
//!              assignment                            Report
//!  pacemaker ─────────────► follow ─► sync ─► report ────────► pacemaker
//!                                     │  ▲
//!                             actions ▼  │ events
//!                                   execute, build ─► shim ─► application
//! ```
//!
//! | task | reads | tells |
//! |---|---|---|
//! | `follow` | the pacemaker's assignment | the newest one, kept on disk (`kept_assignment`) |
//! | `sync` | assignments, events, deadlines | actions, the journal, a snapshot |
//! | tasks of `execute` and `build` | one action | events |
//! | `report` | the snapshot | the pacemaker |
//! | `log_drains` | the assignment, the logs of instances | the receivers of drains, `report` |
//! | `network` | the assignment | the forwarders of instances, by files; the firewall |
//! | the journal's thread | changed entries | who waits for the disk |
//!
//! Decisions are made in [`plan`] and [`local`], which are pure. Applications run under [`shim`]s and do not notice
//! when the heart exits: the next one adopts them (`adopt`). The heart never decides where an instance belongs, and it
//! continues with the last assignment while no pacemaker responds.

pub mod config;
pub mod crash_point;
mod freeze;
pub mod last_output;
pub mod local;
mod one_off;
pub mod plan;
pub mod ports;
pub mod runtime;
pub mod sandbox;
pub mod server;
pub mod shim;

mod adopt;
mod attended;
mod build;
mod build_queue;
mod clock;
mod contact;
mod control_groups;
mod directories;
mod disk_reserve;
mod disk_space;
mod disk_usage;
mod ending;
mod environment;
mod execute;
mod failure;
mod fetch;
mod follow;
mod health;
mod http;
mod image;
mod instance_logs;
mod keep;
mod keep_lease;
mod kept_assignment;
mod kept_logs;
mod listening;
mod log_drains;
mod metrics;
mod network;
mod removal;
mod report;
mod runs;
mod script;
mod shared_directories;
mod snapshot;
mod start;
mod sync;
mod trees;

#[cfg(test)]
mod samples;

pub use clock::Moment;
pub use config::Config;
pub use crash_point::CrashPoint;
pub use directories::run_directories;
pub use disk_usage::{disk_fill, disk_parts};
pub use listening::is_local;
pub use report::machine_load;
pub use start::{Error, Running, run, start};
