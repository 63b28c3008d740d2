//! The plan for a project.

pub(crate) mod draft;
