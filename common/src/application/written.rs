//! The rule that the settings, uploads and records which an application writes are not dropped without a decision.
//!
//! To read how it works, start with `heart/src/instances/keep/user_data.rs`, which finds these files. A job keeps them
//! where that is safe (`pacemaker/views/src/kept_paths/written.rs`). Every change that would drop them, or start a
//! second instance without them, is decided in `pacemaker/views/src/definition/dropped_files.rs`. The files that are
//! dropped all the same are announced by `pacemaker/views/src/kept_paths/set_aside.rs`.

use std::path::Path;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::keep::{KeptPath, describe};
use crate::id::{ApplicationId, InstanceId, NodeId};
use crate::text::shell_word;

/// The variable with the paths that a user has decided to drop, separated by commas. The decision is a variable so that
/// it also holds for pushes and connected repositories, which cannot be asked.
pub const DISPOSABLE_PATHS: &str = "PAASMAKER_DISPOSABLE_PATHS";

/// The code of a refusal to drop files, and the name of the warning that asks about them.
pub const FILES_NOT_KEPT: &str = "files_not_kept";

/// Response header: the job that a request waits for while written files are kept, in words.
pub const NOTICE_HEADER: &str = "pm-notice";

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
    /// One written file for each irreplaceable directory, which a question names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub examples: Vec<String>,
    /// Some new files from after the start that look neither like data nor like a cache.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unrecognized: Vec<String>,
    /// The databases and keys that cannot be kept, because their copy does not fit on the disk.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub too_large: Vec<KeptPath>,
}

impl WrittenData {
    /// True if keeping the file at a path would break it.
    pub fn is_unlinkable(&self, path: &str) -> bool {
        self.unlinkable.iter().any(|file| file.to_string() == path)
    }

    /// The paths at or below `path` whose files a new instance may be unable to make again.
    pub fn possible_data_at(&self, path: &str) -> Vec<String> {
        let irreplaceable = self.irreplaceable.iter().map(|data| data.path().display().to_string());
        irreplaceable
            .chain(self.unrecognized.iter().cloned())
            .filter(|data| Path::new(data).starts_with(path))
            .collect()
    }
}

/// The data of a removed instance that its node still has, and that no kept path has received.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RetainedData {
    /// The application of the instance.
    pub application: ApplicationId,
    /// The instance.
    pub instance: InstanceId,
    /// The irreplaceable paths.
    pub paths: Vec<KeptPath>,
}

/// The data that an application has left on a node, because an instance was replaced without it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SetAsideFiles {
    /// The instance that has written the files.
    pub instance: InstanceId,
    /// The node that has them.
    pub node: NodeId,
    /// Their paths.
    pub paths: Vec<KeptPath>,
    /// The way to get them back.
    pub recovery: FileRecovery,
}

/// The ways to get back files that were set aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FileRecovery {
    /// `pm keep` brings them back.
    Keep,
    /// `pm keep` brings them back once their node is up and not drained.
    KeepWhenNodeReturns,
    /// The application keeps its files on another node, so an administrator must copy them.
    Copy,
}

impl SetAsideFiles {
    /// Names the files, and the command that brings them back. `application` is the argument that names their owner.
    pub fn describe(&self, application: &str) -> String {
        let Self { instance, node, paths, recovery } = self;
        let arguments: Vec<String> = paths.iter().map(|path| path_argument(&path.to_string())).collect();
        let command = format!("`pm keep {application} {} --from {instance}`", arguments.join(" "));

        let advice = match recovery {
            FileRecovery::Keep => format!("{command} brings them back"),
            FileRecovery::KeepWhenNodeReturns => {
                format!("once that node is up and not drained, {command} brings them back")
            }
            FileRecovery::Copy => format!(
                "the kept files are on another node, so copy them from `retained/{instance}` below the data directory \
                 of node {node}"
            ),
        };
        format!(
            "the running instances lack the files that instance {instance} wrote to {}. They are set aside on node \
             {node} for up to a week: {advice}",
            describe(paths)
        )
    }
}

/// A path as an argument of `pm keep`.
pub fn path_argument(path: &str) -> String {
    let prefix = if path.starts_with('-') { "./" } else { "" };
    shell_word(&format!("{prefix}{path}"))
}
