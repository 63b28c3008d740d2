//! Makes the files of a release from its package: its tree, or the root of one of its images.
//!
//! | the package | a shared tree gets | any other tree gets |
//! | --- | --- | --- |
//! | has parts | links to the extracted parts or layers | copies |
//! | is one archive, as small and old ones are | copies | copies |

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use common::application::image::ImageSpec;
use common::instance::Failure;
use common::size::ByteSize;
use host::remove_if_present;
use package::{Assembly, IMAGES_DIRECTORY, ImageTree, Limits, Sharing, UnpackError, UpdatedTree, UsedTree};
use tokio_util::sync::CancellationToken;

use super::cache::METADATA_FILE;
use super::parts::{Layer, is_disk_limit};
use super::{Lease, PackageMetadata, Packages, Release, UnusablePackage, unpack_failure};
use crate::machine::directories::WorkDirectory;
use crate::machine::disk_space::{DiskSpace, shares_blocks};
use crate::machine::removal::discard;
use crate::packages::image::{StoredImage, UnpackTarget, unusable};
use crate::packages::layers;
use crate::sandbox::owners;

/// If the disk has room for fewer copies than this, copies are made one after the other, because several may be
/// requested at once.
const LOW_SPACE_COPIES: u64 = 4;

/// Unpacked layers are usually at most this many times their compressed size.
const LAYER_GROWTH: u64 = 3;

/// The package of a release, which stays on this node until this is dropped. All methods block.
#[derive(Debug)]
pub(crate) struct ReleaseFiles {
    release: Release,
    package: Lease,
    /// Empty if the package is one archive.
    parts: Vec<Lease>,
}

impl Packages {
    /// Makes sure that the package of a release is on this node.
    ///
    /// # Errors
    /// As for [`ensure`](Self::ensure).
    pub(crate) async fn ensure_release(
        self: &Arc<Self>,
        release: Release,
        cancelled: &CancellationToken,
    ) -> Result<ReleaseFiles, Failure> {
        if !release.package.digest.is_list() {
            let package = self.ensure(&release.package, cancelled).await?;
            return Ok(ReleaseFiles { release, package, parts: Vec::new() });
        }

        let package = self.lease(&release.package.digest);
        let parts = Box::pin(self.ensure_parts(&release, cancelled)).await?;
        Ok(ReleaseFiles { release, package, parts })
    }
}

impl ReleaseFiles {
    pub(crate) const fn release(&self) -> &Release {
        &self.release
    }

    pub(crate) const fn has_parts(&self) -> bool {
        !self.parts.is_empty()
    }

    /// True if a copy of the package fits into this directory, without removing anything.
    pub(crate) fn has_room_for_copy(&self, directory: &Path) -> Result<bool, Failure> {
        let space = self.packages().disk_space(directory)?;
        Ok(space.available() >= self.bytes().map_err(|error| space.failure(&error))?)
    }

    /// Makes an existing tree a copy of a package that has parts. After a failure, the caller must remove it.
    pub(crate) fn update(&self, tree: &UsedTree<'_>) -> Result<UpdatedTree, Failure> {
        let packages = self.packages();
        packages.record_owner(&self.package.digest, self.release.subject.application_id);
        let space = packages.disk_space(tree.path.parent().expect("a tree has a name"))?;

        self.with_room_for_copy(tree.path, &space, || {
            self.with_assembly("", Sharing::Copy, |assembly| package::update(assembly, tree, &Limits::default()))
                .map_err(|error| assembly_failure(&error, &space))
        })
    }

