//! The paths in the directory of one instance or one build.

use std::path::{Path, PathBuf};

/// The files that an instance has changed, in its layer.
pub(crate) const LAYER_FILES: &str = "files";

/// The directory of one instance or one build.
#[derive(Clone, Debug)]
pub(crate) struct WorkDirectory {
    root: PathBuf,
}

impl WorkDirectory {
    /// An existing directory.
    pub(crate) const fn at(root: PathBuf) -> Self {
        Self { root }
    }

    /// The directory that contains a run directory.
    pub(crate) fn from_run(run_directory: &Path) -> Self {
        Self::at(run_directory.parent().unwrap_or(run_directory).to_owned())
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// A link to the tree that the instance shares with others of its version.
    pub(crate) fn tree(&self) -> PathBuf {
        self.root.join("tree")
    }

    /// The instance's changes to the tree.
    pub(crate) fn layer(&self) -> PathBuf {
        self.root.join("layer")
    }

    pub(crate) fn partial_layer(&self) -> PathBuf {
        self.root.join("layer.partial")
    }

    /// Everything that may contain the package or the instance's own files.
    pub(crate) fn files(&self) -> [PathBuf; 7] {
        [
            self.keep_record(),
            self.code(),
            self.partial_code(),
            self.layer(),
            self.partial_layer(),
            self.tree(),
            self.temporary(),
        ]
    }

    /// The instance's own copy of the package: working directory and home of the process.
    pub(crate) fn code(&self) -> PathBuf {
        self.root.join("code")
    }

    /// The package, as seen from outside the sandbox.
    pub(crate) fn tree_or_code(&self) -> PathBuf {
        let code = self.code();
        if code.is_dir() { code } else { self.tree() }
    }

    /// The file with the size of the instance's own copy of the package, in bytes.
    pub(crate) fn package_size(&self) -> PathBuf {
        self.root.join("package-size")
    }

    pub(crate) fn partial_code(&self) -> PathBuf {
        self.root.join("code.partial")
    }

    /// All its run directories.
    pub(crate) fn runs(&self) -> [PathBuf; 3] {
        [self.keep_run(), self.startup(), self.run()]
    }

    /// The run directory of the process.
    pub(crate) fn run(&self) -> PathBuf {
        self.root.join("run")
    }

    /// The run directory of the startup commands.
    pub(crate) fn startup(&self) -> PathBuf {
        self.root.join("startup")
    }

    /// The run directory of the script that prepares kept paths.
    pub(crate) fn keep_run(&self) -> PathBuf {
        self.root.join("keep")
    }

    /// The run directory of the health check's command.
    pub(crate) fn health_run(&self) -> PathBuf {
        self.root.join("health")
    }

    /// The configuration of its image.
    pub(crate) fn image_config(&self) -> PathBuf {
        self.root.join("image.json")
    }

    pub(crate) fn has_image(&self) -> bool {
        self.image_config().exists()
    }

    /// The record of the instance's first start. Its modification time is the end of that start.
    pub(crate) fn start_marker(&self) -> PathBuf {
        self.root.join("has-started")
    }

    /// The record of the instance's removal, if its files are retained.
    pub(crate) fn retention_record(&self) -> PathBuf {
        self.root.join("retained.json")
    }

    /// An empty file that says that the instance's journal entry was damaged, so its files must be set aside.
    pub(crate) fn damage_marker(&self) -> PathBuf {
        self.root.join("damaged")
    }

    /// The record of its kept paths.
    pub(crate) fn keep_record(&self) -> PathBuf {
        self.root.join("keep.json")
    }

    /// The directory with the files that the instance has written in its package.
    pub(crate) fn written(&self) -> PathBuf {
        let code = self.code();
        if code.is_dir() { code } else { self.layer().join(LAYER_FILES) }
    }

    pub(crate) fn log(&self) -> PathBuf {
        self.root.join("log")
    }

    /// The runtime's commands, first in the PATH.
    pub(crate) fn commands(&self) -> PathBuf {
        self.root.join("bin")
    }

    pub(crate) fn temporary(&self) -> PathBuf {
        self.root.join("tmp")
    }

    /// The directories with the instance's temporary files. With an image, they are in the layer, where they or their
    /// parents could be links to the node's files. Blocks.
    pub(crate) fn all_temporary(&self) -> Vec<PathBuf> {
        let mut directories = vec![self.temporary()];
        if self.has_image() {
            let root = self.layer().join(LAYER_FILES);
            let is_real = |path: &PathBuf| {
                path.ancestors()
                    .take_while(|part| *part != root)
                    .all(|part| part.symlink_metadata().is_ok_and(|metadata| metadata.is_dir()))
            };
            let paths = ["tmp", "var/tmp"].map(|path| root.join(path));
            directories.extend(paths.into_iter().filter(is_real));
        }
        directories
    }

    /// The bytes of its temporary files. Blocks.
    pub(crate) fn temporary_size(&self) -> u64 {
        self.all_temporary().iter().map(|path| host::directory_size(path)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_files_of_an_image_are_in_its_layer_but_not_behind_links() {
        let data = tempfile::tempdir().unwrap();
        let directory = WorkDirectory::at(data.path().join("1"));
        let inside = directory.written().join("tmp");
        std::fs::create_dir_all(&inside).unwrap();
        std::fs::create_dir(data.path().join("tmp")).unwrap();
        std::os::unix::fs::symlink(data.path(), directory.written().join("var")).unwrap();
        assert_eq!(directory.all_temporary(), [directory.temporary()]);

        std::fs::write(directory.image_config(), "{}").unwrap();

        assert_eq!(directory.all_temporary(), [directory.temporary(), inside]);
    }
}
