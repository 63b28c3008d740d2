//! Pulls the images of a build from their registries: first all manifests, to refuse early what does not fit, and then
//! the layers that this node lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use common::application::image::{ImageSource, RegistryAccess, RegistryImage};
use common::assignment::{AssignedBuild, IMAGES_MAX_BYTES};
use common::instance::{Failure, FailureCode};
use common::size::ByteSize;
use common::time::Span;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use node::registry::{OciDescriptor, RegistryError, RemoteImage, blob_size};

use super::{Shared, blocking};
use crate::failure::{failure, failure_of};
use crate::packages::image::{MANIFEST, blob_name};
use crate::packages::layers::LayerCache;

/// The number of layers to download at once.
const DOWNLOADS_MAX: usize = 3;

/// Downloads get the time limit of a build, and the time that they take at this rate: a slow line of 17 Mbit/s.
const SLOW_BYTES_PER_SECOND: u64 = 2 << 20;

/// A layer or a configuration, and its image.
struct Blob {
    image: Arc<RemoteImage>,
    source: ImageSource,
    descriptor: OciDescriptor,
}

/// Blobs by their paths in the build. An image may have the same layer twice.
type Blobs = BTreeMap<PathBuf, Blob>;

impl Shared {
    /// Creates a directory in `staging_directory` for each source that is in a registry.
    pub(super) async fn pull(
        &self,
        assigned: &AssignedBuild,
        sources: &BTreeSet<&ImageSource>,
        registries: &[RegistryAccess],
        staging_directory: &Path,
    ) -> Result<(), Failure> {
        let mut blobs = Blobs::new();
        for source in sources {
            let target = staging_directory.join(source.key());
            let listing = with_timeout(assigned.timeout, list_blobs(source, registries, &target));
            blobs.extend(listing.await?.map_err(|error| pull_failure(source, &error))?);
        }

        let total = total_size(&blobs);
        if total > IMAGES_MAX_BYTES {
            let total = ByteSize(total);
            let limit = ByteSize(IMAGES_MAX_BYTES);
            let text = format!(
                "the images have {total} compressed, but the limit for a release is {limit}: \
                 deploy some of them as another application"
            );
            return Err(failure(FailureCode::PackageRefused, text));
        }

        let names: BTreeSet<String> =
            blobs.keys().filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())).collect();
        let cache = LayerCache(self.directories.layers(assigned.subject.application_id));
        let task_cache = cache.clone();
        let packages = Arc::clone(&self.packages);
        let directory = staging_directory.to_owned();
        let restoring_layers = host::spawn_blocking(move || {
            // A blob that cannot be restored from the cache is downloaded.
            blobs.retain(|path, _| !task_cache.restore(path).unwrap_or(false));
            // The package is a second copy of all layers.
            packages.make_room(&directory, total_size(&blobs) + total).map(|()| blobs)
        });
        let missing = restoring_layers.await.map_err(|error| failure_of(FailureCode::Disk, &error))??;

        let extra_time = Span::seconds(total_size(&missing) / SLOW_BYTES_PER_SECOND);
        let downloading = stream::iter(missing)
            .map(|(path, blob)| download(blob, path, cache.clone()))
            .buffer_unordered(DOWNLOADS_MAX)
            .try_collect::<()>();
        with_timeout(Span(assigned.timeout.0 + extra_time.0), downloading).await??;

        if let Err(error) = host::blocking(move || cache.keep_recent(&names)).await {
            tracing::warn!(%error, "could not remove old layers from the cache");
        }
        Ok(())
    }
}

/// Writes the manifest of an image to the new directory `target`, and returns what belongs next to it.
async fn list_blobs(
    source: &ImageSource,
    registries: &[RegistryAccess],
    target: &Path,
) -> Result<Blobs, RegistryError> {
    let Some(RegistryImage { reference: name, digest }) = source.in_registry() else {
        return Ok(Blobs::new());
    };

    let image = Arc::new(RemoteImage::new(name, registries)?);
    let digest = match digest {
        Some(digest) => digest.to_owned(),
        // Only the image of a managed server has not been pinned by a pacemaker.
        None => image.digest().await?,
    };

    let manifest = image.manifest(&digest).await?;
    let text = serde_json::json!(manifest).to_string();
    fs::create_dir(target).and_then(|()| fs::write(target.join(MANIFEST), text)).map_err(RegistryError::Write)?;

    manifest
        .layers
        .into_iter()
        .chain([manifest.config])
        .map(|descriptor| {
            let file = blob_name(&descriptor.digest).ok_or_else(|| RegistryError::Invalid(name.to_owned()))?;
            let image = Arc::clone(&image);
            let source = source.clone();
            Ok((target.join(file), Blob { image, source, descriptor }))
        })
        .collect()
}

async fn download(blob: Blob, path: PathBuf, cache: LayerCache) -> Result<(), Failure> {
    blob.image.download(&blob.descriptor, &path).await.map_err(|error| pull_failure(&blob.source, &error))?;
    blocking(move || {
        cache.add(&path);
        Ok(())
    })
    .await
}

fn total_size(blobs: &Blobs) -> u64 {
    blobs.values().map(|blob| blob_size(&blob.descriptor)).sum()
}

async fn with_timeout<T>(timeout: Span, work: impl Future<Output = T>) -> Result<T, Failure> {
    tokio::time::timeout(timeout.duration(), work).await.map_err(|_| {
        let text = format!("could not pull the images: it took longer than {timeout}");
        failure(FailureCode::FetchFailed, text)
    })
}

fn pull_failure(source: &ImageSource, error: &RegistryError) -> Failure {
    let text = format!("could not pull {source}: {}", host::error_chain(error));
    failure(FailureCode::FetchFailed, text)
}
