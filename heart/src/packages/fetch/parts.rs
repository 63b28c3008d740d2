//! The parts of packages and the layers of images on this node. Each is extracted once for an application, and the trees
//! of its releases link to the same files.
//!
//! ```text
//! packages/<digest of a list>/{parts.json, uses}     `uses` has the names of its parts and layers
//! packages/<name>/{tree, part, application}          `tree` is what `package::extract` wrote
//! ```
//! A name is derived from the application, so applications share no files, and cannot tell whether another has the same.
//! Only the previews of one application copy each other's parts.

use std::fs::{self, File};
use std::io::{self, Seek as _};
use std::path::Path;
use std::sync::Arc;

use common::assignment::PackageReference;
use common::digest::Digest;
use common::id::ApplicationId;
use common::instance::{Failure, FailureCode};
use common::parts::PartList;
use common::time::Timestamp;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use host::remove_if_present;
use package::{ArchiveKind, Limits, Owners, UnpackError, UnpackSummary};
use tokio_util::sync::CancellationToken;

use super::cache::{OWNER_FILE, PART_FILE, USES_FILE};
use super::{FETCHES_MAX, Fetch, Lease, PackageMetadata, Packages, Release, TREE, UnusablePackage, unpack_failure};
use crate::failure::{disk_failure, failure};
use crate::packages::layers;
use crate::records;

/// The file with the [`PartList`] of a package.
const LIST_FILE: &str = "parts.json";

/// The version of what `package::extract` writes. It is part of each name, so another version extracts anew.
const FORMAT: u32 = 1;

/// How a part or a layer is stored.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extraction {
    application: ApplicationId,
    kind: ArchiveKind,
}

impl Extraction {
    /// Fills the directory of a part or a layer, except for its metadata. Blocks.
    pub(super) fn extract(
        &self,
        archive: &File,
        directory: &Path,
        limits: &Limits,
    ) -> Result<UnpackSummary, UnusablePackage> {
        self.mark(directory)?;
        Ok(package::extract(archive, &directory.join(TREE), self.kind, limits)?)
    }

    /// Fills the directory of a part from the tree of the same part, which was extracted for another owner. Blocks.
    pub(super) fn copy(&self, tree: &Path, directory: &Path) -> io::Result<()> {
        let ArchiveKind::Part { owner, .. } = self.kind else {
            return Err(io::ErrorKind::Unsupported.into());
        };
        self.mark(directory)?;
        package::copy_extracted(tree, &directory.join(TREE), owner)
    }

    fn mark(&self, directory: &Path) -> io::Result<()> {
        fs::write(directory.join(PART_FILE), "")?;
        fs::write(directory.join(OWNER_FILE), self.application.0.to_string())
    }
}

/// A layer of an image in a package.
#[derive(Debug)]
pub(super) struct Layer<'a> {
    /// The package.
    pub(super) package: &'a Digest,
    pub(super) application: ApplicationId,
    pub(super) owners: Option<Owners>,
    /// The name of its file, which should be its digest.
    pub(super) blob: &'a str,
}

impl Packages {
    /// Makes sure that the parts of a package are extracted, and keeps them for the caller, who holds its lease.
    pub(super) async fn ensure_parts(
        self: &Arc<Self>,
        release: &Release,
        cancelled: &CancellationToken,
    ) -> Result<Vec<Lease>, Failure> {
        let digest = &release.package.digest;
        let list = cancelled.run_until_cancelled(self.part_list(&release.package)).await;
        let list = list.ok_or_else(|| failure(FailureCode::Aborted, "the download was canceled"))??;

        let times = release.subject.part_times.iter().copied().map(Some).chain(std::iter::repeat(None));
        let fetches: Vec<Fetch> =
            list.parts.iter().zip(times).map(|(part, time)| fetch_of(part, release, time)).collect();
        self.note_preview_parts(&release.subject, &fetches);

        let packages = Arc::clone(self);
        let package = digest.clone();
        let names: Vec<Digest> = fetches.iter().map(|fetch| fetch.name.clone()).collect();
        host::blocking(move || packages.record_parts(&package, &list, names))
            .await
            .map_err(disk_failure("record the parts of a package"))?;

        let leases = self.fetch_parts(fetches, cancelled).await;
        if leases
            .as_ref()
            .is_err_and(|failure| [FailureCode::Disk, FailureCode::PackageRefused].contains(&failure.code))
        {
            let packages = Arc::clone(self);
            let package = digest.clone();
            if let Err(error) = host::blocking(move || packages.give_up_parts(&package)).await {
                tracing::warn!(%digest, %error, "could not remove the parts of a package that does not fit");
            }
        }
        leases
    }

    /// Fetches parts, as long as they stay within the limits of one package.
    async fn fetch_parts(
        self: &Arc<Self>,
        fetches: Vec<Fetch>,
        cancelled: &CancellationToken,
    ) -> Result<Vec<Lease>, Failure> {
        let limits = Limits::default();
        let mut fetched =
            stream::iter(fetches).map(|fetch| self.ensure_fetched(fetch, cancelled)).buffered(FETCHES_MAX);

        let mut leases = Vec::new();
        let mut bytes = 0;
        let mut entries = 0;
        while let Some(lease) = fetched.try_next().await? {
            let metadata = PackageMetadata::read(&self.directories.package(&lease.digest))
                .map_err(disk_failure("read the size of a part"))?;
            bytes += metadata.bytes;
            entries += metadata.entries;

            for (used, limit, what) in
                [(bytes, limits.total_bytes, "uncompressed bytes"), (entries, limits.entries, "files and directories")]
            {
                if used > limit {
                    return Err(unpack_failure(&UnpackError::LimitExceeded { what, limit }));
                }
            }
            leases.push(lease);
        }
        Ok(leases)
    }

