//! The data directory of a `pm dev`, with its lock, secrets and addresses.
//!
//! ```text
//! .paasmaker/             0700
//!   lock                  locked by the running process; contains its process ID
//!   secrets.json          0600; created once: the node's key and the tokens
//!   node.json             the node's number, once the cluster has assigned it
//!   addresses.json        the addresses of API and router; written at each start, removed when stale
//!   pm.log                the log of the roles
//!   pacemaker/ heart/ router/   one per role, used only by that role
//! ```

use std::path::Path;

use common::id::NodeId;
use serde::{Deserialize, Serialize};

use crate::directory::LockedDirectory;
use crate::error::{Error, Reason};
use crate::secret::random_text;

/// The directory, locked until this value is dropped.
#[derive(Debug, derive_more::Deref)]
pub struct DataDirectory(LockedDirectory);

/// Random secrets, created once.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Secrets {
    /// Identifies this node to the cluster.
    pub(crate) node_key: String,
    /// Grants all rights of an administrator.
    pub(crate) administrator_token: String,
    /// Grants the rights of hearts and routers.
    pub(crate) node_token: String,
}

/// What the cluster has assigned to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeIdentity {
    /// The node's number.
    pub(crate) node: NodeId,
}

/// The addresses of a running `pm dev`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Addresses {
    /// The API, as `http://host:port`.
    pub api: String,
    /// The router, as `http://host:port`.
    pub router: String,
    /// The router for HTTPS, as `https://host:port`, if enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub https: Option<String>,
    /// The process ID.
    pub pid: u32,
}

impl DataDirectory {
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
        if locked.path().join("tls").exists() {
            let action = format!("use the data directory {}", locked.path().display());
            return Err(Error::new(action, Reason::DirectoryOfNode));
        }

        // The previous process no longer listens at these addresses.
        locked.remove("addresses.json")?;
        Ok(Self(locked))
    }

    /// Returns the secrets; the first start creates them.
    pub(crate) fn load_or_create_secrets(&self) -> Result<Secrets, Error> {
        if let Some(secrets) = self.read("secrets.json")? {
            return Ok(secrets);
        }

        let secrets =
            Secrets { node_key: random_text()?, administrator_token: random_text()?, node_token: random_text()? };
        self.write("secrets.json", &secrets)?;
        Ok(secrets)
    }

    /// The node's number, if the cluster has assigned one.
    pub(crate) fn node(&self) -> Result<Option<NodeId>, Error> {
        let identity: Option<NodeIdentity> = self.read("node.json")?;
        Ok(identity.map(|identity| identity.node))
    }

    /// Saves the node's number.
    pub(crate) fn save_node(&self, node: NodeId) -> Result<(), Error> {
        self.write("node.json", &NodeIdentity { node })
    }

    /// Saves the addresses of this process for others.
    ///
    /// # Errors
    /// When they cannot be written.
    pub fn save_addresses(&self, addresses: &Addresses) -> Result<(), Error> {
        self.write("addresses.json", addresses)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn addresses_of_an_earlier_process_are_removed() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("data");
        drop(DataDirectory::lock(&path).unwrap());
        fs::write(path.join("addresses.json"), "{}").unwrap();

        let _lock = DataDirectory::lock(&path).unwrap();

        assert!(!path.join("addresses.json").exists());
    }

    #[test]
    fn secrets_are_generated_once_and_kept_private() {
        let parent = tempfile::tempdir().unwrap();
        let directory = DataDirectory::lock(&parent.path().join("data")).unwrap();

        let first = directory.load_or_create_secrets().unwrap();
        let second = directory.load_or_create_secrets().unwrap();

        assert_eq!(first.administrator_token, second.administrator_token);
        assert_ne!(first.administrator_token, first.node_token);
        let metadata = fs::metadata(directory.path().join("secrets.json")).unwrap();
        assert_eq!(metadata.permissions().mode() & 0o777, 0o600);
    }
}
