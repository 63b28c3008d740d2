//! Packing in parts, and making trees of them.

mod updates;

use std::fs::{File, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, SystemTime};

use tempfile::TempDir;

use super::*;
use crate::{ArchiveKind, Assembly, Limits, Sharing, UnpackError, assemble, extract, unpack};

const EDITED: &str = "src/3/40";

/// A built project of several parts, the archives of its parts, and their extracted copies.
struct Project(TempDir);

impl Project {
    fn new() -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        for number in 0..900 {
            let top = if number < 600 { "src" } else { "node_modules" };
            let path = project.path(&format!("code/{top}/{}/{}", number / 100, number % 100));
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{number:04}").repeat(2000)).unwrap();
        }
        symlink("src/0/0", project.path("code/link")).unwrap();
        fs::set_permissions(project.path("code/src/1/1"), Permissions::from_mode(0o750)).unwrap();
        project
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Packs the project to an empty directory.
    fn pack(&self, known: &KnownParts) -> PackedParts {
        self.pack_contents(&self.list(), known).0
    }

    /// Lists the project when all of its stamps are reliable.
    fn list(&self) -> Contents {
        wait_until(SystemTime::now() + Duration::from_millis(50));
        Contents::from_build(&self.path("code")).unwrap()
    }

    /// Also returns the number of bytes that were read.
    fn pack_contents(&self, contents: &Contents, known: &KnownParts) -> (PackedParts, u64) {
        host::remove_if_present(&self.path("archives")).unwrap();
        fs::create_dir(self.path("archives")).unwrap();
        let read_bytes = AtomicU64::new(0);
        let progress = |bytes| {
            read_bytes.fetch_max(bytes, Ordering::Relaxed);
        };

        let packed = contents.pack_parts(&self.path("archives"), known, &progress).unwrap();
        (packed, read_bytes.into_inner())
    }

    /// Extracts the new parts, and makes a tree of all.
    fn assemble(&self, parts: &[PackageReference], name: &str, sharing: Sharing) -> Result<PathBuf, UnpackError> {
        let extracted: Vec<PathBuf> = parts.iter().map(|part| self.extract(part)).collect();
        let assembly = Assembly { parts: &extracted, prefix: "", owner: None, deployed: SystemTime::now(), sharing };
        assemble(&assembly, &self.path(name), &Limits::default()).map(|_| self.path(name))
    }

    fn extract(&self, part: &PackageReference) -> PathBuf {
        let directory = self.path(part.digest.as_str());
        if !directory.exists() {
            let archive = File::open(self.path("archives").join(part.digest.as_str())).unwrap();
            extract(archive, &directory, ArchiveKind::Part { owner: None, time: None }, &Limits::default()).unwrap();
        }
        directory
    }
}

fn run(directory: &Path, script: &str) {
    let status = Command::new("sh").args(["-ec", script]).current_dir(directory).status().unwrap();
    assert!(status.success(), "{script}");
}

fn wait_until(time: SystemTime) {
    while let Ok(remaining) = time.duration_since(SystemTime::now()) {
        thread::park_timeout(remaining);
    }
}

/// A line for each entry of a tree: its path and mode, and the content and time of a file or the target of a link.
fn describe(root: &Path, directory: &Path) -> Vec<String> {
    let mut lines = Vec::new();
    for entry in fs::read_dir(root.join(directory)).unwrap() {
        let entry = entry.unwrap();
        let path = directory.join(entry.file_name());
        let metadata = entry.metadata().unwrap();

        let details = if metadata.is_dir() {
            lines.extend(describe(root, &path));
            String::new()
        } else if metadata.is_symlink() {
            fs::read_link(entry.path()).unwrap().display().to_string()
        } else {
            format!("{} {}", metadata.mtime(), fs::read_to_string(entry.path()).unwrap())
        };
        lines.push(format!("{} {:o} {details}", path.display(), metadata.mode()));
    }

    lines.sort();
    lines
}

#[test]
fn parts_give_the_same_tree_as_one_archive() {
    let project = Project::new();
    Contents::from_build(&project.path("code")).unwrap().pack(&project.path("whole"), &|_| {}).unwrap();
    unpack(File::open(project.path("whole")).unwrap(), &project.path("expected"), &Limits::default()).unwrap();

    let parts = project.pack(&KnownParts::default()).list.parts;

    assert!(parts.len() >= 4, "{parts:?}");
    let expected = describe(&project.path("expected"), Path::new(""));
    for (name, sharing) in [("linked", Sharing::Link), ("copied", Sharing::Copy)] {
        let tree = project.assemble(&parts, name, sharing).unwrap();
        assert!(describe(&tree, Path::new("")) == expected, "{name}");
    }
}

