//! The record of the cluster itself.

use std::collections::BTreeMap;

use common::id::{Generation, NodeId};
use common::secret::Secret;
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::records::nodes::JoinGrant;
use crate::records::settings::Sealed;

/// The identity, tokens and settings of the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    /// Random, and never changed.
    pub id: String,
    /// The suffix of every generated hostname.
    pub hostname: String,
    /// Earlier suffixes, whose hostnames still work.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_hostnames: Vec<String>,
    /// SHA-256 of a token → its role.
    pub tokens: BTreeMap<String, TokenRole>,
    /// The cluster's time limits.
    pub settings: ClusterSettings,
    /// SHA-256 of a join token's secret → what it grants.
    #[serde(default)]
    pub join_tokens: BTreeMap<String, JoinGrant>,
}

/// The cluster's time limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSettings {
    /// How long a new version may be rolled back automatically, and how long a warm version keeps running.
    pub watch_window: Span,
    /// How long a switch waits for requests in flight to the old version.
    pub drain_limit: Span,
    /// How long a node may be silent before it is considered lost.
    pub node_ttl: Span,
    /// How long a node's certificate is valid. It is renewed after half of that.
    #[serde(default = "default_certificate_ttl")]
    pub certificate_ttl: Span,
}

/// One day: a stolen key is of little use, and a machine that was off for a night can still return without help.
const fn default_certificate_ttl() -> Span {
    Span::seconds(24 * 3600)
}

impl Default for ClusterSettings {
    fn default() -> Self {
        Self {
            watch_window: Span::seconds(300),
            drain_limit: Span::seconds(60),
            node_ttl: Span::seconds(3),
            certificate_ttl: default_certificate_ttl(),
        }
    }
}

/// The role of a token's bearer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenRole {
    /// May do everything that a user can.
    Administrator,
    /// May do what hearts and routers do: watch, report, fetch, build.
    Node,
}

/// The last assigned ID of each kind. IDs are never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    /// The last ID of a workspace.
    pub workspace: u64,
    /// The last ID of a node.
    pub node: u64,
    /// The last ID of an application.
    pub application: u64,
    /// The last ID of a version, across applications.
    pub version: u64,
    /// The last ID of an instance.
    pub instance: u64,
    /// The last ID of a job.
    pub job: u64,
    /// The last ID of a cron's run.
    #[serde(default)]
    pub cron_run: u64,
    /// The last number in the hostname of a preview.
    #[serde(default, skip_serializing_if = "common::rules::is_default")]
    pub preview_hostname: u64,
}

/// The cluster's own backups in a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterBackups {
    /// The key of the cluster's authority, as backups contain it.
    pub key: Option<LockedKey>,
    /// The time between two scheduled backups.
    pub every: Option<Span>,
    /// The log index of the last order, until it has been carried out.
    pub order: Option<u64>,
    /// When and why the last attempt failed.
    pub failure: Option<(Timestamp, String)>,
    /// The number of attempts in a row that have made a backup, but an incomplete or faulty one.
    #[serde(default, skip_serializing_if = "common::rules::is_default")]
    pub fault_count: u32,
    /// The backups, oldest first.
    pub kept: Vec<ClusterBackup>,
    /// The backups that followed changes since the last backup in `kept`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recent: Option<RecentBackups>,
    /// The last restore of the cluster from a backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<ClusterRestore>,
    /// The latest end of the pause in which a restored cluster gets its data back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_until: Option<Timestamp>,
    /// True if the services are backed up first for the last order.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_services: bool,
    /// True if an administrator has accepted that the loss of one machine may cost everything.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_risk_accepted: bool,
}

/// A restore of the cluster from a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRestore {
    /// When it began.
    pub at: Timestamp,
    /// The node that got the backup. Nodes with lower numbers are from before the restore.
    pub first_node: NodeId,
}

impl ClusterRestore {
    /// The time until which the old nodes may still seem alive. It is ten times the default of `node_ttl`, because the
    /// agent has to start first.
    pub fn uncertain_until(self) -> Timestamp {
        self.at.after(Span::seconds(30))
    }
}

/// The backups of a cluster's state and code that follow its changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentBackups {
    /// The backups, oldest first.
    pub kept: Vec<ClusterBackup>,
    /// The last change that the bucket has.
    pub saved: Generation,
    /// Why later changes could not be saved.
    pub failure: Option<String>,
}

/// A key that only a passphrase opens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockedKey {
    /// The salt for deriving a key from the passphrase.
    pub salt: String,
    /// The key, sealed with the key that is derived from the passphrase.
    pub key: Sealed,
    /// The key of the bucket's objects under the same passphrase: a file for the program `age`, in Base64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age_file: Option<Secret>,
}

/// A backup of the cluster in a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterBackup {
    /// The bucket's number.
    pub bucket: u32,
    /// The name of the object.
    pub object: String,
    /// When it was made.
    pub at: Timestamp,
    /// The backup's size in bytes.
    pub size: u64,
    /// The number of packages that it lacks.
    pub missing: usize,
    /// The reason why the backup failed its check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<String>,
}

impl ClusterBackups {
    /// The scheduled and ordered backups, and then the recent backups.
    pub fn all(&self) -> impl DoubleEndedIterator<Item = &ClusterBackup> {
        self.kept.iter().chain(self.recent.iter().flat_map(|recent| &recent.kept))
    }

    /// True if the backup that is due includes the services. Only an ordered backup can leave them to its author, and
    /// not after a failure while there is a schedule, because that would hide the failure.
    pub const fn includes_services(&self) -> bool {
        let is_schedule_failing = self.every.is_some() && self.failure.is_some();
        self.order.is_none() || self.has_services || is_schedule_failing
    }

    /// True if no backup was ever ordered.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
