//! The rules that commands have set for an application at the routers.

use std::collections::{BTreeMap, BTreeSet};

use common::digest::Digest;
use common::id::{HostPattern, InstanceTypeName, NodeId, VersionNumber};
use common::network::Network;
use common::rules::{Maintenance, is_default};
use common::secret::Secret;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The rules of an application that no deployment or rollback changes, and the state of its weights.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ApplicationRules {
    /// The visitors that it accepts.
    pub access: AccessRules,
    /// The maintenance in progress.
    pub maintenance: Option<Maintenance>,
    /// The page for each status of the router's errors.
    pub error_pages: BTreeMap<u16, Digest>,
    /// The HTML of the error pages and of the maintenance page.
    pub pages: BTreeMap<Digest, String>,
    /// The target of each domain that only redirects.
    pub redirects: BTreeMap<HostPattern, HostPattern>,
    /// The domains that are the URLs of their types. A type has at most one.
    #[serde(skip_serializing_if = "is_default")]
    pub primary_domains: BTreeSet<HostPattern>,
    /// The release that has a share of the visitors.
    pub trial: Option<Canary>,
    /// The last canary release, if the platform rolled it back and the current release has not changed since.
    pub failed_trial: Option<FailedCanary>,
}

/// The hashed files that one type had in a release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierAssets {
    /// The type that has served them.
    pub instance_type: InstanceTypeName,
    /// The release's package.
    pub package: Digest,
    /// The nodes that ran the type, and so have the files.
    pub nodes: BTreeSet<NodeId>,
    /// The time until which they are served.
    pub until: Timestamp,
}

/// The visitors that an application accepts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessRules {
    /// The addresses that may connect; all if empty.
    pub networks: Vec<Network>,
    /// The signature of each user's password.
    pub passwords: BTreeMap<String, Secret>,
    /// True if the cluster's users can sign in.
    pub login: bool,
    /// The addresses that are refused.
    #[serde(default, skip_serializing_if = "is_default")]
    pub blocked: Vec<Network>,
    /// The paths that need no password or login, with everything below them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub open_paths: Vec<String>,
    /// True if CORS preflights need no password or login.
    #[serde(default, skip_serializing_if = "is_default")]
    pub preflights: bool,
}

impl AccessRules {
    /// True if only chosen visitors are accepted.
    pub fn is_private(&self) -> bool {
        self.login || !self.passwords.is_empty() || !self.networks.is_empty()
    }
}

/// A release with a weight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Canary {
    /// The release.
    pub version: VersionNumber,
    /// The current release, which it is compared with.
    pub baseline: VersionNumber,
    /// The canary's share of the visitors.
    pub percent: u32,
    /// When it got this weight.
    pub since: Timestamp,
}

/// A release that lost its weight because it was worse than the current one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedCanary {
    /// The release and its weight.
    pub trial: Canary,
    /// The figures, in words.
    pub reason: String,
    /// When it was rolled back.
    pub at: Timestamp,
}
