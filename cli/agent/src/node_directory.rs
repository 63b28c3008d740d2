//! The data directory of a cluster's node.
//!
//! ```text
//! /var/lib/paasmaker/     0700
//!   lock                  locked by the running process; contains its process ID
//!   node.json             the node's key, its number, and the flags of its first start
//!   pacemakers.json       the last known addresses of the pacemakers
//!   founding.json         on the first node until its pacemaker has started the cluster
//!   addresses.json        the addresses of API and router; written at each start, removed when stale
//!   tls/                  node.pem, node.key, ca.pem; on pacemakers ca.key
//!   pm.log                the log of the roles
//!   pacemaker/ heart/ router/   one per role, used only by that role
//! ```
//! As soon as `tls/node.pem` exists, the node belongs to its cluster; everything else that it needs is written before.

use std::fs;
use std::path::{Path, PathBuf};

use common::id::NodeId;
use node::tls::NodeIdentity;
use pacemaker::{ClusterSettings, JoinTokenRecord};
use serde::{Deserialize, Serialize};

use crate::directory::LockedDirectory;
use crate::error::{Error, Reason};
use crate::plan::NodePlan;
use crate::secret::random_text;
use crate::settings::{Endpoint, NodeSettings};

const NODE_FILE: &str = "node.json";
/// The last known addresses of the pacemakers.
pub(crate) const PACEMAKERS_FILE: &str = "pacemakers.json";
const INITIAL_SETTINGS_FILE: &str = "founding.json";
const ADDRESSES_FILE: &str = "addresses.json";
/// The key of the cluster's certificate authority, in `tls/`.
const AUTHORITY_KEY_FILE: &str = "ca.key";
/// More than the largest group of pacemakers, because a group that moves has old and new members.
const PACEMAKERS_MAX: usize = 16;

/// The directory, locked until this value is dropped.
#[derive(Debug, derive_more::Deref)]
pub struct NodeDirectory(LockedDirectory);

/// The node's own record.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct NodeRecord {
    /// A random key, created once, by which the cluster recognizes the node.
    pub key: String,
    /// The node's number, once it has joined.
    #[serde(default)]
    pub node: Option<NodeId>,
    /// The flags of the first start; the current configuration takes precedence.
    #[serde(default)]
    pub given: NodeSettings,
    /// The node's address if it was detected, not set. Earlier releases saved it in `given`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<Endpoint>,
}

impl NodeRecord {
    /// Saves the flags, except for secrets and the data directory, and the node's address if it was detected.
    pub fn remember(&mut self, given: NodeSettings, plan: &NodePlan) {
        self.given = NodeSettings { data_dir: None, join: None, ..given };
        self.found = plan.detected_address();
    }
}

/// The initial settings of a cluster; `pm cluster init` writes them, and the first start of its pacemaker applies
/// them.
#[derive(Clone, Serialize, Deserialize)]
pub struct InitialSettings {
    /// The suffix of all generated hostnames.
    pub hostname: String,
    /// A token with all rights.
    pub administrator_token: String,
    /// The cluster's timeouts and intervals.
    pub settings: ClusterSettings,
    /// Join tokens that were issued before the first start.
    pub join_tokens: Vec<JoinTokenRecord>,
}

// Omits the tokens.
common::debug_fields!(InitialSettings, hostname);

impl InitialSettings {
    /// Placeholder settings for a pacemaker that does not start a new cluster.
    pub(crate) fn placeholder() -> Result<Self, Error> {
        Ok(Self {
            hostname: "localhost".to_owned(),
            administrator_token: random_text()?,
            settings: ClusterSettings::default(),
            join_tokens: Vec::new(),
        })
    }
}

/// The addresses of a running node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAddresses {
    /// The node's number.
    pub node: NodeId,
    /// The API, as `https://host:port`.
    pub api: String,
    /// The router, as `http://host:port`, if the node has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub router: Option<String>,
    /// The process ID.
    pub pid: u32,
}

