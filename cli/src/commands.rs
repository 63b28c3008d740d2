//! One module for each verb of a server, with its arguments. `server` lists them.

pub(crate) mod agent;
pub(crate) mod cluster;
pub(crate) mod dev;
pub(crate) mod force_primary;
pub(crate) mod machine;
