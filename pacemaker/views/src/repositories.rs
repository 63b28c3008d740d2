//! UNDOCUMENTED

pub mod connection;
pub mod held;
pub mod watch;
