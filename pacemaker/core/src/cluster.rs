//! The cluster itself: its creation (`initialize`), and the active protocol version (`protocol`).

pub mod initialize;
pub mod protocol;
