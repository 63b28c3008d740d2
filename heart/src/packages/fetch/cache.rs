//! Which unused packages stay on the node, and which are removed.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::SystemTime;
use std::{fs, io};

use common::digest::Digest;
use common::id::ApplicationId;
use host::remove_if_present;
use package::UnpackSummary;
use serde::{Deserialize, Serialize};

use super::Packages;
use crate::machine::disk_usage::disk_fill;
use crate::packages::layers;
use crate::records;

/// How many unused packages to keep for a rollback or the next instance.
const UNUSED_MAX: usize = 16;

/// How much disk space the unused packages may use, unpacked.
const UNUSED_MAX_BYTES: u64 = 2 << 30;

/// The name of the file next to a tree.
pub(super) const METADATA_FILE: &str = "about.json";

/// The file next to a tree that names its application. Assignments name only the packages that are in use.
pub(super) const OWNER_FILE: &str = "application";

/// The empty file that marks the directory of a part or a layer. These stay as long as a package that uses them.
pub(super) const PART_FILE: &str = "part";

/// The file with the names of the parts and layers that were extracted for a package, one on each line.
pub(super) const USES_FILE: &str = "uses";

/// The size and state of an unpacked package.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PackageMetadata {
    /// The disk space that its files use.
    pub(crate) bytes: u64,
    /// The number of its files, directories and links.
    #[serde(default)]
    pub(crate) entries: u64,
    /// The boot in which it was unpacked.
    pub(crate) boot_id: String,
    /// True if the package is certainly on disk, so that it can be used after a reboot.
    pub(crate) is_synced: bool,
}

impl PackageMetadata {
    pub(crate) fn new(summary: &UnpackSummary, boot_id: String) -> Self {
        Self { bytes: summary.bytes_on_disk, entries: summary.entries(), boot_id, is_synced: false }
    }

    /// Writes the record into a package's directory.
    pub(crate) fn write(&self, directory: &Path) -> io::Result<()> {
        let temporary = directory.join("about.json.partial");
        fs::write(&temporary, serde_json::to_vec(self)?)?;
        fs::rename(temporary, directory.join(METADATA_FILE))
    }

    /// Reads the record from a package's directory.
    pub(crate) fn read(directory: &Path) -> io::Result<Self> {
        records::read(&directory.join(METADATA_FILE))
    }
}

/// The packages and parts that nothing needs.
struct Unused {
    /// The most recently used first.
    packages: Vec<Digest>,
    parts: BTreeSet<Digest>,
}

impl Packages {
    /// Records the application that a package is laid out for. Blocks.
    pub(super) fn record_owner(&self, digest: &Digest, application: ApplicationId) {
        let file = self.directories.package(digest).join(OWNER_FILE);
        if let Err(error) = fs::write(file, application.0.to_string()) {
            tracing::warn!(%digest, %error, "could not record the application of a package");
        }
    }

    /// The application that a package was last laid out for. Toolchains have none.
    fn owner(&self, digest: &Digest) -> Option<ApplicationId> {
        records::read(&self.directories.package(digest).join(OWNER_FILE)).ok().map(ApplicationId)
    }

