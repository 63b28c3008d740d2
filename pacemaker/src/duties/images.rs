//! Resolves the tags of images to digests, when a version is deployed and when it is updated automatically.
//!
//! The pacemaker only reads manifests and configurations. It needs the volumes before the build, because they tie the
//! application to a node.

mod updates;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::application::VersionSpec;
use common::application::image::{ImageSource, RegistryAccess, VOLUMES, VOLUMES_MAX};
use common::id::WorkspaceStub;
use futures_util::future::try_join_all;
use pacemaker_client::registry::{RegistryError, RemoteImage};

use crate::auth::sealing::OpenError;
use crate::context::ClusterContext;

pub(crate) use updates::ImageUpdates;

/// The time limit for all registries together. Clients wait 15 seconds for the response to a deployment.
const TIMEOUT: Duration = Duration::from_secs(12);

/// Why the images of a version cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ResolveError {
    #[error("could not use the image {0}: {1}")]
    Registry(String, RegistryError),
    #[error("the registries did not respond within {}s: the pacemakers must be able to reach them", TIMEOUT.as_secs())]
    Silent,
    #[error(
        "an image can have at most {VOLUMES_MAX} volumes, and next to volumes, no service can be named `{VOLUMES}`"
    )]
    Volumes,
    #[error(transparent)]
    Sealed(#[from] OpenError),
}

/// The names of a version's images in registries.
pub(crate) fn references(spec: &VersionSpec) -> BTreeSet<String> {
    let names = spec.images().filter_map(|image| match &image.source {
        ImageSource::Registry { reference, .. } => Some(reference.clone()),
        ImageSource::Dockerfile { .. } => None,
    });
    names.collect()
}

/// Pins the images with these names to the given digests, or else to those that they have now.
pub(crate) async fn resolve(
    context: &ClusterContext,
    workspace: &WorkspaceStub,
    names: BTreeMap<String, Option<String>>,
    spec: &mut VersionSpec,
) -> Result<(), ResolveError> {
    let registries = registries(context, workspace)?;
    let known = spec.image_sources();
    let lookups = names.into_iter().map(async |(name, held)| {
        let lookup = async {
            let image = RemoteImage::new(&name, &registries)?;
            let digest = match held {
                Some(digest) => digest,
                None => image.digest().await?,
            };
            let source = ImageSource::Registry {
                reference: name.clone(),
                digest: Some(digest.clone()),
            };
            if known.contains(&source) {
                return Ok(None);
            }
            Ok(Some((source.key(), image.config(&digest).await?, digest)))
        };
        let found = lookup.await;
        found.map_err(|error| ResolveError::Registry(name, error))
    });
    let found = tokio::time::timeout(TIMEOUT, try_join_all(lookups.collect::<Vec<_>>())).await;
    for (key, config, digest) in found
        .map_err(|_| ResolveError::Silent)??
        .into_iter()
        .flatten()
    {
        for instance_type in &mut spec.instance_types {
            if instance_type
                .runtime
                .image()
                .is_some_and(|image| image.source.key() == key)
            {
                instance_type.pin(&digest, &config);
            }
        }
    }
    let fits = spec
        .images()
        .all(|image| image.volumes.len() <= VOLUMES_MAX);
    (fits && spec.store_volumes())
        .then_some(())
        .ok_or(ResolveError::Volumes)
}

fn registries(
    context: &ClusterContext,
    workspace: &WorkspaceStub,
) -> Result<Vec<RegistryAccess>, OpenError> {
    context.read(|state| {
        let opened = state.registries(workspace).map(|(view, sealed)| {
            let text = context
                .sealer
                .open(&RegistryAccess::variable(&view.registry), &sealed.0)?;
            Ok(serde_json::from_str(&text).ok())
        });
        opened.filter_map(Result::transpose).collect()
    })
}
