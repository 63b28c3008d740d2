//! Directories and files of the package that persist across versions (`application.keep`).
//!
//! They are stored in an ordinary directory service, [`SERVICE`], under their own paths. So placement, backups,
//! restores and moves need not know about them. An absolute path is in an image, and becomes a volume.
//!
//! To read how a path is first kept, read `pacemaker/core/src/kept_paths.rs`, which stops the instances that
//! wrote to it, and then `heart/src/instances/keep.rs`, which carries their files over.

use std::collections::BTreeSet;
use std::path::Path;

use derive_more::{Display, Into};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::FILESYSTEM;
use super::image_path::absolute_path;
use crate::application::{HOME, Program, ServiceSpec, VersionSpec};
use crate::digest::Digest;
use crate::id::{InstanceId, InstanceTypeName, PluginName, ServiceName};
use crate::time::Timestamp;

/// The usual extensions of SQLite databases.
pub const SQLITE_EXTENSIONS: [&str; 3] = [".sqlite3", ".sqlite", ".db"];

/// The name of the directory service that stores kept paths.
pub const SERVICE: &str = "kept";

/// The key in a manifest, as notices name it.
pub const KEY: &str = "application.keep";

/// The directory in [`SERVICE`] in which files are collected before they are moved into place.
pub const STAGE: &str = ".pm-carrying";
/// The directory of the store into which the heart puts the files of earlier instances.
pub const EARLIER_FILES: &str = ".pm-earlier";

/// The route of a heart that takes an application's ID and paths, and returns the [`FileVersion`]s there.
pub const FILE_VERSIONS: &str = "/v1/heart/file-versions";
/// The route of a heart that takes the instances of two releases, and returns the changed files that kept paths hide.
pub const HIDDEN_FILES: &str = "/v1/heart/hidden-files";
/// The route of a heart that takes an instance's ID, and returns the paths that would keep its databases and keys.
pub const DATA_PATHS: &str = "/v1/heart/data-paths";

/// The ending of a stored path that is a file although its name has no extension.  
const FILE_MARK: &str = "/.";

/// The most kept paths of one version. Each is a mount in every sandbox; real applications need fewer than ten.
pub const PATHS_MAX: usize = 64;

/// The longest kept path, in bytes. Every version in the replicated state stores its kept paths.
const PATH_MAX_BYTES: usize = 255;

/// The cost of keeping files, for notices.
pub const COST_NOTICE: &str = "all instances run on one machine, and requests wait during each deployment";

/// A path below the application's directory, without `.`, `..` or a leading slash; or an absolute one in an image.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema, Display, Into)]
#[serde(into = "String")]
#[display("{}", _0.trim_end_matches(FILE_MARK))]
pub struct KeptPath(String);

/// Why a path cannot be kept.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum KeepError {
    #[error("the application's whole directory cannot be kept: name the directories that have data")]
    Everything,
    #[error("only paths below {0} can be kept: write one such as `data`, without `..`")]
    Outside(String),
    #[error("patterns and variables are not expanded: name the directory or the file")]
    Pattern,
    #[error("directories are separated by `/`, not by a backslash")]
    Backslash,
    #[error("these look like several paths: list them one by one")]
    Several,
    #[error("a path can have at most {PATH_MAX_BYTES} bytes, no control characters, and no spaces around `/`")]
    Unusable,
    #[error("the name `{STAGE}` is reserved")]
    Reserved,
    #[error("at most {PATHS_MAX} paths can be kept: keep a directory that contains them")]
    TooMany,
    #[error("kept paths are stored in a directory `{SERVICE}`, but another service has this name")]
    NameTaken,
    #[error("`filesystemlinker` links `{0}`: keep exactly this path, or one outside of it")]
    Linked(String),
    #[error("an image keeps directories by their absolute paths, such as `/srv`: not `/`, `/dev`, `/proc` or `/sys`")]
    NotInImage,
    #[error(
        "no instance is known to have written a file `{0}`: run `pm keep` once it exists, or add a slash if it \
         is a directory"
    )]
    FileInImage(String),
    #[error("volumes are stored in a directory `image-volumes`, but another service has this name")]
    VolumesNameTaken,
}

