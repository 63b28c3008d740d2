//! Single files and folders of the backup of a directory.
//!
//! Paths are relative to the directory. `a`, `./a`, `/a` and `a/` are the same path.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json, NoQuery, Octets};
use crate::id::{ApplicationId, ServiceName};
use crate::rights::UserRole;
use crate::time::Timestamp;

/// The application, the service, and the number of the backup.
pub type BackupNames = (ApplicationId, ServiceName, u64);

/// The most entries of a listing. They are about 10 MB of JSON.
pub const LISTED_ENTRIES_MAX: usize = 100_000;

/// Separates the paths in a query. It is the only character that no path can contain.
pub const PATH_SEPARATOR: &str = "\0";

/// The longest wait of a client for a restore. It includes a backup, and a folder can be as large as the directory.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);

/// List the files of a backup.
pub const LIST_FILES: Endpoint<BackupNames, BackupListingQuery, (), Json<BackupListing>> = Endpoint::get(
    "/v1/applications/{application}/services/{service}/backups/{number}/files",
    "list the files of the backup",
    "List the files in a backup of a directory",
)
.long_running()
.role(UserRole::Developer);

/// Download one file of a backup.
pub const READ_FILE: Endpoint<BackupNames, BackupFileQuery, (), Octets> = Endpoint::get(
    "/v1/applications/{application}/services/{service}/backups/{number}/file",
    "download the file",
    "Download one file from a backup of a directory",
)
.long_running()
.role(UserRole::Developer);

/// Download some files and folders of a backup.
pub const PACK_FILES: Endpoint<BackupNames, BackupArchiveQuery, (), Octets> = Endpoint::get(
    "/v1/applications/{application}/services/{service}/backups/{number}/archive",
    "download the files",
    "Download some files and folders from a backup of a directory, as a tar archive that is compressed with gzip",
)
.long_running()
.role(UserRole::Developer);

/// Restore some files and folders of a backup.
pub const RESTORE_FILES: Endpoint<BackupNames, NoQuery, Json<RestoreFilesRequest>, Json<FilesRestored>> =
    Endpoint::post(
        "/v1/applications/{application}/services/{service}/backups/{number}/restore-files",
        "restore the files",
        "Back up a directory, and then restore some of its files and folders; all other files stay as they are",
    )
    .waits_up_to(RESTORE_TIMEOUT)
    .role(UserRole::Developer);

/// The query of [`LIST_FILES`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupListingQuery {
    /// The folder to list; the whole directory if omitted.
    #[serde(default)]
    pub path: String,
    /// `true` lists the folder's own files and folders, instead of all files below it.
    #[serde(default)]
    pub shallow: bool,
}

/// The query of [`READ_FILE`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupFileQuery {
    /// The path of the file.
    #[serde(default)]
    pub path: String,
}

/// The query of [`PACK_FILES`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupArchiveQuery {
    /// The paths of the files and folders, separated by `%00`.
    #[serde(default)]
    pub paths: String,
}

/// The files of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupListing {
    /// The first 100,000 entries, sorted by path.
    pub entries: Vec<BackupEntry>,
    /// The number of all entries, including those that are not listed.
    pub total: usize,
}

/// A file or a folder in a backup.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct BackupEntry {
    /// The path below the directory. Bytes that are not UTF-8 are replaced.
    pub path: String,
    /// The type of the entry.
    pub kind: BackupEntryKind,
    /// The size in bytes; 0 unless it is a file.
    pub size: u64,
    /// When it was last changed.
    pub modified: Timestamp,
}

/// The type of an entry in a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BackupEntryKind {
    /// A folder.
    Folder,
    /// A regular file.
    File,
    /// A symbolic link.
    Link,
    /// A named pipe or a device.
    Special,
}

/// A request to restore some files and folders.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreFilesRequest {
    /// The paths of the files and folders.
    pub paths: Vec<String>,
}

/// The result of restoring some files and folders.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FilesRestored {
    /// The number of restored files and links.
    pub files: u64,
    /// The number of the backup that was made first. It is kept for a week.
    pub backup_before: u64,
    /// The requested paths that existed before, and can be restored from that backup.
    pub replaced: Vec<String>,
}
