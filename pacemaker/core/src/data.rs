//! The data of services, and of the cluster itself: everything that copies, restores or moves it.
//!
//! `copies` knows every copy, and `risks` turns that into advice. Each order has a job (`jobs`), and `obstacles` says
//! what it waits for.

pub mod abort;
pub mod archives;
pub mod backups;
mod file_copies;
pub mod jobs;
pub mod lost;
pub mod moves;
pub mod only_copies;
pub mod restores;
pub mod results;
mod server_pairs;
pub(crate) mod settle;
pub mod standbys;
pub mod start_empty;
pub mod takeover;
pub mod upgrades;
