//! Requests to the nodes, and commands that they run for the pacemaker.

pub(crate) mod one_off;
pub(crate) mod requests;
pub(crate) mod task;
