//! The cluster itself: its settings, its workspaces, and the active protocol version.

pub mod initialize;
pub mod protocol;
