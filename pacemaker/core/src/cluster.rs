//! The cluster itself: its settings, its workspaces, and the active protocol version.

pub(crate) mod backups;
pub(crate) mod hostname;
pub(crate) mod initialize;
pub(crate) mod protocol;
pub(crate) mod quota;
mod recovery;
pub(crate) mod workspaces;

pub use self::hostname::CLUSTER_HOSTNAME_MAX_BYTES;
pub(crate) use self::quota::VersionPlacement;
