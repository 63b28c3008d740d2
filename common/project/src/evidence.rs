//! The facts in a project's files. Nothing here changes a draft.

pub(crate) mod code;
pub(crate) mod dependencies;
pub(crate) mod dockerfile;
pub(crate) mod frameworks;
pub(crate) mod netlify;
pub(crate) mod scripts;