impl KeptPath {
    /// Reads any usual spelling, such as `./data/`, `~/data` or `/app/data`. `home` is the application's directory.
    ///
    /// # Errors
    /// If it is not a single path below `home`.
    pub fn parse(text: &str, home: &str) -> Result<Self, KeepError> {
        let text = text.trim();
        if text.len() > PATH_MAX_BYTES || text.contains(char::is_control) {
            return Err(KeepError::Unusable);
        } else if text.contains(['*', '?', '$']) {
            return Err(KeepError::Pattern);
        } else if text.contains('\\') {
            return Err(KeepError::Backslash);
        } else if text.contains(", ") {
            return Err(KeepError::Several);
        }

        let outside = || KeepError::Outside(home.to_owned());
        let start = if text.starts_with('/') { home } else { "~" };
        let relative = match Path::new(text).strip_prefix(start) {
            Ok(below) => below.to_str().unwrap_or_default(),
            Err(_) if text.starts_with('/') => return Err(outside()),
            Err(_) => text,
        };

        let names: Vec<&str> = relative.split('/').filter(|name| !["", "."].contains(name)).collect();
        match names.first() {
            None => return Err(KeepError::Everything),
            Some(&STAGE) => return Err(KeepError::Reserved),
            // The paths in the next two cases would be read as another path the next time.
            Some(&"~") => return Err(outside()),
            Some(_) if names.iter().any(|name| name.trim() != *name) => {
                return Err(KeepError::Unusable);
            }
            Some(_) if names.contains(&"..") => return Err(outside()),
            Some(_) => {}
        }

        let mut path = Self(names.join("/"));
        if text.ends_with('/') && !path.is_directory() {
            path.0.push('/');
        }
        Ok(path)
    }

    /// Reads the absolute path of a directory or an SQLite database in an image.
    ///
    /// # Errors
    /// If it cannot be a volume, or looks like another file.
    pub fn in_image(text: &str) -> Result<Self, KeepError> {
        if text.contains(['*', '?', '$']) {
            return Err(KeepError::Pattern);
        }

        let path = Self(absolute_path(text).ok_or(KeepError::NotInImage)?);
        if ["/dev", "/proc", "/sys"].iter().any(|reserved| path.path().starts_with(reserved)) {
            Err(KeepError::NotInImage)
        } else if path.is_directory() {
            Ok(path)
        } else if text.ends_with('/') {
            Ok(Self(format!("{path}/")))
        } else if path.is_database() {
            Ok(path)
        } else {
            Err(KeepError::FileInImage(path.0))
        }
    }

    /// Like [`Self::in_image`], but for a path that is known to be a database if it has an extension.
    ///
    /// # Errors
    /// If it cannot be a volume.
    pub fn found_in_image(text: &str) -> Result<Self, KeepError> {
        match Self::in_image(text) {
            Err(KeepError::FileInImage(path)) => Ok(Self(path)),
            other => other,
        }
    }

    /// The same path as a file, whatever its name is.
    #[must_use]
    pub fn to_file(&self) -> Self {
        let mark = if self.path().extension().is_some() { "" } else { FILE_MARK };
        Self(format!("{}{mark}", self.path().display()))
    }

    /// True for a file whose name alone would make it a directory.
    pub fn is_marked_as_file(&self) -> bool {
        self.0.ends_with(FILE_MARK)
    }

    /// True for a path in an image.
    pub fn is_in_image(&self) -> bool {
        self.0.starts_with('/')
    }

    /// True for a file with the name of an SQLite database.
    pub fn is_database(&self) -> bool {
        SQLITE_EXTENSIONS.iter().any(|ending| self.0.ends_with(ending))
    }

    /// The path from the top of the package or image.
    pub fn relative(&self) -> &Path {
        Path::new(self.0.trim_end_matches(FILE_MARK).trim_matches('/'))
    }

    /// The path without a slash at its end.
    pub fn path(&self) -> &Path {
        Path::new(self.0.trim_end_matches(FILE_MARK).trim_end_matches('/'))
    }

    /// True if it is created as a directory when nothing exists there: it ends with a slash, or has no extension
    /// and is not known to be a file.
    pub fn is_directory(&self) -> bool {
        let is_file = self.path().extension().is_some() || self.0.ends_with(FILE_MARK);
        self.0.ends_with('/') || !is_file
    }

