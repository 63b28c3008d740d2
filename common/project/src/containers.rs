//! A project's `Dockerfile` and its compose file.

pub(crate) mod compose;
pub(crate) mod docker;
