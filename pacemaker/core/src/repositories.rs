//! Deploying from a git repository.
//!
//! `connection` connects a repository and records its fetches, `watch` records the results of polling it, and `commits`
//! compares its branch with the live release.

pub mod commits;
pub mod connection;
pub mod previews;
pub mod watch;
