//! The cluster itself: its settings, its workspaces, and the active protocol version.

pub mod address_records;
pub(crate) mod firewall;
pub(crate) mod tunnels;

pub(crate) mod initialize;
pub mod outdated;
pub(crate) mod policy;
pub(crate) mod protocol;
pub(crate) mod quota;
mod recovery;
pub mod usage;
pub(crate) mod workspaces;

use common::id::HOSTNAME_MAX_BYTES;

pub(crate) use self::quota::VersionPlacement;

/// Half the length of a hostname: a generated hostname puts the version, type, application and workspace in front of
/// the cluster's hostname.
pub const CLUSTER_HOSTNAME_MAX_BYTES: usize = HOSTNAME_MAX_BYTES / 2;
