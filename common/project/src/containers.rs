//! A project's `Dockerfile` and its compose file.

pub(crate) mod built_image;
pub(crate) mod compose;
pub(crate) mod docker;
