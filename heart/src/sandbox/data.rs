//! Directories that outlive instances and versions (`paasmaker.service.filesystem`).

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use common::assignment::{REPLACED_FILES, service_of_directory};
use common::manifest::service::{ALL_DIRECTORIES, DIRECTORIES};

use super::{Mount, chown_all};

/// The data directories of an application.
#[derive(Debug)]
pub(crate) struct DataDirectories<'a> {
    /// Their parent directory.
    pub(crate) directory: PathBuf,
    /// Their names, from [`common::assignment::directory_name`].
    pub(crate) names: &'a [String],
}

impl DataDirectories<'_> {
    /// Creates the directories that do not exist yet.
    pub(crate) fn create(&self, user: Option<u32>) -> io::Result<()> {
        for name in self.names {
            let directory = self.directory.join(name);
            fs::create_dir_all(&directory)?;
            chown_all(&directory, user)?;
        }
        Ok(())
    }

    /// Mounts all directories of the application in one place for the client of a service, including files that
    /// restores replaced. Instances do not see the replaced files.
    pub(crate) fn mount_for_client(&self, user: Option<u32>) -> io::Result<Mount> {
        let replaced = self.directory.join(REPLACED_FILES);
        fs::create_dir_all(&replaced)?;
        chown_all(&replaced, user)?;
        // The client lists the parent directory, which the umask of the systemd service would forbid.
        fs::set_permissions(&self.directory, fs::Permissions::from_mode(0o755))?;
        Ok(Mount::write(&self.directory, ALL_DIRECTORIES))
    }

    /// The mounts for a sandbox.
    pub(crate) fn mounts(&self) -> impl Iterator<Item = Mount> {
        let sandbox_path = Path::new(DIRECTORIES);
        self.names.iter().map(move |name| {
            let sandbox_path = sandbox_path.join(service_of_directory(name));
            Mount::write(self.directory.join(name), sandbox_path)
        })
    }

    /// Replaces the paths in `PM_SERVICES` with those on the node, for processes without a sandbox.
    pub(crate) fn use_host_paths(&self, environment: &mut BTreeMap<String, String>) {
        let Some(services) = environment.get_mut("PM_SERVICES") else {
            return;
        };
        for name in self.names {
            // Quoted as in JSON, because the data directory may have any name.
            let text = |path: PathBuf| serde_json::json!(path.to_string_lossy()).to_string();
            let sandbox_path = Path::new(DIRECTORIES).join(service_of_directory(name));
            let host_path = self.directory.join(name);
            *services = services.replace(&text(sandbox_path), &text(host_path));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_stay_and_are_found_with_and_without_a_sandbox() {
        let temp_dir = tempfile::tempdir().unwrap();
        let data = DataDirectories {
            directory: temp_dir.path().join("5"),
            // The first directory of this name was deleted.
            names: &["uploads@1".to_owned()],
        };

        data.create(None).unwrap();
        fs::write(temp_dir.path().join("5/uploads@1/file"), "kept").unwrap();
        data.create(None).unwrap();
        assert!(temp_dir.path().join("5/uploads@1/file").exists());

        let mounts: Vec<Mount> = data.mounts().collect();
        assert_eq!(mounts[0].inside, Path::new("/data/uploads"));

        let services = r#"{"uploads":{"directory":"/data/uploads"}}"#.to_owned();
        let mut environment = BTreeMap::from([("PM_SERVICES".to_owned(), services)]);
        data.use_host_paths(&mut environment);
        let host_path = temp_dir.path().join("5/uploads@1");
        assert!(environment["PM_SERVICES"].contains(host_path.to_str().unwrap()));
    }
}
