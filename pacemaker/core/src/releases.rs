//! Releases: a version with the settings that it runs with.
//!
//! Each release is a separate `Version` that repeats the deployed version, so it is started, checked, routed, kept warm
//! and rolled back like any other version. `deploy`, `change` and `restart` create releases, and `versions` starts,
//! promotes and stops them.

pub(crate) mod add;
pub mod assets;
pub mod auto_rollback;
pub mod change;
pub mod crashes;
pub mod deploy;
mod quantities;
pub mod required;
pub mod restart;
pub mod reveal;
mod secrets;
pub(crate) mod untouched;
pub mod versions;
pub mod warm;
pub mod weights;
