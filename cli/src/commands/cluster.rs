//! The verbs of `pm cluster` that need the code of a pacemaker.

pub(crate) mod backup;
pub(crate) mod init;
pub(crate) mod recover;