    /// True if `other` is this path, or is below it.
    pub fn covers(&self, other: &Self) -> bool {
        other.path().starts_with(self.path())
    }

    /// True if a volume at this path would hide `kept`, because `kept` is a file of an image below this path.
    pub fn hides(&self, kept: &Self) -> bool {
        kept.is_in_image() && !kept.is_directory() && self.covers(kept) && !kept.covers(self)
    }

    /// True if one of `kept` covers this path.
    pub fn is_in(&self, kept: &[Self]) -> bool {
        kept.iter().any(|kept_path| kept_path.covers(self))
    }
}

impl TryFrom<String> for KeptPath {
    type Error = KeepError;

    fn try_from(text: String) -> Result<Self, KeepError> {
        Self::parse(&text, HOME)
    }
}

impl<'de> Deserialize<'de> for KeptPath {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = String::deserialize(deserializer)?;
        let text = stored.trim_end_matches(FILE_MARK);
        let path = if text.starts_with('/') { Self::found_in_image(text) } else { Self::parse(text, HOME) };
        let path = path.map_err(serde::de::Error::custom)?;
        Ok(if text == stored { path } else { path.to_file() })
    }
}

/// Lists paths for a message: "`data`, `db.sqlite3`".
pub fn describe(paths: &[KeptPath]) -> String {
    let items: Vec<String> = paths.iter().map(|path| format!("`{path}`")).collect();
    items.join(", ")
}

/// The notice about paths that are kept because a node has found data there.
pub fn describe_found(paths: &[KeptPath], instead_of: &[KeptPath]) -> String {
    let paths = describe(paths);
    if instead_of.is_empty() {
        format!("keeping {paths}, where the application stores data")
    } else {
        format!("keeping {paths}, which the application has created, instead of {}", describe(instead_of))
    }
}

impl VersionSpec {
    /// Reads a path of `pm keep`. If only some types have images, the absolute paths are theirs.
    ///
    /// # Errors
    /// If it cannot be kept.
    pub fn parse_kept_path(&self, text: &str) -> Result<KeptPath, KeepError> {
        let image_count = self.images().count();
        let has_only_images = image_count == self.instance_types.len();
        let is_image_path = image_count > 0 && text.starts_with('/');

        if has_only_images || is_image_path {
            KeptPath::in_image(text)
        } else {
            KeptPath::parse(text, self.home.as_deref().unwrap_or(HOME))
        }
    }

    /// The paths that a node has found, without those that are already kept, or cannot be.
    pub fn unkept_among(&self, found: &BTreeSet<String>) -> Vec<KeptPath> {
        let parse = |text: &String| {
            if text.starts_with('/') { KeptPath::found_in_image(text) } else { self.parse_kept_path(text) }
        };

        found.iter().filter_map(|text| parse(text).ok()).filter(|path| !path.is_in(&self.keep)).collect()
    }

    /// True if a kept path or a volume covers the `path` of some [`UnkeptFiles`].
    pub fn persists(&self, written: &str) -> bool {
        let written = Path::new(written);
        if written.is_absolute() {
            return self.images().any(|image| image.has_volume_for(written));
        }

        let has_package = self.images().count() < self.instance_types.len();
        has_package && self.keep.iter().any(|kept| written.starts_with(kept.path()))
    }

    /// Keeps more paths, and adds the service that stores them. If it is the first directory, all types become
    /// exclusive unless they may overlap. `keep` takes over from a `filesystemlinker` for the same path.
    ///
    /// # Errors
    /// If the paths conflict with the rest of the version, which may have been changed by then.
    pub fn add_kept_paths(&mut self, paths: &[KeptPath]) -> Result<(), KeepError> {
        let kept_before = self.keep.clone();
        for path in paths {
            if path.is_in_image() {
                self.add_volume(path)?;
            }
            if !path.is_in(&self.keep) {
                self.remove_linker_command(path)?;
                self.keep.retain(|kept| !path.covers(kept));
                self.keep.push(path.clone());
            }
        }

        if self.keep.len() > PATHS_MAX {
            return Err(KeepError::TooMany);
        }

        let added = Vec::from_iter(self.keep.iter().filter(|kept| !kept_before.contains(kept)).cloned());
        self.end_unsafe_overlap(&added);
        if self.keep.iter().all(KeptPath::is_in_image) || self.add_directory(SERVICE) {
            Ok(())
        } else {
            Err(KeepError::NameTaken)
        }
    }