    /// Removes packages that are not in `needed`, except the most recently used ones. Even a recently used package is
    /// removed if its application is `deleted`, or if the disk is crowded.
    ///
    /// Blocks.
    pub(crate) fn evict(&self, needed: &BTreeSet<Digest>, deleted: &[ApplicationId]) -> io::Result<()> {
        needed.clone_into(&mut self.needed.lock());
        let _guard = self.eviction_lock.lock();
        let Unused { packages, mut parts } = self.list_unused(needed)?;

        layers::prune(&self.directories.all_layers(), 0);
        let is_space_low = disk_fill(&self.directories.packages()).excess() > 0;
        let is_deleted =
            |digest: &Digest| !deleted.is_empty() && self.owner(digest).is_some_and(|id| deleted.contains(&id));

        let mut bytes = 0;
        for (index, package) in packages.iter().enumerate() {
            // Parts that a needed or a newer package uses too take no further space.
            let own_parts: Vec<Digest> = self.uses(package).intersection(&parts).cloned().collect();
            bytes += own_parts.iter().chain([package]).map(|digest| self.size(digest)).sum::<u64>();

            let is_surplus = index >= UNUSED_MAX || bytes > UNUSED_MAX_BYTES;
            if is_surplus || is_space_low || is_deleted(package) {
                self.remove(package)?;
            } else {
                parts.retain(|part| own_parts.binary_search(part).is_err());
            }
        }

        // Another application may have the same list, but it has its own parts.
        if !deleted.is_empty() {
            parts.extend(self.list_complete()?.into_iter().filter(|digest| self.is_part(digest) && is_deleted(digest)));
        }
        parts.iter().try_for_each(|part| self.remove(part))
    }

    /// Removes all packages that the last assignment does not need, to make room for another.
    ///
    /// Blocks.
    pub(super) fn evict_all(&self) -> io::Result<()> {
        let _guard = self.eviction_lock.lock();
        let needed = self.needed.lock().clone();
        let Unused { packages, parts } = self.list_unused(&needed)?;
        packages.iter().chain(&parts).try_for_each(|digest| self.remove(digest))
    }

    /// The names of the parts and layers of a package. A lost name only means that its part is fetched again. Blocks.
    pub(super) fn uses(&self, package: &Digest) -> BTreeSet<Digest> {
        if !package.is_list() {
            return BTreeSet::new();
        }

        let text = fs::read_to_string(self.directories.package(package).join(USES_FILE)).unwrap_or_default();
        text.lines().filter_map(|line| line.parse().ok()).collect()
    }

    fn size(&self, digest: &Digest) -> u64 {
        PackageMetadata::read(&self.directories.package(digest)).map_or(0, |metadata| metadata.bytes)
    }

    fn is_part(&self, digest: &Digest) -> bool {
        self.directories.package(digest).join(PART_FILE).exists()
    }

    /// Flushes the disk, and records that the packages unpacked before this call are on it. Blocks.
    ///
    /// This flushes the whole file system, including the trees that were copied from packages. Returns false if the
    /// disk has failed to write something in this boot: the kernel reports that only once, without naming the file,
    /// and the next flush succeeds although data is missing.
    pub(crate) fn sync(&self) -> io::Result<bool> {
        if self.is_unflushed() {
            return Ok(false);
        }

        let unsynced: Vec<_> = self
            .list_complete()?
            .into_iter()
            .map(|digest| self.directories.package(&digest))
            .filter_map(|directory| Some((PackageMetadata::read(&directory).ok()?, directory)))
            .filter(|(metadata, _)| !metadata.is_synced)
            .collect();

        rustix::fs::syncfs(fs::File::open(self.directories.root())?).inspect_err(|_| self.mark_unflushed())?;
        for (mut metadata, directory) in unsynced {
            metadata.is_synced = true;
            match metadata.write(&directory) {
                // The package has been evicted meanwhile.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                written => written?,
            }
        }

        Ok(true)
    }

    /// True if this heart or an earlier one saw the disk fail to write something in this boot.
    fn is_unflushed(&self) -> bool {
        let recorded = fs::read_to_string(self.directories.unflushed());
        self.unflushed.load(Ordering::Relaxed) || recorded.is_ok_and(|boot_id| boot_id == self.boot_id)
    }

    /// Records that the disk failed to write something, for the rest of this boot.
    pub(crate) fn mark_unflushed(&self) {
        self.unflushed.store(true, Ordering::Relaxed);
        // Only hearts of this boot read this file, so it need not reach the disk.
        if let Err(error) = fs::write(self.directories.unflushed(), &self.boot_id) {
            tracing::error!(%error, "could not record that the disk failed to write something");
        }
    }

