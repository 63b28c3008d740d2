//! The layers that builds have pulled, so that the next release downloads only new ones.
//!
//! No sandbox shows the layers, and each is verified before it is used. Applications do not share layers, because
//! knowing the digest of a private layer must not be enough to get it. All functions block.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use common::digest::Hasher;
use host::{create_private_directory, remove_if_present};

use crate::machine::disk_usage::{disk_fill, entries};

/// The file that names the layers of an application's last build, one on each line.
const LAST_BUILD_FILE: &str = "last-build";

/// The size of the buffer for hashing a layer.
const READ_BYTES: usize = 128 << 10;

/// The layers of one application. Each file is named after its SHA-256 digest, here and in a build.
#[derive(Clone, Debug)]
pub(crate) struct LayerCache(pub(crate) PathBuf);

impl LayerCache {
    /// Creates the layer at `path` from the cache. Returns false if the cache has no intact copy.
    pub(crate) fn restore(&self, path: &Path) -> io::Result<bool> {
        let name = path.file_name().unwrap_or_default();
        let cached = self.0.join(name);
        let digest = link_or_copy(&cached, path).and_then(|()| use_and_hash(&cached));
        if digest.is_ok_and(|digest| name == digest.finish().as_str()) {
            return Ok(true);
        }

        remove_if_present(path)?;
        remove_if_present(&cached)?;
        Ok(false)
    }

    /// Adds the layer at `path`. If that fails, the next build downloads it again.
    pub(crate) fn add(&self, path: &Path) {
        let cached = self.0.join(path.file_name().unwrap_or_default());
        let added = create_private_directory(&self.0).and_then(|()| link_or_copy(path, &cached));
        if let Err(error) = added {
            tracing::debug!(%error, "could not add a layer to the cache");
        }
    }

    /// Removes the layers that neither this build nor the previous one has used.
    pub(crate) fn keep_recent(&self, used_names: &BTreeSet<String>) -> io::Result<()> {
        if !self.0.exists() {
            return Ok(());
        }

        let record = self.0.join(LAST_BUILD_FILE);
        let previous = fs::read_to_string(&record).unwrap_or_default();
        for (name, path) in entries(&self.0) {
            let is_recent = used_names.contains(&name) || previous.lines().any(|line| line == name);
            if !is_recent {
                remove_if_present(&path)?;
            }
        }
        fs::write(record, Vec::from_iter(used_names.iter().map(String::as_str)).join("\n"))
    }
}

fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => fs::copy(from, to).map(drop),
        linked => linked,
    }
}

/// Records that a layer has just been used, and hashes it.
fn use_and_hash(path: &Path) -> io::Result<Hasher> {
    let file = File::open(path)?;
    file.set_modified(SystemTime::now())?;
    hash(&file)
}

/// Hashes the rest of a file.
pub(super) fn hash(mut file: &File) -> io::Result<Hasher> {
    let mut hasher = Hasher::default();
    let mut buffer = vec![0; READ_BYTES];
    while let count @ 1.. = file.read(&mut buffer)? {
        hasher.update(&buffer[..count]);
    }
    Ok(hasher)
}

/// Removes the least recently used layers of all applications, until `wanted` bytes are freed and the disk is not
/// nearly full.
pub(crate) fn prune(all_layers: &Path, wanted: u64) {
    let wanted = wanted.max(disk_fill(all_layers).excess());
    if wanted > 0 {
        remove_oldest(all_layers, wanted);
    }
}

fn remove_oldest(all_layers: &Path, wanted: u64) {
    let files = entries(all_layers).flat_map(|(_, application)| entries(&application));
    let mut layers: Vec<_> = files.filter_map(|(_, path)| Some((fs::metadata(&path).ok()?, path))).collect();
    layers.sort_by_key(|(metadata, _)| metadata.mtime());

    let mut remaining = wanted;
    for (metadata, path) in layers {
        if remaining > 0 && fs::remove_file(path).is_ok() {
            remaining = remaining.saturating_sub(metadata.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use common::digest::Digest;

    use super::*;

    /// Caches a layer as a build does, and returns the path at which the next build wants it.
    fn pulled(cache: &LayerCache, build: &Path, content: &str) -> PathBuf {
        let path = build.join(Digest::of(content.as_bytes()).as_str());
        fs::write(&path, content).unwrap();
        cache.add(&path);
        fs::remove_file(&path).unwrap();
        path
    }

    #[test]
    fn only_intact_layers_of_the_same_application_are_restored() {
        let root = tempfile::tempdir().unwrap();
        let [cache, other_cache] = ["layers/1", "layers/2"].map(|name| LayerCache(root.path().join(name)));
        let [intact, damaged] = ["base", "code"].map(|text| pulled(&cache, root.path(), text));
        fs::write(cache.0.join(damaged.file_name().unwrap()), "edoc").unwrap();

        assert!(!other_cache.restore(&intact).unwrap());
        assert!(cache.restore(&intact).unwrap());
        assert!(!cache.restore(&damaged).unwrap());

        assert_eq!(fs::read_to_string(intact).unwrap(), "base");
        assert!(!damaged.exists());
    }

    #[test]
    fn layers_stay_only_while_one_of_the_last_two_builds_used_them() {
        let root = tempfile::tempdir().unwrap();
        let cache = LayerCache(root.path().join("layers/1"));
        let base = pulled(&cache, root.path(), "base");

        let tops = ["first", "second", "third"].map(|text| {
            let top = pulled(&cache, root.path(), text);
            let names = [&base, &top].map(|path| path.file_name().unwrap().to_string_lossy().into_owned());
            cache.keep_recent(&names.into()).unwrap();
            top
        });

        assert!(cache.restore(&base).unwrap());
        assert_eq!(tops.map(|path| cache.restore(&path).unwrap()), [false, true, true]);
    }

    #[test]
    fn the_least_recently_used_layer_is_removed_first() {
        let root = tempfile::tempdir().unwrap();
        let cache = LayerCache(root.path().join("layers/1"));
        let [used, unused] = ["base", "code"].map(|text| pulled(&cache, root.path(), text));
        for file in fs::read_dir(&cache.0).unwrap() {
            let file = File::open(file.unwrap().path()).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        cache.restore(&used).unwrap();
        fs::remove_file(&used).unwrap();

        remove_oldest(&root.path().join("layers"), 4);

        assert!(cache.restore(&used).unwrap());
        assert!(!cache.restore(&unused).unwrap());
    }
}
