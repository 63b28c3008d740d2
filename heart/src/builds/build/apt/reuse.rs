//! Hands the layer with an application's Debian packages from one build to the next, for a day.
//!
//! The commands of a build see the layer read-only, so it is moved into the package and back, and never copied. In the
//! cache, it is inside a directory that only the heart can enter, because sandboxes rely on a layer not changing after
//! they have checked it.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use common::digest::{Digest, Hasher};
use host::remove_if_present;
use rustix::process::geteuid;

use crate::builds::cache::APT_ENTRY;
use crate::machine::directories::WorkDirectory;
use crate::machine::processes::boot_id;
use crate::machine::removal::discard;
use crate::sandbox::APT_LAYER;

/// The age at which packages are installed again, so that they get Debian's fixes.
const RENEWAL_AGE: Duration = Duration::from_hours(24);
/// The file with the digest of the layer's inputs. Its modification time is the time of the installation.
const KEY: &str = "key";
const LAYER: &str = "layer";

/// The files that say what the node has installed, and where packages come from.
const SYSTEM_FILES: [&str; 4] =
    ["/etc/os-release", "/var/lib/dpkg/status", "/etc/apt/sources.list", "/etc/apt/preferences"];
const SYSTEM_DIRECTORIES: [&str; 2] = ["/etc/apt/sources.list.d", "/etc/apt/preferences.d"];

/// A digest that changes with the node's system. Blocks.
pub(in crate::builds::build) fn system_digest() -> Digest {
    let entries = SYSTEM_DIRECTORIES.iter().filter_map(|directory| fs::read_dir(directory).ok()).flatten();
    let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    paths.extend(SYSTEM_FILES.map(PathBuf::from));
    paths.sort();

    let mut hasher = Hasher::default();
    for content in paths.iter().filter_map(|path| fs::read(path).ok()) {
        hasher.update(&content);
    }
    hasher.finish()
}

/// The digest of everything that a layer depends on. A layer is never flushed to the disk, so a restart of the machine
/// changes the key too.
pub(super) fn layer_key(packages: &[String], user: Option<u32>) -> io::Result<Digest> {
    let inputs = format!("{packages:?} {user:?} {} {}", system_digest().as_str(), boot_id()?);
    Ok(Digest::of(inputs.as_bytes()))
}

/// Moves the cache's layer into the package, and returns its age. A layer that is too old, or has another key, is
/// dropped.
pub(super) fn take_layer(directory: &WorkDirectory, cache: &Path, key: &Digest) -> io::Result<Option<Duration>> {
    let entry = directory.root().join(APT_ENTRY);
    if fs::rename(cache.join(APT_ENTRY), &entry).is_err() {
        return Ok(None);
    }
    let Some(age) = age_if_usable(&entry, key) else {
        discard(&entry)?;
        return Ok(None);
    };

    let layer = directory.code().join(APT_LAYER);
    remove_if_present(&layer)?;
    fs::rename(entry.join(LAYER), layer)?;
    Ok(Some(age))
}

fn age_if_usable(entry: &Path, key: &Digest) -> Option<Duration> {
    let metadata = entry.symlink_metadata().ok()?;
    let is_private = metadata.is_dir() && metadata.uid() == geteuid().as_raw() && metadata.mode() & 0o777 == 0o700;
    if !is_private || !entry.join(LAYER).symlink_metadata().ok()?.is_dir() {
        return None;
    }
    if fs::read_to_string(entry.join(KEY)).ok()? != key.as_str() {
        return None;
    }

    let age = entry.join(KEY).metadata().ok()?.modified().ok()?.elapsed().ok()?;
    (age < RENEWAL_AGE).then_some(age)
}

/// Records the key of the layer that a build has just installed.
pub(super) fn record_layer(directory: &WorkDirectory, key: &Digest) -> io::Result<()> {
    let entry = directory.root().join(APT_ENTRY);
    DirBuilder::new().mode(0o700).create(&entry)?;
    fs::write(entry.join(KEY), key.as_str())
}

/// Moves the layer of a finished build into the cache. If the build has none, the cache needs none either.
pub(in crate::builds::build) fn keep_layer(directory: &WorkDirectory, cache: &Path) -> io::Result<()> {
    discard(&cache.join(APT_ENTRY))?;

    let entry = directory.root().join(APT_ENTRY);
    if !entry.exists() {
        return Ok(());
    }
    fs::rename(directory.code().join(APT_LAYER), entry.join(LAYER))?;
    fs::rename(entry, cache.join(APT_ENTRY))
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    /// A cache with the layer of an earlier build, and the directory of the next build.
    fn after_installation(data: &Path, key: &Digest) -> (PathBuf, WorkDirectory) {
        let cache = data.join("cache");
        let earlier = WorkDirectory::at(data.join("1"));
        let next = WorkDirectory::at(data.join("2"));
        for path in [cache.clone(), earlier.code().join(APT_LAYER).join("usr"), next.code()] {
            fs::create_dir_all(path).unwrap();
        }
        record_layer(&earlier, key).unwrap();
        keep_layer(&earlier, &cache).unwrap();
        (cache, next)
    }

    #[test]
    fn layer_is_reused_only_with_the_same_key_and_for_a_day() {
        let key = Digest::of(b"figlet");
        for (wanted, hours, is_reused) in [("figlet", 23, true), ("figlet", 25, false), ("cowsay", 1, false)] {
            let data = tempfile::tempdir().unwrap();
            let (cache, next) = after_installation(data.path(), &key);
            let installed = SystemTime::now() - Duration::from_hours(hours);
            fs::File::open(cache.join(APT_ENTRY).join(KEY)).unwrap().set_modified(installed).unwrap();

            let age = take_layer(&next, &cache, &Digest::of(wanted.as_bytes())).unwrap();

            assert_eq!(age.map(|age| age.as_secs() / 3600), is_reused.then_some(hours));
            assert_eq!(next.code().join(APT_LAYER).join("usr").exists(), is_reused);
        }
    }

    #[test]
    fn link_in_the_cache_is_not_taken_for_a_layer() {
        let key = Digest::of(b"figlet");
        let data = tempfile::tempdir().unwrap();
        let (cache, next) = after_installation(data.path(), &key);
        let elsewhere = data.path().join("elsewhere");
        fs::rename(cache.join(APT_ENTRY), &elsewhere).unwrap();
        std::os::unix::fs::symlink(&elsewhere, cache.join(APT_ENTRY)).unwrap();

        assert_eq!(take_layer(&next, &cache, &key).unwrap(), None);
        assert!(elsewhere.join(LAYER).exists());
    }
}