    /// The list of a package, from this node if it has an intact copy.
    async fn part_list(&self, package: &PackageReference) -> Result<PartList, Failure> {
        let path = self.directories.package(&package.digest).join(LIST_FILE);
        match host::blocking(move || records::read::<PartList>(&path)).await {
            Ok(list) if list.reference() == *package => Ok(list),
            Ok(_) | Err(_) => self.download_list(package).await,
        }
    }

    /// Stores the list of a package, and records that it needs the parts with these names. Blocks.
    fn record_parts(&self, package: &Digest, list: &PartList, names: Vec<Digest>) -> io::Result<()> {
        let directory = self.directories.package(package);
        let guard = self.uses_lock.lock();
        fs::create_dir_all(&directory)?;

        let text = serde_json::to_vec(list)?;
        if !fs::read(directory.join(LIST_FILE)).is_ok_and(|stored| stored == text) {
            replace_record(&directory.join(LIST_FILE), &text)?;
            PackageMetadata::new(&UnpackSummary::default(), self.boot_id.clone()).write(&directory)?;
        }
        drop(guard);

        self.touch(package);
        self.record_uses(package, names)
    }

    /// Records that a package needs the parts or layers with these names, so that they stay as long as it does. Blocks.
    fn record_uses(&self, package: &Digest, names: Vec<Digest>) -> io::Result<()> {
        let _guard = self.uses_lock.lock();
        let mut uses = self.uses(package);
        let count = uses.len();
        uses.extend(names);
        if uses.len() == count {
            return Ok(());
        }

        let lines: Vec<&str> = uses.iter().map(Digest::as_str).collect();
        replace_record(&self.directories.package(package).join(USES_FILE), lines.join("\n").as_bytes())
    }

    /// Frees the space of an incomplete package, except for the parts that needed packages use too. Blocks.
    fn give_up_parts(&self, package: &Digest) -> io::Result<()> {
        remove_if_present(&self.directories.package(package).join(USES_FILE))?;
        self.evict_all()
    }

    /// Makes sure that a layer is extracted from its file, and keeps it for the caller. `make_room` is called only if
    /// the layer is new, and returns the limits. Returns none if the file does not match its name, because later
    /// releases would take it for the real layer. Blocks.
    pub(super) fn ensure_layer(
        self: &Arc<Self>,
        layer: &Layer<'_>,
        mut blob: &File,
        make_room: impl FnOnce() -> Limits,
    ) -> Result<Option<Lease>, UnusablePackage> {
        let owners = layer.owners.map_or_else(String::new, |Owners { root, offset }| format!("{root}+{offset}"));
        let name = Digest::of(format!("{FORMAT} layer {} {} {owners}", layer.application, layer.blob).as_bytes());
        let lease = self.lease(&name);
        self.record_uses(layer.package, vec![name.clone()])?;
        if lease.tree().is_dir() {
            return Ok(Some(lease));
        }

        let digest = layers::hash(blob)?.finish();
        blob.rewind()?;
        if digest.as_str() != layer.blob {
            return Ok(None);
        }

        // The trees of two releases may need the same layer at the same time.
        let number = getrandom::u64().map_err(io::Error::other)?;
        let partial = self.directories.partial_packages().join(format!("{name}.{number}.tree"));
        let extraction =
            Extraction { application: layer.application, kind: ArchiveKind::Layer { owners: layer.owners } };
        let limits = make_room();
        fs::create_dir_all(&partial)?;

        let stored = extraction.extract(blob, &partial, &limits).and_then(|summary| {
            PackageMetadata::new(&summary, self.boot_id.clone()).write(&partial)?;
            match fs::rename(&partial, self.directories.package(&name)) {
                Err(_) if lease.tree().is_dir() => Ok(()),
                renamed => Ok(renamed?),
            }
        });
        remove_if_present(&partial)?;

        match stored {
            Ok(()) => Ok(Some(lease)),
            Err(UnusablePackage::Archive(UnpackError::LimitExceeded { limit, .. }))
                if is_disk_limit(limit, &limits) =>
            {
                Err(UnpackError::StorageFull { path: partial }.into())
            }
            Err(error) => Err(error),
        }
    }
}

/// Replaces a file without waiting for the disk. What a power cut loses is fetched again.
fn replace_record(path: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("partial");
    fs::write(&temporary, content)?;
    fs::rename(temporary, path)
}

/// The fetch of a part for a release. `time` is the time for the files of a source.
fn fetch_of(part: &PackageReference, release: &Release, time: Option<Timestamp>) -> Fetch {
    let application = release.subject.application_id;
    let owner = release.owner.map_or_else(String::new, |owner| owner.to_string());
    let milliseconds = time.map_or(0, |time| time.0);
    let name = Digest::of(format!("{FORMAT} part {application} {} {owner} {milliseconds}", part.digest).as_bytes());

    let kind = ArchiveKind::Part { owner: release.owner, time: time.map(package::time_of_files) };
    Fetch { package: part.clone(), extraction: Some(Extraction { application, kind }), name }
}

/// True if an exceeded limit of an image was the free space of the disk.
pub(super) fn is_disk_limit(limit: u64, limits: &Limits) -> bool {
    limit == limits.total_bytes && *limits != Limits::image()
}
