//! The rule that the settings, uploads and records which an application writes are not dropped without a decision.
//!
//! To read how it works, start with `heart/src/instances/keep/user_data.rs`, which finds these files. A job keeps them
//! where that is safe (`pacemaker/views/src/kept_paths/written.rs`), and a change that would drop any others is
//! refused (`pacemaker/views/src/definition/dropped_files.rs`).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::keep::KeptPath;

/// The variable that chooses the rule, with the value [`KEEP`], which is the default, or [`WARN`].
pub const WRITTEN_FILES: &str = "PAASMAKER_WRITTEN_FILES";
/// The value of [`WRITTEN_FILES`] that turns the rule on.
pub const KEEP: &str = "keep";
/// The value of [`WRITTEN_FILES`] that turns the rule off.
pub const WARN: &str = "warn";

/// The variable with the paths that a user has decided to drop, separated by commas. The decision is a variable so that
/// it also holds for pushes and connected repositories, which cannot be asked.
pub const DISPOSABLE_PATHS: &str = "PAASMAKER_DISPOSABLE_PATHS";

/// The code of a refusal to drop files, and the name of the warning that asks about them.
pub const FILES_NOT_KEPT: &str = "files_not_kept";

/// The words after the name of an [unlinkable](WrittenData::unlinkable) file, in advice to keep it.
pub const UNLINKABLE_NOTE: &str = " (before you keep it, replace `__DIR__` and the like in it with absolute paths)";

/// The route of a heart that takes an instance's ID, and returns its [`WrittenData`].
pub const WRITTEN_DATA: &str = "/v1/heart/written-data";

/// The data that an instance has written outside of its kept paths. It includes no caches, logs or sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct WrittenData {
    /// The paths with settings, uploads and records that can be kept without hiding files of a release.
    pub keepable: Vec<KeptPath>,
    /// The paths with data from after the instance's start, which a new instance would not make again.
    pub irreplaceable: Vec<KeptPath>,
    /// The files of code that use their own location, as with `__DIR__`. A kept file is a link, which changes that.
    pub unlinkable: Vec<KeptPath>,
}

impl WrittenData {
    /// True if keeping the file at a path would break it.
    pub fn is_unlinkable(&self, path: &str) -> bool {
        self.unlinkable.iter().any(|file| file.to_string() == path)
    }
}
