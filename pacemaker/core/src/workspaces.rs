//! Workspaces, which contain applications.
//!
//! `lifecycle` creates and deletes workspaces. `policy`, `quota` and `registries` have the settings that their
//! applications share, and `usage` records what the applications have used.

pub mod lifecycle;
pub mod policy;
pub mod quota;
pub mod registries;
pub mod usage;
