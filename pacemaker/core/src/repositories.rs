//! UNDOCUMENTED

pub mod commits;
pub mod connection;
pub mod watch;
