//! Recording the archived write-ahead log of managed PostgreSQL servers.
//!
//! ```text
//! Base ─► a new chain ─► Log, each minute with changes ─► the files of an hour are merged ─► after a week: dropped
//! ```
//! `plans` says what the leader must archive next, and `recovery` turns a time into a backup. The files are
//! stored like backups, and are deleted like them once they belong to no chain.

pub mod plans;
pub mod recovery;
