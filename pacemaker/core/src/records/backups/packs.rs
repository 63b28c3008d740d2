//! The packs that a backup of files shares with other backups (`common::file_backups`).

use common::assignment::PackageReference;
use common::file_backups::PackId;
use serde::{Deserialize, Serialize};

use super::BackupLocation;

/// The part of a backup's record that only a pack has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackedFiles {
    /// The number of the backup's own pack.
    pub id: PackId,
    /// The compressed size of all its files, wherever they are stored.
    pub stored_bytes: u64,
    /// The packs of earlier backups that have its unchanged files. They are stored for as long as any backup lists
    /// them.
    pub earlier: Vec<StoredPack>,
}

/// A pack in a bucket or on the pacemakers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredPack {
    /// The number by which catalogs refer to it.
    pub id: PackId,
    /// Its digest and size.
    pub content: PackageReference,
    /// Where it is stored.
    pub place: BackupLocation,
}
