//! Nodes: how they join, describe themselves, report, and are drained and removed.

pub(crate) mod addresses;
pub(crate) mod describe;
pub(crate) mod drain;
mod explain;
pub(crate) mod join;
pub mod membership;
mod offers;
pub(crate) mod readmit;
pub(crate) mod router_ports;
pub(crate) mod shutdown;
mod silence;
pub(crate) mod software;
mod stored_data;

pub(crate) use self::describe::check_description;
pub use self::join::JoinTokenRecord;
pub(crate) use self::offers::{
    Requirements, cannot_isolate, check_isolation, check_offered, has_capability, runs_tools, suits,
};
pub(crate) use self::silence::{SilenceTracker, silence_deadlines};
pub(crate) use self::stored_data::{describe_data, workspace_flag};
