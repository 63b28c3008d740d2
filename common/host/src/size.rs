//! The size of a directory.

use std::collections::HashSet;
use std::fs;
use std::path::Path;

/// The disk space of all files below a directory, without following links. A file with several names counts once.
pub fn directory_size(directory: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt as _;
    /// The unit of `st_blocks`.
    const BLOCK_BYTES: u64 = 512;

    let mut pending = vec![directory.to_owned()];
    let mut bytes = 0_u64;
    let mut linked_inodes = HashSet::new();

    while let Some(directory) = pending.pop() {
        // Files that vanish meanwhile are skipped.
        for entry in fs::read_dir(&directory).into_iter().flatten().flatten() {
            let Ok(metadata) = entry.metadata() else {
                continue;
            };
            let has_other_names = !metadata.is_dir() && metadata.nlink() > 1;
            if has_other_names && !linked_inodes.insert((metadata.dev(), metadata.ino())) {
                continue;
            }

            bytes = bytes.saturating_add(metadata.blocks().saturating_mul(BLOCK_BYTES));
            if metadata.is_dir() {
                pending.push(entry.path());
            }
        }
    }

    bytes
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
