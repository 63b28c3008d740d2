//! The leader's work on the repositories that applications are deployed from.
//!
//! `watch` decides whether a commit should be deployed, `connection` lists the fetches that are due, and `held`
//! explains why a commit is not live.

pub mod connection;
pub mod held;
pub mod watch;
