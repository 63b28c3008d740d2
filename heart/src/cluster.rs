//! The exchange with the pacemakers: assignments come in, and reports go out.

pub(crate) mod contact;
pub(crate) mod follow;
pub(crate) mod report;
pub(crate) mod stored_assignment;
