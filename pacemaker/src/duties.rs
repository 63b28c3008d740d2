//! The leader's recurring work, with one module for each subject. `runner` has the loop that they share.

pub(crate) mod address_records;
pub(crate) mod autoscaling;
pub(crate) mod canaries;
pub(crate) mod certificates;
pub(crate) mod crons;
pub(crate) mod crowded_disks;
pub(crate) mod fences;
pub(crate) mod health;
pub(crate) mod images;
pub(crate) mod isolation;
pub(crate) mod notifications;
pub(crate) mod proofs;
pub(crate) mod rebalancing;
pub(crate) mod repositories;
pub(crate) mod runner;
pub(crate) mod site_restarts;
pub(crate) mod spreading;
pub(crate) mod standbys;
pub(crate) mod stored_secrets;
pub(crate) mod usage;
