//! The harness of the end-to-end tests: sample applications, clusters, load, and waiting.
//!
//! A test does what a user could do: it writes an application ([`TestApp`]), starts a cluster ([`DevProcess`]), runs
//! `pm` commands, sends requests, and waits for a state ([`eventually`]). All ports were free and all files are in
//! temporary directories. A failed test keeps its directories, and prints where they are.

mod application;
mod balancer;
mod cluster;
mod dev_cluster;
mod dev_process;
mod history;
mod http;
mod load;
mod namespace_cluster;
mod network;
mod pm;
mod preloaded;
mod receiver;
mod slot;
mod steps;
mod views;
mod waiting;

pub use application::TestApp;
pub use balancer::{Balancer, Requests};
pub use cluster::Cluster;
pub use dev_cluster::DevCluster;
pub use dev_process::{DevOptions, DevProcess};
pub use history::{History, HistoryOptions, Record};
pub use http::{Connection, HttpResponse};
pub use load::{Load, Tally};
pub use namespace_cluster::{ALL_ROLES, NamespaceCluster};
pub use network::{Disk, Network, ProcessHandle, Stall};
pub use pm::{PmOutput, pm_program};
pub use receiver::{CREDENTIALS, Call, Receiver};
pub use slot::Slot;
pub use steps::{body, deploy};
pub use testing::PortRange;
pub use testing::Released;
pub use waiting::{TIMEOUT_VARIABLE, default_timeout, eventually, lasts};