    /// Puts the files that a process of this runtime sees at `target`, whose parent must exist: those of its image, or
    /// else those of the package. Leaves nothing behind if it fails.
    pub(crate) fn lay_out(&self, image: Option<&ImageSpec>, target: &Path, sharing: Sharing) -> Result<(), Failure> {
        let packages = self.packages();
        packages.record_owner(&self.package.digest, self.release.subject.application_id);
        let space = packages.disk_space(target.parent().expect("a tree has a name"))?;
        let sharing = if self.parts.is_empty() { Sharing::Copy } else { sharing };

        let outcome = match (image, sharing) {
            (Some(image), _) => self.with_package_tree("", |tree| self.unpack_image(tree, image, target, sharing)),
            (None, Sharing::Link) => self.assemble("", target, Sharing::Link),
            (None, Sharing::Copy) => self.copy_to(target, &space),
        };
        if outcome.is_err()
            && let Err(error) = remove_if_present(target)
        {
            tracing::warn!(%error, "could not remove the incomplete files of a release");
        }
        outcome
    }

    /// Copies the configuration of an image in the package to the directory of a process.
    pub(crate) fn save_config(&self, image: Option<&ImageSpec>, directory: &WorkDirectory) -> Result<(), Failure> {
        let Some(image) = image else { return Ok(()) };
        self.with_package_tree(IMAGES_DIRECTORY, |tree| {
            StoredImage::open(tree, image)
                .and_then(|stored| stored.save_config(directory))
                .map_err(|error| unusable(image, &error))
        })
    }

    fn packages(&self) -> &Arc<Packages> {
        &self.package.packages
    }

    /// The directories of the parts, or else of the package.
    fn stored_directories(&self) -> Vec<PathBuf> {
        let leases = if self.parts.is_empty() { std::slice::from_ref(&self.package) } else { &self.parts };
        leases.iter().map(|lease| self.packages().directories.package(&lease.digest)).collect()
    }

    /// The disk space for a copy of the package.
    fn bytes(&self) -> io::Result<u64> {
        self.stored_directories().iter().map(|directory| Ok(PackageMetadata::read(directory)?.bytes)).sum()
    }

    /// Lets `read` see the package as a tree, which has at least the paths that begin with `prefix`.
    fn with_package_tree(&self, prefix: &str, read: impl FnOnce(&Path) -> Result<(), Failure>) -> Result<(), Failure> {
        if self.parts.is_empty() {
            return read(&self.package.tree());
        }

        let directory = self.packages().directories.partial_packages();
        let space = self.packages().disk_space(&directory)?;
        let number = getrandom::u64().map_err(|error| space.failure(&io::Error::other(error)))?;
        let tree = directory.join(format!("{number}.tree"));
        self.assemble(prefix, &tree, Sharing::Link)?;

        let outcome = read(&tree);
        if let Err(error) = discard(&tree) {
            tracing::warn!(%error, "could not remove a temporary tree: the next start of the agent removes it");
        }
        outcome
    }

    fn assemble(&self, prefix: &str, target: &Path, sharing: Sharing) -> Result<(), Failure> {
        let space = self.packages().disk_space(target.parent().expect("a tree has a name"))?;
        self.with_assembly(prefix, sharing, |assembly| package::assemble(assembly, target, &Limits::default()))
            .map(drop)
            .map_err(|error| assembly_failure(&error, &space))
    }

