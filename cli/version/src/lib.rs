//! The version of `pm`. It changes with every commit, so only the agent and the client depend on this crate.

/// The version of this program, from `build.rs`.
pub const VERSION: &str = env!("PM_VERSION");
