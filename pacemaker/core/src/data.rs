//! The data of services, and of the cluster itself: everything that copies, restores or moves it.
//!
//! Start with `backups`: a command submits an order, the leader carries it out, and `results` records the outcome. Each
//! order has a job (`jobs`), which ends in `settle` or `abort`. `restores` and `moves` use orders too. `archives` and
//! `standbys` keep continuous copies, and `lost` explains how to continue without the node that had the data.

pub mod abort;
pub mod archives;
pub mod backups;
mod file_copies;
pub mod incomplete_restores;
pub mod jobs;
pub mod lost;
pub mod lost_writes;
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
