//! The logs of instances: listing, retaining and forwarding them.

pub(crate) mod instance_logs;
pub(crate) mod log_drains;
pub(crate) mod retained_logs;
