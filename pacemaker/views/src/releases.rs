//! Releases: a version with the settings that it runs with.
//!
//! Each release is a separate `Version` that repeats the deployed version, so
//! it is started, checked, routed, kept warm and rolled back like any other version.

pub mod deploy;
pub mod overrides;
pub mod required;
pub mod reveal;
pub mod weights;
