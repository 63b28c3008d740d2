//! A destination with neighbours that must not change.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use package::{Limits, UnpackError, unpack};

/// A destination with neighbours that must not change.
pub(super) struct GuardedDir {
    temp: tempfile::TempDir,
    before: BTreeMap<PathBuf, String>,
}

impl GuardedDir {
    pub(super) fn new() -> Self {
        let temp = tempfile::tempdir().unwrap();
        let neighbour = temp.path().join("neighbour");
        fs::create_dir(&neighbour).unwrap();
        fs::write(neighbour.join("file"), "precious").unwrap();
        fs::write(temp.path().join("x"), "precious").unwrap();
        symlink("neighbour", temp.path().join("link")).unwrap();
        let before = audit(temp.path());
        Self { temp, before }
    }

    pub(super) fn destination(&self) -> PathBuf {
        self.temp.path().join("out")
    }

    pub(super) fn check_outside(&self) {
        let mut after = audit(self.temp.path());
        after.retain(|path, _| !path.starts_with("out"));
        assert_eq!(after, self.before);
        for path in ["/tmp/escaped", "/escaped", "/etc/escaped"] {
            assert!(!Path::new(path).exists(), "{path}");
        }
    }

    /// Checks that the unpacked entries are those that GNU tar lists, and that none has a special mode bit.
    pub(super) fn check_inside(&self, bytes: &[u8]) {
        let root = self.destination();
        let mut names = BTreeSet::new();
        for path in audit(&root).keys() {
            names.insert(path.clone());
            let mode = fs::symlink_metadata(root.join(path)).unwrap().mode();
            assert_eq!(mode & 0o7000, 0);
        }

        let archive = self.temp.path().join("archive.tar");
        fs::write(&archive, bytes).unwrap();
        let output =
            Command::new("tar").args(["--list", "--quoting-style=literal", "-f"]).arg(&archive).output().unwrap();
        let listed: BTreeSet<PathBuf> = String::from_utf8(output.stdout)
            .unwrap()
            .lines()
            .flat_map(|line| {
                let path: PathBuf = Path::new(line)
                    .components()
                    .filter(|component| matches!(component, std::path::Component::Normal(_)))
                    .collect();
                path.ancestors().map(Path::to_owned).collect::<Vec<_>>()
            })
            .filter(|path| !path.as_os_str().is_empty())
            .collect();

        assert_eq!(names, listed);
    }
}

/// Describes everything below `root` by its kind, mode and content.
pub(super) fn audit(root: &Path) -> BTreeMap<PathBuf, String> {
    let mut entries = BTreeMap::new();
    let mut unvisited = vec![root.to_owned()];
    while let Some(directory) = unvisited.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            let metadata = fs::symlink_metadata(&path).unwrap();
            let kind = metadata.file_type();
            let content = if kind.is_file() {
                format!("{:?}", common::digest::Digest::of(&fs::read(&path).unwrap()))
            } else if kind.is_symlink() {
                fs::read_link(&path).unwrap().display().to_string()
            } else {
                unvisited.push(path.clone());
                "directory".to_owned()
            };
            let relative = path.strip_prefix(root).unwrap().to_owned();
            entries.insert(relative, format!("{:o} {content}", metadata.mode()));
        }
    }

    entries
}

/// Expects a refusal that leaves nothing inside and changes nothing outside.
pub(super) fn assert_refused(bytes: &[u8], name: &str) -> UnpackError {
    let guarded = GuardedDir::new();
    let result = unpack(bytes, &guarded.destination(), &Limits::default());
    guarded.check_outside();
    assert!(!guarded.destination().exists(), "{name}");
    match result {
        Ok(_) => panic!("{name} was taken"),
        Err(error) => error,
    }
}
