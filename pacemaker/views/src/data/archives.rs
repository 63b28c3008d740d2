//! The leader's work on the archived write-ahead log of managed PostgreSQL servers.
//!
//! `plans` says what to archive next, and `recovery` where an archive can be replayed.

pub mod plans;
pub mod recovery;
