//! Details of a backup: its set, why it was made, and how it may differ from the data.

use std::path::Path;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::time::Span;

/// Backups of all services of an application that were made together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupSet {
    /// The set's number within the application.
    pub number: u64,
    /// The number of backups that the set has if it is complete.
    pub size: usize,
    /// True if a backup of the cluster requested it.
    pub is_for_cluster: bool,
}

/// Why a backup was made that is kept for a week.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "BackupOccasion")]
pub enum BackupReason {
    /// An import followed.
    Import,
    /// The service or its application was deleted.
    Deletion,
    /// The data was cloned into another application.
    Clone,
    /// A user uploaded it.
    Upload,
    /// It was recovered from the archive, and has the data of an earlier time.
    Recovery,
    /// The release commands of new code followed. Only the cluster orders such a backup.
    #[schemars(skip)]
    Release,
}

/// The consistency of the files in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FileConsistency {
    /// All files are from the same moment. The application was frozen for this many milliseconds.
    Frozen(Span),
    /// The files were read while the application could change them, for this reason.
    Live(String),
}

impl FileConsistency {
    /// A sentence for users.
    pub fn describe(&self) -> String {
        match self {
            Self::Frozen(time) => format!("The files are of one moment: the application was frozen for {}ms.", time.0),
            Self::Live(reason) => format!(
                "The files are not of one moment, because {reason}. SQLite databases among them are intact; \
                 other databases may not be."
            ),
        }
    }
}

/// A way in which a backup differs from the data of its service.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupWarning {
    /// The file that is damaged or missing, if the warning is about a file. `.` stands for files that are not named.
    pub file: Option<String>,
    /// A sentence for users.
    pub message: String,
}

impl BackupWarning {
    /// The `file` of the warning which says that there are more bad files than a backup can name.
    pub const OTHER_FILES: &str = ".";

    /// A warning about the data of a database.
    pub fn new(message: impl Into<String>) -> Self {
        Self { file: None, message: message.into() }
    }

    /// True if this warning is, or may be, about `file` or one of its directories.
    pub fn may_concern(&self, file: &str) -> bool {
        self.file.as_deref().is_some_and(|own| own == Self::OTHER_FILES || Path::new(file).starts_with(own))
    }
}

/// What the client of a service tells the leader about a backup, in the last line of its standard error.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupReport {
    /// The consistency of the files, for a directory.
    pub consistency: Option<FileConsistency>,
    /// How the backup differs from the data.
    pub warnings: Vec<BackupWarning>,
}

impl BackupReport {
    /// The longest report, as JSON. The leader keeps only the last 2,000 bytes of standard error.
    pub const MAX_BYTES: usize = 1_900;

    /// Reads a client's last line. Only the client of a directory reports anything.
    pub fn parse(line: &str) -> Self {
        serde_json::from_str(line).unwrap_or_default()
    }
}
