//! Volumes: the persistent directories of images.
//!
//! Each is a subdirectory of one ordinary directory service, [`VOLUMES`]. So placement, backups, restores and moves
//! need not know about them.

use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ImageConfig, ImageSpec};
use crate::application::image_path::{PATH_MAX_BYTES, absolute_path};
use crate::application::keep::{KeepError, KeptPath};
use crate::application::{Program, VersionSpec};
use crate::id::InstanceTypeName;
use crate::text::is_alphanumeric_or;

/// The name of the directory service with the volumes of an application.
pub const VOLUMES: &str = "image-volumes";

/// The most volumes of one type. Each is a mount; real images have fewer than ten.
pub const VOLUMES_MAX: usize = 64;

/// Directories that images declare as volumes only for speed. Keeping them would tie the application to one machine.
const DISPOSABLE_DIRECTORIES: [&str; 6] = ["/tmp", "/run", "/var/tmp", "/var/run", "/var/log", "/var/cache"];

/// A persistent directory of an image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Volume {
    /// The name of its directory in the service. Types that use the same name share their files.
    pub name: String,
    /// The volume's path in the image.
    pub path: String,
    /// True if the path is a link to the file with the same name in the directory.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_file: bool,
}

/// True for a volume of an image that does not persist unless the manifest lists it.
pub fn is_disposable(path: &str) -> bool {
    DISPOSABLE_DIRECTORIES.iter().any(|directory| Path::new(path).starts_with(directory))
}

impl Volume {
    /// The volume's path as `pm keep` would name it, if that is a valid kept path.
    pub fn kept_path(&self) -> Option<KeptPath> {
        let ending = if self.is_file { "" } else { "/" };
        let path = KeptPath::found_in_image(&format!("{}{ending}", self.path)).ok()?;
        Some(if self.is_file { path.to_file() } else { path })
    }

    /// True if it has the name of this kept directory.
    pub fn is_named_after(&self, path: &KeptPath) -> bool {
        let name = path.path().to_string_lossy().replace('/', "+");
        !self.is_file && path.is_directory() && !path.is_in_image() && self.name == name
    }

    /// The path of the volume's directory or its file in the service.
    pub fn stored_path(&self) -> PathBuf {
        let mut stored = PathBuf::from(&self.name);
        if self.is_file {
            stored.extend(Path::new(&self.path).file_name());
        }
        stored
    }

    /// Reads `NAME:/path`, or `/path` for a volume that only this type has.
    pub fn parse(text: &str, owner: &InstanceTypeName) -> Option<Self> {
        if text.starts_with('/') {
            let path = absolute_path(text)?;
            let name = format!("{owner}{}", path.replace('+', "%2B").replace('/', "+"));
            return Some(Self { name, path, is_file: false });
        }

        let (name, path) = text.split_once(':')?;
        let is_name = name.len() <= PATH_MAX_BYTES
            && name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && is_alphanumeric_or(name, "-_.+");
        if !is_name {
            return None;
        }

        Some(Self { name: name.to_owned(), path: absolute_path(path)?, is_file: false })
    }
}

impl ImageSpec {
    pub(crate) fn has_volume_for(&self, path: &Path) -> bool {
        self.volumes.iter().any(|volume| path.starts_with(&volume.path))
    }

    /// The volumes of the image that would lose their data, because the manifest does not mention them.
    pub fn unlisted_volumes(&self, config: &ImageConfig) -> Vec<String> {
        let listed_paths: Vec<&String> =
            self.volumes.iter().map(|volume| &volume.path).chain(&self.ephemeral).chain(self.files.keys()).collect();

        config
            .volumes()
            .filter_map(|path| absolute_path(&format!("/{path}")))
            .filter(|path| {
                !is_disposable(path) && !listed_paths.iter().any(|listed| Path::new(path).starts_with(listed))
            })
            .collect()
    }
}

impl VersionSpec {
    /// The directories among an earlier version's kept paths that its volumes start with. Only a safe update stops
    /// everything that writes to them first.
    pub fn inherited_paths(&self, earlier: &[KeptPath]) -> Vec<KeptPath> {
        let has_volume = |path: &KeptPath| {
            // Workers start only when the update has ended.
            self.instance_types
                .iter()
                .filter(|spec| !spec.standalone)
                .filter_map(|spec| spec.runtime.image())
                .flat_map(|image| &image.volumes)
                .any(|volume| volume.is_named_after(path))
        };
        let is_inherited = |path: &&KeptPath| self.backs_up && !path.is_in(&self.keep) && has_volume(path);

        earlier.iter().filter(is_inherited).cloned().collect()
    }

    /// Gives each image its own volume at a kept path, unless one of its volumes already covers the path.
    pub(crate) fn add_volume(&mut self, path: &KeptPath) -> Result<(), KeepError> {
        for spec in &mut self.instance_types {
            if let Program::Image(image) = &mut spec.runtime.program
                && !image.has_volume_for(path.path())
            {
                let volume = Volume::parse(&path.to_string(), &spec.name);
                image.volumes.extend(volume.map(|volume| Volume { is_file: !path.is_directory(), ..volume }));
                if image.volumes.len() > VOLUMES_MAX {
                    return Err(KeepError::TooMany);
                }
            }
        }

        if !self.store_volumes() {
            return Err(KeepError::VolumesNameTaken);
        }
        Ok(())
    }

    /// Adds the service that stores the volumes, if there are any. Returns false if another service has its name.
    #[must_use]
    pub fn store_volumes(&mut self) -> bool {
        self.images().all(|image| image.volumes.is_empty()) || self.add_directory(VOLUMES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volume_name_cannot_escape_its_service_directory() {
        let web = InstanceTypeName::parse("web").unwrap();
        let name = |text| Volume::parse(text, &web).map(|volume| volume.name);

        assert_eq!(name("/var/lib//data/").as_deref(), Some("web+var+lib+data"));
        assert_eq!(name("uploads:/srv").as_deref(), Some("uploads"));
        for text in ["..:/data", "a/b:/data", "/", "/a/../b", "data", "x:data", ":/data"] {
            assert_eq!(name(text), None, "{text}");
        }
    }
}