/// The identity and addresses of this machine's node while its agent is running.
///
/// # Errors
/// If there is no such node, or this user may not read its files.
pub fn running_node(path: &Path) -> Result<(NodeIdentity, NodeAddresses), Error> {
    refuse_dev_directory(path)?;

    let action = format!("ask the agent with the data directory {}", path.display());
    let text = fs::read(path.join(ADDRESSES_FILE)).map_err(|error| Error::new(action.clone(), error))?;
    let addresses =
        serde_json::from_slice(&text).map_err(|error| Error::new(action.clone(), std::io::Error::from(error)))?;

    let identity = NodeIdentity::load(&path.join("tls"))
        .map_err(|error| Error::new(action.clone(), Reason::DamagedIdentity(error)))?;
    let not_found = || Error::new(action.clone(), std::io::Error::from(std::io::ErrorKind::NotFound));
    Ok((identity.ok_or_else(not_found)?, addresses))
}

fn refuse_dev_directory(path: &Path) -> Result<(), Error> {
    if path.join("secrets.json").exists() {
        let action = format!("use the data directory {}", path.display());
        return Err(Error::new(action, Reason::DirectoryOfDev));
    }
    Ok(())
}

/// The identity and record of this machine's node, whether or not its agent is running; none before it has joined.
///
/// # Errors
/// If its files are damaged, or this user may not read them.
pub fn stored_node(path: &Path) -> Result<Option<(NodeIdentity, NodeRecord)>, Error> {
    let action = || format!("read the data directory {}", path.display());
    let identity =
        NodeIdentity::load(&path.join("tls")).map_err(|error| Error::new(action(), Reason::DamagedIdentity(error)))?;
    let Some(identity) = identity else {
        return Ok(None);
    };

    let text = fs::read(path.join(NODE_FILE)).map_err(|error| Error::new(action(), error))?;
    let record = serde_json::from_slice(&text).map_err(|error| Error::new(action(), Reason::Damaged(error)))?;
    Ok(Some((identity, record)))
}

impl NodeDirectory {
    /// Creates the directory if needed, and locks it; refuses a directory that contains something else.
    ///
    /// # Errors
    /// When the directory cannot be used, or another process has locked it.
    pub fn lock(path: &Path) -> Result<Self, Error> {
        LockedDirectory::lock(path).and_then(Self::from_locked)
    }

    /// Locks an existing directory; never creates it.
    ///
    /// # Errors
    /// When the directory cannot be used, or another process has locked it.
    pub fn lock_existing(path: &Path) -> Result<Self, Error> {
        LockedDirectory::lock_existing(path).and_then(Self::from_locked)
    }

    fn from_locked(locked: LockedDirectory) -> Result<Self, Error> {
        refuse_dev_directory(locked.path())?;
        // The previous process no longer listens at these addresses.
        locked.remove(ADDRESSES_FILE)?;
        Ok(Self(locked))
    }

    /// Returns the node's record; the first call creates it.
    ///
    /// # Errors
    /// When it cannot be read or written.
    pub fn record(&self) -> Result<NodeRecord, Error> {
        if let Some(record) = self.read(NODE_FILE)? {
            return Ok(record);
        }
        let record = NodeRecord { key: random_text()?, ..NodeRecord::default() };
        self.save_record(&record)?;
        Ok(record)
    }

