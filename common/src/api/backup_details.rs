//! Details of a backup: its set, why it was made, and how consistent its files are.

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
