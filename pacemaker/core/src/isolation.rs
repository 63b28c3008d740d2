//! The isolation of processes, which the hearts enforce. `lookups::confinement` says which processes are isolated.
//!
//! The setting applies to processes that start from now on. An instance keeps the `Confinement` with which it was
//! started, so a change restarts applications, one at a time (`change`). `pacemaker_views::isolation::view` reports
//! what is left.

pub mod change;