    fn with_assembly<T>(&self, prefix: &str, sharing: Sharing, work: impl FnOnce(&Assembly<'_>) -> T) -> T {
        let parts: Vec<PathBuf> = self.parts.iter().map(Lease::tree).collect();
        let deployed = package::time_of_deployment(&self.release.subject);
        work(&Assembly { parts: &parts, prefix, owner: self.release.owner, deployed, sharing })
    }

    fn copy_to(&self, target: &Path, space: &DiskSpace) -> Result<(), Failure> {
        self.with_room_for_copy(target, space, || {
            if self.has_parts() {
                return self.assemble("", target, Sharing::Copy);
            }
            let deployed = package::time_of_deployment(&self.release.subject);
            package::copy_tree(&self.package.tree(), target, deployed, self.release.owner)
                .map_err(|error| space.failure(&error))
        })
    }

    /// Lets `copy` write the files of the package to `target`, if enough disk space is left.
    fn with_room_for_copy<T>(
        &self,
        target: &Path,
        space: &DiskSpace,
        copy: impl FnOnce() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let packages = self.packages();
        let bytes = self.bytes().map_err(|error| space.failure(&error))?;

        let is_space_low = space.available() < bytes.saturating_mul(LOW_SPACE_COPIES);
        let _guard = if is_space_low { Some(packages.low_space_lock.lock()) } else { None };
        let sample = packages.directories.package(&self.package.digest).join(METADATA_FILE);
        if space.available() < bytes && !shares_blocks(&sample, target.parent().expect("a copy has a name")) {
            packages.free_space(space, bytes)?;
        }
        copy()
    }

    fn unpack_image(&self, package: &Path, image: &ImageSpec, root: &Path, sharing: Sharing) -> Result<(), Failure> {
        let Release { subject, owner, .. } = &self.release;
        let packages = self.packages();
        let space = packages.disk_space(root.parent().expect("a tree has a name"))?;

        let mut limits = Limits::image();
        if sharing == Sharing::Copy {
            let missing_bytes = (self.bytes().unwrap_or(0) * LAYER_GROWTH).saturating_sub(space.available());
            layers::prune(&packages.directories.all_layers(), missing_bytes);
            limits.total_bytes = limits.total_bytes.min(space.available());
        }

        let owners = owner.map(|root| owners(subject.application_id, root));
        let apply_layer = |tree: &mut ImageTree, blob: &str, file: File| match sharing {
            Sharing::Copy => tree.apply(file),
            Sharing::Link => {
                let layer = Layer { package: &self.package.digest, application: subject.application_id, owners, blob };
                match self.extract_layer(&layer, &file, &space)? {
                    Some(extracted) => tree.apply_extracted(&extracted.tree()),
                    None => tree.apply(file),
                }
            }
        };
        let target = UnpackTarget { root, owners, limits, deployed: package::time_of_deployment(subject) };

        StoredImage::open(package, image).and_then(|stored| stored.unpack(&target, &apply_layer)).map_err(|error| {
            let needed = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                Some(UnpackError::LimitExceeded { limit, .. }) if is_disk_limit(*limit, &limits) => Some(*limit),
                Some(UnpackError::StorageFull { .. }) => None,
                _ => return unusable(image, &error),
            };

            // The message names the free space, so the incomplete files must be gone. The caller reports a failure.
            remove_if_present(root).ok();
            needed.map_or_else(
                || space.disk_full(),
                |bytes| space.shortage(&format!("needs more than {}", ByteSize(bytes))),
            )
        })
    }

    /// Extracts a layer, unless an earlier release has it too. Returns none if it cannot be shared.
    fn extract_layer(&self, layer: &Layer<'_>, file: &File, space: &DiskSpace) -> Result<Option<Lease>, UnpackError> {
        let packages = self.packages();
        let path = packages.directories.partial_packages();
        let make_room = || {
            // The size is only a guess, so it costs no retained files, and the layer is extracted in any case.
            let likely_bytes = file.metadata().map_or(0, |metadata| metadata.len()) * LAYER_GROWTH;
            packages.drop_caches(space, likely_bytes);
            Limits { total_bytes: Limits::image().total_bytes.min(space.available()), ..Limits::image() }
        };

        packages.ensure_layer(layer, file, make_room).map_err(|error| match error {
            UnusablePackage::Archive(error) => error,
            UnusablePackage::Disk(source) if host::is_full(&source) => UnpackError::StorageFull { path },
            UnusablePackage::Disk(source) => UnpackError::Write { path, source },
        })
    }
}

fn assembly_failure(error: &UnpackError, space: &DiskSpace) -> Failure {
    match error {
        UnpackError::StorageFull { .. } => space.disk_full(),
        error => unpack_failure(error),
    }
}
