//! The sizes of directories.

use std::collections::HashSet;
use std::fs::{self, DirEntry};
use std::os::unix::fs::{DirEntryExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// The disk space of all files below a directory, without following links. A file with several names counts once.
pub fn directory_size(directory: &Path) -> u64 {
    SizeCounter::default().add(directory)
}

/// Measures several directories that may share files or contain each other, and counts each file once.
#[derive(Debug, Default)]
pub struct SizeCounter {
    /// The devices and inodes of the counted files that have several names.
    linked_files: HashSet<(u64, u64)>,
    added_directories: HashSet<PathBuf>,
    total: u64,
}

impl SizeCounter {
    /// Returns the disk space of the files below a directory that no earlier call has counted. Does not follow links
    /// inside it. Add inner directories before those that contain them.
    pub fn add(&mut self, directory: &Path) -> u64 {
        let Ok(metadata) = fs::metadata(directory) else { return 0 };
        let mut pending = vec![(directory.to_owned(), metadata.dev())];
        let mut bytes = 0_u64;

        while let Some((directory, device)) = pending.pop() {
            if self.added_directories.contains(&directory) {
                continue;
            }

            // Files that vanish meanwhile are skipped.
            for entry in fs::read_dir(&directory).into_iter().flatten().flatten() {
                let Some(metadata) = self.metadata_if_new(&entry, device) else { continue };
                bytes = bytes.saturating_add(metadata.blocks().saturating_mul(BLOCK_BYTES));
                if metadata.is_dir() {
                    pending.push((entry.path(), metadata.dev()));
                }
            }
        }

        self.added_directories.insert(directory.to_owned());
        self.total = self.total.saturating_add(bytes);
        bytes
    }

    /// Leaves the files below a directory out of all later calls.
    pub fn skip(&mut self, directory: &Path) {
        self.added_directories.insert(directory.to_owned());
    }

    /// The sum of all that was added.
    pub const fn total(&self) -> u64 {
        self.total
    }

    /// The metadata of an entry, unless it is another name of a counted file.
    fn metadata_if_new(&mut self, entry: &DirEntry, device: u64) -> Option<fs::Metadata> {
        // Most files of a release are links to those of the previous one, and this check needs no system call.
        if self.linked_files.contains(&(device, entry.ino())) {
            return None;
        }

        let metadata = entry.metadata().ok()?;
        let has_other_names = !metadata.is_dir() && metadata.nlink() > 1;
        let is_new = !has_other_names || self.linked_files.insert((metadata.dev(), metadata.ino()));
        is_new.then_some(metadata)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_counted_and_links_are_not_followed() {
        let temp_dir = tempfile::tempdir().unwrap();
        let [measured, other] = ["own/deep", "other"].map(|name| temp_dir.path().join(name));
        fs::create_dir_all(&measured).unwrap();
        fs::create_dir(&other).unwrap();
        fs::write(measured.join("file"), vec![1; 100_000]).unwrap();
        fs::write(other.join("file"), vec![1; 1_000_000]).unwrap();
        std::os::unix::fs::symlink(&other, measured.join("link")).unwrap();

        let size = directory_size(&temp_dir.path().join("own"));

        assert!((100_000..500_000).contains(&size), "{size}");
    }

    #[test]
    fn file_counts_for_the_first_directory_that_has_it() {
        let temp_dir = tempfile::tempdir().unwrap();
        let [first, second] = ["first", "second"].map(|name| temp_dir.path().join(name));
        fs::create_dir(&first).unwrap();
        fs::create_dir(&second).unwrap();
        fs::write(first.join("shared"), vec![1; 1_000_000]).unwrap();
        fs::hard_link(first.join("shared"), second.join("shared")).unwrap();
        fs::write(second.join("own"), vec![1; 2_000_000]).unwrap();
        let mut counter = SizeCounter::default();

        let megabytes = [first.as_path(), second.as_path(), temp_dir.path()].map(|path| counter.add(path) / 1_000_000);

        assert_eq!(megabytes, [1, 2, 0]);
        assert_eq!(counter.total(), directory_size(temp_dir.path()));
    }

    #[test]
    fn file_with_hard_links_counts_once() {
        let temp_dir = tempfile::tempdir().unwrap();
        let file = temp_dir.path().join("file");
        fs::write(&file, vec![1; 100_000]).unwrap();
        for number in 0..40 {
            fs::hard_link(&file, temp_dir.path().join(number.to_string())).unwrap();
        }

        let size = directory_size(temp_dir.path());

        assert!((100_000..200_000).contains(&size), "{size}");
    }
}
