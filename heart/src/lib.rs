//! The heart, the role that runs applications: fetches packages, lays out instances, and supervises their processes.
//!
//! ```text
//!              assignment                            Report
//!  pacemaker ─────────────► follow ─► sync ─► report ────────► pacemaker
//!                                     │  ▲
//!                             actions ▼  │ events
//!                                   execute, build ─► shim ─► application
//! ```
//!
//! | task | input | output |
//! |---|---|---|
//! | `follow` | the pacemaker's assignment | the newest one, kept on disk (`stored_assignment`) |
//! | `sync` | assignments, events, deadlines | actions, the journal, a snapshot |
//! | tasks of `execute` and `build` | one action | events |
//! | `report` | the snapshot | reports to the pacemaker |
//! | `log_drains` | the assignment, the logs of instances | lines for the drains; their status for `report` |
//! | `network` | the assignment | files for the forwarders of instances; firewall rules |
//! | the journal's thread | changed entries | confirmations that they are on disk |
//!
//! Decisions are made in `plan` and `local`, which are pure. Applications run under `shim`s and do not notice
//! when the heart exits: the next one adopts them (`adopt`). The heart never decides where an instance belongs, and it
//! continues with the last assignment while no pacemaker responds.

mod assets;
mod builds;
mod cluster;
pub mod config;
pub mod crash_point;
pub mod fence;
mod firewall;
pub mod instances;
pub mod machine;
pub mod mesh;
mod output;
mod packages;
pub mod process;
pub mod runtimes;
pub mod sandbox;
pub mod sendmail;
mod toolchains;

mod air_gap_records;
mod failure;
mod http;
mod metrics;
mod records;
mod start;

#[cfg(test)]
mod tests;

pub use builds::observed::main as observe_command;
pub use cluster::report::machine_load;
pub use config::Config;
pub use crash_point::CrashPoint;
pub use firewall::removal::{has_enabled_forwarding, remove_firewall_rules};
pub use instances::server_copies::Room;
pub use machine::clock::Moment;
pub use machine::directories::run_directories;
pub use machine::disk_usage::{byte_fill, disk_fill, disk_parts};
pub use machine::listening::is_local;
pub use process::ending::has_unlogged_end;
pub use start::{Error, Running, run, start};