    /// Stops keeping a path, whether it is a volume or not.
    pub fn remove_kept_path(&mut self, path: &KeptPath) {
        self.keep.retain(|kept| kept.path() != path.path());
        for spec in &mut self.instance_types {
            if let Program::Image(image) = &mut spec.runtime.program {
                image.volumes.retain(|volume| Path::new(&volume.path) != path.path());
            }
        }
    }

    /// Adds a directory service of the platform, unless it exists. If it is the first directory, all types become
    /// exclusive unless they may overlap. Returns false if another kind of service has the name.
    pub(crate) fn add_directory(&mut self, name: &'static str) -> bool {
        if let Some(service) = self.services.iter().find(|service| service.name.as_str() == name) {
            return service.is_directory();
        }

        if !self.services.iter().any(ServiceSpec::is_directory) {
            for instance_type in &mut self.instance_types {
                instance_type.exclusive |= instance_type.overlap.is_none();
            }
        }
        self.services.push(directory_service(name));
        true
    }

    /// Removes the command of a `filesystemlinker` for a path. It would delete the kept files to make its link.
    fn remove_linker_command(&mut self, path: &KeptPath) -> Result<(), KeepError> {
        let linked_path = |command: &str| {
            let (quoted, _) = command.strip_prefix("[ -L ")?.split_once(" ] || { mkdir")?;
            KeptPath::parse(quoted.trim_matches('\''), HOME).ok()
        };

        for script in self.instance_types.iter_mut().flat_map(|spec| &mut spec.startup) {
            let commands = &mut script.commands;
            commands.retain(|command| linked_path(command).is_none_or(|link| link.path() != path.path()));

            let conflict = commands
                .iter()
                .filter_map(|command| linked_path(command))
                .find(|link| link.covers(path) || path.covers(link));
            if let Some(link) = conflict {
                return Err(KeepError::Linked(link.0));
            }
        }
        Ok(())
    }
}

fn directory_service(name: &'static str) -> ServiceSpec {
    ServiceSpec::new(
        ServiceName::parse(name).expect("the name is valid"),
        PluginName::parse(FILESYSTEM).expect("the name is valid"),
    )
}

/// The kept paths of a process, in its node's assignment.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AssignedKeep {
    /// The name of the directory that stores them, as in [`directory_name`](crate::assignment::directory_name).
    pub directory: String,
    /// The paths.
    pub paths: Vec<KeptPath>,
    /// The kept paths whose files must first be carried over from `writers`, unless that has been done.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub carried: Vec<KeptPath>,
    /// The paths of new volumes for which `writers` are being stopped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub carried_volumes: Vec<String>,
    /// The instances that wrote to these paths before they were kept.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub writers: Vec<InstanceId>,
    /// The instance whose version of a file is used if several have written it.
    pub preferred: Option<InstanceId>,
    /// The kept directories of the previous release that become volumes, until the update has ended.
    pub inheritance: Option<Inheritance>,
}

/// Kept directories whose files the volumes with the same names start with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Inheritance {
    /// The name of the directory that stores them.
    pub directory: String,
    /// The paths.
    pub paths: Vec<KeptPath>,
}

/// Files that an instance has written where they do not persist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnkeptFiles {
    /// The directory or file that would have to be kept, as `pm keep` takes it: absolute in an image.
    pub path: String,
    /// The size of the files in bytes.
    pub bytes: u64,
}

/// A file as one instance has written it. An SQLite database includes its log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileVersion {
    /// The path from the top of the package or image.
    pub path: String,
    /// The instance's type if it runs an image, because each type gets its own volume.
    pub owner: Option<InstanceTypeName>,
    /// The instance, which may have been removed.
    pub instance: InstanceId,
    /// The size in bytes.
    pub bytes: u64,
    /// The time of the last write.
    pub modified: Timestamp,
    /// Tells different contents apart.
    pub fingerprint: Digest,
}
