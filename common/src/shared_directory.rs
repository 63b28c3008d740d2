//! Directories on storage that all nodes mount, such as NFS or `CephFS`.
//!
//! ```text
//! /mnt/nfs/                    the mount point that an administrator offers
//!   paasmaker-CLUSTER/         only the agent's user may enter it
//!     7-shop/media/            the folder of service `media` of application 7
//!       files/                 what processes see as `/data/media`
//!       @replaced/             files that restores replaced
//! ```
//! The leader creates and deletes a folder (`pacemaker/src/services/shared_directory.rs`). Hearts only mount it
//! (`heart/src/instances/shared_directories.rs`). So a node with the wrong storage refuses to start an instance,
//! instead of giving it an empty directory.

use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::{ApplicationId, ApplicationName, ServiceName};

/// The directory with the live files, in the folder of a service.
pub const LIVE_FILES: &str = "files";

/// The path at which the client of a service sees each shared directory's whole folder, under the service's name.
pub const CLIENT_FOLDERS: &str = "/run/paasmaker/shared";

/// Storage that an administrator offers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedStorage {
    /// The storage's mount point on every node.
    pub mount_point: String,
    /// The ID of the cluster, because other clusters may use the same storage.
    pub cluster: String,
}

impl SharedStorage {
    /// The folder that contains the folders of all services of the cluster.
    pub fn cluster_folder(&self) -> PathBuf {
        Path::new(&self.mount_point).join(format!("paasmaker-{}", self.cluster))
    }

    /// The directory of a service. None if its name is not valid for a folder.
    pub fn directory(
        &self,
        id: ApplicationId,
        application: &ApplicationName,
        service: &ServiceName,
    ) -> Option<SharedDirectory> {
        if matches!(service.as_str(), "." | "..") {
            return None;
        }

        let folder = format!("{id}-{application}/{service}");
        Some(SharedDirectory {
            service: service.clone(),
            mount_point: PathBuf::from(&self.mount_point),
            folder: self.cluster_folder().join(folder),
        })
    }
}

/// The folder of one service on shared storage.
///
/// Assignments carry it next to the credentials and not in them, because a manifest can make up any credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SharedDirectory {
    /// The name of the service.
    pub service: ServiceName,
    /// The mount point of the storage.
    pub mount_point: PathBuf,
    /// The path of the folder on every node.
    pub folder: PathBuf,
}

impl SharedDirectory {
    /// The path of the live files on every node.
    pub fn files(&self) -> PathBuf {
        self.folder.join(LIVE_FILES)
    }
}
