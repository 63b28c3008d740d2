//! Upgrades of managed servers to another version.

use common::api::upgrades::UpgradeView;
use common::id::{NodeId, VersionNumber};
use serde::{Deserialize, Serialize};

/// An upgrade in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// The upgrade's number among the orders of the server's directory. The replaced data is kept under this number.
    pub order: u64,
    /// The node that has the data.
    pub node: NodeId,
    /// The present step.
    pub step: UpgradeStep,
    /// The number of the old data to go back to. None for an upgrade to the newest version.
    pub undoes: Option<u64>,
    /// The major version to fetch. None if the node's programs are used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fetches: Option<u32>,
    /// True for a minor update of a server with a standby, which keeps serving.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rolling: bool,
    /// True if the server only restarts, and keeps its programs and its data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_restart: bool,
    /// Known after the step `Check`.
    pub versions: MajorVersions,
    /// The number of the service's last backup before this upgrade ordered a backup.
    pub last_backup: u64,
    /// Why the switch failed. It is reported when the server runs again.
    pub failure: Option<String>,
    /// The user who requested it.
    #[serde(rename = "by")]
    pub requested_by: Option<String>,
}

/// The steps of an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum UpgradeStep {
    /// Check that the node has the programs of both versions, and enough disk space.
    Check,
    /// Wait for an ordinary backup.
    BackUp,
    /// Stop the server, upgrade a copy of its data, check it, and swap the two. A restart only stops the server.
    Switch,
    /// Wait until the server responds.
    Start,
    /// Wait for a release of the server with the toolchain. If an upgrade has this step, it comes between `BackUp` and
    /// `Check`.
    Fetch,
    /// Start the standby with this release, switch over, and do the same with the old primary.
    Roll(VersionNumber),
}

/// The major versions before and after an upgrade.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MajorVersions {
    /// The version before the upgrade.
    pub from: u32,
    /// The version after the upgrade.
    pub to: u32,
}

/// A data directory that an upgrade replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldServerData {
    /// The number in its name.
    pub number: u64,
    /// The version of the old data, and when the data is deleted. None if the data must be deleted now.
    pub kept: Option<UpgradeView>,
}