    /// Removes what is unreliable: incomplete trees, and trees of an earlier boot that may not have reached the disk.
    /// Call it before the heart starts working.
    pub(crate) fn clean_up(&self) -> io::Result<()> {
        fs::create_dir_all(self.directories.partial_packages())?;
        for digest in self.list_complete()? {
            let is_reliable = PackageMetadata::read(&self.directories.package(&digest))
                .is_ok_and(|metadata| metadata.is_synced || metadata.boot_id == self.boot_id);
            if is_reliable {
                continue;
            }
            if let Err(error) = self.remove(&digest) {
                if self.directories.package(&digest).exists() {
                    // The tree is still under its final name, so it would be considered complete.
                    return Err(error);
                }
                tracing::error!(%digest, %error, "could not remove a package that may be incomplete");
            }
        }

        for entry in fs::read_dir(self.directories.partial_packages())? {
            let entry = entry?;
            let is_usable =
                partial_digest(&entry.file_name()).is_some_and(|digest| !self.directories.package(&digest).exists());
            let path = entry.path();
            if !is_usable && let Err(error) = remove_if_present(&path) {
                tracing::error!(path = %path.display(), %error, "could not remove an incomplete download");
            }
        }
        Ok(())
    }

    /// Records that a package has just been used.
    pub(super) fn touch(&self, digest: &Digest) {
        let touched = fs::File::open(self.directories.package(digest))
            .and_then(|directory| directory.set_modified(SystemTime::now()));
        if let Err(error) = touched {
            tracing::debug!(%digest, %error, "could not record the use of a package");
        }
    }

    /// Renames the tree first, so that a killed heart leaves no incomplete tree under its final name.
    fn remove(&self, digest: &Digest) -> io::Result<()> {
        let leases = self.leases.lock();
        if leases.contains_key(digest) {
            return Ok(());
        }

        let trash = self.directories.partial_packages().join(format!("{digest}.removed"));
        remove_if_present(&trash)?;
        fs::rename(self.directories.package(digest), &trash)?;
        drop(leases);
        self.preview_parts.lock().remove(digest);
        remove_if_present(&trash)
    }

    /// Lists what neither an assignment nor a caller needs, and removes such downloads.
    fn list_unused(&self, needed: &BTreeSet<Digest>) -> io::Result<Unused> {
        let mut needed = needed.clone();
        needed.extend(self.leases.lock().keys().filter(|digest| digest.is_list()).cloned());
        let needed_parts: Vec<Digest> = needed.iter().flat_map(|package| self.uses(package)).collect();
        needed.extend(needed_parts);

        let mut packages = Vec::new();
        let mut parts = BTreeSet::new();
        for digest in self.list_complete()?.into_iter().filter(|digest| !needed.contains(digest)) {
            if self.is_part(&digest) {
                parts.insert(digest);
            } else {
                packages.push((Reverse(fs::metadata(self.directories.package(&digest))?.modified()?), digest));
            }
        }
        packages.sort();

        for entry in fs::read_dir(self.directories.partial_packages())? {
            let entry = entry?;
            let is_needed = partial_digest(&entry.file_name())
                .is_none_or(|digest| needed.contains(&digest) || self.leases.lock().contains_key(&digest));
            if !is_needed {
                remove_if_present(&entry.path())?;
            }
        }

        Ok(Unused { packages: packages.into_iter().map(|(_, digest)| digest).collect(), parts })
    }

    /// The digests of all complete trees.
    fn list_complete(&self) -> io::Result<Vec<Digest>> {
        let mut digests = Vec::new();
        for entry in fs::read_dir(self.directories.packages())? {
            let name = entry?.file_name();
            digests.extend(name.to_str().and_then(|name| name.parse().ok()));
        }
        Ok(digests)
    }
}

/// The digest of the package whose download this file is.
fn partial_digest(name: &OsStr) -> Option<Digest> {
    name.to_str()?.strip_suffix(".package")?.parse().ok()
}
