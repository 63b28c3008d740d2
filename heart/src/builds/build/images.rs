//! Adds images to a build's package: pulls images from registries, and builds Dockerfiles.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use common::application::image::{ImageSource, ImageSpec, REGISTRY_PREFIX, RegistryAccess};
use common::assignment::AssignedBuild;
use common::instance::Failure;
use host::remove_if_present;
use tokio_util::sync::CancellationToken;

use super::dockerfile::{DockerfileBuild, explain_closed_registry};
use super::{Shared, aborted, blocking};
use crate::failure::disk_failure;
use crate::machine::directories::WorkDirectory;
use crate::packages::image::{IMAGES_DIRECTORY, StoredImage, needs_sandbox, node_architecture, unusable};

impl Shared {
    /// Puts all images of a version into its package. Returns the length of the job's log.
    pub(super) async fn add_images(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
        cancelled: &CancellationToken,
    ) -> Result<u64, Failure> {
        self.planner.home(assigned.home.as_deref()).ok_or_else(needs_sandbox)?;
        let registries: Vec<RegistryAccess> = assigned
            .env
            .iter()
            .filter(|(name, _)| name.starts_with(REGISTRY_PREFIX))
            .filter_map(|(name, text)| parse_registry_access(name, text))
            .collect();

        // The images are collected where neither the source nor its commands can change them.
        let staging_directory = directory.root().join("images");
        let storage_failure = disk_failure("store an image");
        fs::create_dir(&staging_directory).map_err(storage_failure)?;

        let sources: BTreeSet<_> = assigned.images.iter().map(|image| &image.source).collect();
        let pulling = Box::pin(self.pull(assigned, &sources, &registries, &staging_directory));
        cancelled.run_until_cancelled(pulling).await.ok_or_else(aborted)??;

        let mut log_length = 0;
        for source in sources {
            let ImageSource::Dockerfile { context, file, target, arguments } = source else {
                continue;
            };
            let build = DockerfileBuild {
                heart: self,
                assigned,
                directory,
                cancelled,
                registries: &registries,
                context,
                file,
                target: target.as_deref().unwrap_or_default(),
                arguments,
            };
            log_length = Box::pin(build.run()).await.map_err(|failure| explain_closed_registry(failure, assigned))?;
            let target = staging_directory.join(source.key());
            fs::rename(directory.temporary().join("image"), target).map_err(storage_failure)?;
        }

        let code = directory.code();
        let images_dir = directory.code().join(IMAGES_DIRECTORY);
        blocking(move || remove_if_present(&images_dir).and_then(|()| fs::rename(staging_directory, images_dir)))
            .await?;
        for image in &assigned.images {
            check(&code, image).map_err(|error| unusable(image, &error))?;
        }
        Ok(log_length)
    }
}

/// Parses a registry's variable. An invalid variable does not fail the build, which may not need that registry.
fn parse_registry_access(variable: &str, text: &str) -> Option<RegistryAccess> {
    match serde_json::from_str(text) {
        Ok(access) => Some(access),
        Err(error) => {
            // The text of the error may quote the password.
            tracing::warn!(
                variable,
                cause = ?error.classify(),
                column = error.column(),
                "could not parse the settings of a registry: building without its login and mirror"
            );
            None
        }
    }
}

/// Refuses an image that could not run here, or would lose data.
fn check(package: &Path, image: &ImageSpec) -> io::Result<()> {
    let config = StoredImage::open(package, image)?.config()?;
    let node_arch = node_architecture();
    if !["", &node_arch].contains(&config.architecture.as_str()) {
        return Err(io::Error::other(format!(
            "it is for {:.32?}, but this node has an {node_arch} processor",
            config.architecture
        )));
    }

    if let Some(path) = image.unlisted_volumes(&config).first() {
        return Err(io::Error::other(format!(
            "its base image has the volume {path}, whose data would be lost: \
             add `VOLUME {path}` to the Dockerfile, or list it under `volumes` or `ephemeral` in the manifest"
        )));
    }
    Ok(())
}