    /// Replaces the node's record.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn save_record(&self, record: &NodeRecord) -> Result<(), Error> {
        self.write(NODE_FILE, record)
    }

    /// The node's identity in its cluster; `None` before it has joined.
    ///
    /// # Errors
    /// When it is damaged.
    pub fn identity(&self) -> Result<Option<NodeIdentity>, Error> {
        let path = self.tls();
        NodeIdentity::load(&path).map_err(|error| {
            let action = format!("read the node's identity in {}", path.display());
            Error::new(action, Reason::DamagedIdentity(error))
        })
    }

    /// Saves the node's identity, and on a pacemaker the key of the certificate authority.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn save_identity(&self, identity: &NodeIdentity, authority_key: Option<&str>) -> Result<(), Error> {
        let path = self.tls();
        if let Some(key) = authority_key {
            let file = path.join(AUTHORITY_KEY_FILE);
            host::write_private(&file, key.as_bytes())
                .map_err(|error| Error::new(format!("write {}", file.display()), error))?;
        }
        identity.store(&path).map_err(|error| {
            let action = format!("save the node's identity in {}", path.display());
            Error::new(action, Reason::Identity(error))
        })
    }

    /// The directory of certificates and keys.
    pub(crate) fn tls(&self) -> PathBuf {
        self.path().join("tls")
    }

    /// The last known addresses of the pacemakers, as `https://host:port`.
    pub(crate) fn pacemakers(&self) -> Result<Vec<String>, Error> {
        Ok(self.read(PACEMAKERS_FILE)?.unwrap_or_default())
    }

    /// Saves the addresses of the pacemakers.
    ///
    /// # Errors
    /// When they cannot be written.
    pub fn save_pacemakers(&self, pacemakers: &[String]) -> Result<(), Error> {
        let saved = &pacemakers[..pacemakers.len().min(PACEMAKERS_MAX)];
        self.write(PACEMAKERS_FILE, &saved)
    }

    /// The cluster's initial settings, on its first node until its first start is complete.
    pub(crate) fn initial_settings(&self) -> Result<Option<InitialSettings>, Error> {
        self.read(INITIAL_SETTINGS_FILE)
    }

    /// Saves the cluster's initial settings.
    ///
    /// # Errors
    /// When they cannot be written.
    pub fn save_initial_settings(&self, settings: &InitialSettings) -> Result<(), Error> {
        self.write(INITIAL_SETTINGS_FILE, settings)
    }

    /// Deletes the initial settings after the first start, because they contain the administrator's token.
    pub(crate) fn clear_initial_settings(&self) -> Result<(), Error> {
        self.remove(INITIAL_SETTINGS_FILE)
    }

    /// Saves the node's new address for other programs on this machine; its home address stays the same.
    pub(crate) fn save_endpoint(&self, endpoint: &Endpoint) -> Result<(), Error> {
        if let Some(addresses) = self.read::<NodeAddresses>(ADDRESSES_FILE)? {
            self.save_addresses(&NodeAddresses { api: format!("https://{endpoint}"), ..addresses })?;
        }
        Ok(())
    }

    /// Saves the addresses of this process for others.
    pub(crate) fn save_addresses(&self, addresses: &NodeAddresses) -> Result<(), Error> {
        self.write(ADDRESSES_FILE, addresses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_key_and_settings_survive_a_restart() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("data");
        let directory = NodeDirectory::lock(&path).unwrap();
        let mut record = directory.record().unwrap();
        record.node = Some(NodeId(3));
        record.given.zone = Some("a".to_owned());
        directory.save_record(&record).unwrap();
        drop(directory);

        let saved = NodeDirectory::lock(&path).unwrap().record().unwrap();

        assert_eq!(saved.key, record.key);
        assert_eq!(saved.given.zone.as_deref(), Some("a"));
        assert_eq!(saved.node, Some(NodeId(3)));
    }

    #[test]
    fn the_directory_of_a_development_cluster_is_refused() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("data");
        fs::create_dir(&path).unwrap();
        fs::write(path.join("secrets.json"), "{}").unwrap();

        let lock_error = NodeDirectory::lock(&path).unwrap_err();
        let read_error = running_node(&path).unwrap_err();

        assert!(matches!(lock_error.reason, Reason::DirectoryOfDev));
        assert!(matches!(read_error.reason, Reason::DirectoryOfDev));
    }
}