#[test]
fn change_that_keeps_the_size_and_the_time_of_a_file_packs_only_its_part() {
    let project = Project::new();
    let before = project.pack(&KnownParts::default());
    let old_tree = project.assemble(&before.list.parts, "old", Sharing::Link).unwrap();

    let edited = project.path("code").join(EDITED);
    let modified = edited.metadata().unwrap().modified().unwrap();
    fs::write(&edited, "edit".repeat(2000)).unwrap();
    File::open(&edited).unwrap().set_modified(modified).unwrap();
    // Each build changes the times of directories.
    File::open(project.path("code/src/0")).unwrap().set_modified(modified + Duration::from_secs(60)).unwrap();
    let after = project.pack(&before.known);

    assert_eq!(fs::read_dir(project.path("archives")).unwrap().count(), 1);
    let new_tree = project.assemble(&after.list.parts, "new", Sharing::Link).unwrap();
    assert!(fs::read_to_string(new_tree.join(EDITED)).unwrap().starts_with("edit"));
    assert!(fs::read_to_string(old_tree.join(EDITED)).unwrap().starts_with("0340"));
    let inode = |tree: &Path| tree.join("node_modules/7/7").metadata().unwrap().ino();
    assert_eq!(inode(&old_tree), inode(&new_tree));
    assert_eq!(after.list, project.pack(&KnownParts::default()).list);
}

#[test]
fn files_with_unchanged_stamps_are_not_read_again() {
    let project = Project::new();
    let before = project.pack(&KnownParts::default());

    let (after, read_bytes) = project.pack_contents(&project.list(), &before.known);

    assert_eq!(read_bytes, 0);
    assert_eq!(after, before);
}

#[test]
fn file_that_was_changed_just_before_its_listing_is_read_again() {
    let project = Project::new();
    let mut early = project.list();
    early.listed = project.path("code").join(EDITED).metadata().unwrap().modified().unwrap();
    let (before, _) = project.pack_contents(&early, &KnownParts::default());

    let (after, read_bytes) = project.pack_contents(&project.list(), &before.known);

    assert!(read_bytes > 0);
    assert_eq!(after.list, before.list);
}

#[test]
fn changes_that_touch_no_file_are_packed() {
    let project = Project::new();
    let mut known = project.pack(&KnownParts::default()).known;

    for change in ["chmod 700 src/2", "mv src/2 src/2b", "mkdir src/3/empty", "rm src/4/4", "ln -sfn other link"] {
        run(&project.path("code"), change);
        let packed = project.pack(&known);

        assert_eq!(packed.list, project.pack(&KnownParts::default()).list, "after `{change}`");
        known = packed.known;
    }
}

#[test]
fn writing_to_a_copied_tree_changes_no_other_tree() {
    let project = Project::new();
    let parts = project.pack(&KnownParts::default()).list.parts;
    let copied = project.assemble(&parts, "copied", Sharing::Copy).unwrap();

    fs::write(copied.join(EDITED), "overwritten").unwrap();

    let linked = project.assemble(&parts, "linked", Sharing::Link).unwrap();
    assert!(fs::read_to_string(linked.join(EDITED)).unwrap().starts_with("0340"));
}

#[test]
fn part_cannot_write_through_a_link_of_another_part_or_repeat_its_paths() {
    let project = Project(tempfile::tempdir().unwrap());
    fs::create_dir_all(project.path("code/up")).unwrap();
    fs::write(project.path("code/up/escaped"), "text").unwrap();
    let with_file = project.pack(&KnownParts::default()).list.parts.remove(0);
    project.extract(&with_file);

    fs::remove_dir_all(project.path("code/up")).unwrap();
    symlink("..", project.path("code/up")).unwrap();
    let with_link = project.pack(&KnownParts::default()).list.parts.remove(0);

    for parts in [[with_link, with_file.clone()], [with_file.clone(), with_file]] {
        let error = project.assemble(&parts, "tree", Sharing::Link).unwrap_err();

        assert!(matches!(error, UnpackError::Refused { .. }), "{error}");
        assert!(!project.path("tree").exists() && !project.path("escaped").exists());
    }
}

#[test]
fn tree_on_another_disk_gets_copies_in_place_of_links() {
    let project = Project::new();
    let parts = project.pack(&KnownParts::default()).list.parts;
    let other_disk = tempfile::tempdir_in("/dev/shm").unwrap();
    symlink(other_disk.path(), project.path("other")).unwrap();

    let copied = project.assemble(&parts, "other/tree", Sharing::Link).unwrap();

    let linked = project.assemble(&parts, "linked", Sharing::Link).unwrap();
    assert!(describe(&copied, Path::new("")) == describe(&linked, Path::new("")));
    assert_eq!(copied.join(EDITED).metadata().unwrap().nlink(), 1);
}
