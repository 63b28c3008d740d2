//! Builds, with their queue and their cache.

pub(crate) mod build;
pub(crate) mod cache;
pub(crate) mod observed;
pub(crate) mod queue;
