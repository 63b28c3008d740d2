//! Resolves the tags of images to digests, when a version is deployed and when it is updated automatically.
//!
//! The pacemaker only reads manifests and configurations. It needs the volumes before the build, because they tie the
//! application to a node.

mod updates;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::application::VersionSpec;
use common::application::image::{ImageSource, RegistryAccess};
use common::id::WorkspaceStub;
use futures_util::future::try_join_all;
use node::registry::{RegistryError, RemoteImage};
use pacemaker_views::deployment::images::{ImageLookup, ResolvedImage, ResolvedImages, VolumesError, pin_images};
use pacemaker_views::workspaces;

use crate::auth::sealing::OpenError;
use crate::context::ClusterContext;

pub(crate) use updates::ImageUpdates;

/// The time limit for each image. It leaves a quarter of [`ANSWER_SECONDS`](common::api::ANSWER_SECONDS) for the rest.
const TIMEOUT: host::Interval = host::Interval::new("registry", Duration::from_secs(45));

/// Why the images of a version cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ResolveError {
    #[error("could not use the image {0}: {1}")]
    Registry(String, RegistryError),
    #[error(transparent)]
    Volumes(#[from] VolumesError),
    #[error(transparent)]
    Sealed(#[from] OpenError),
}

/// Asks the registries for images. The result leaves out the images that turn out to be `pinned` already.
pub(crate) async fn look_up(
    context: &ClusterContext,
    workspace: &WorkspaceStub,
    lookups: Vec<ImageLookup>,
    pinned: &BTreeSet<&ImageSource>,
) -> Result<ResolvedImages, ResolveError> {
    let registries = registries(context, workspace)?;
    let answers = lookups.into_iter().map(async |lookup| match describe(&lookup, &registries, pinned).await {
        Ok(image) => Ok(image.map(|image| (lookup, image))),
        Err(error) => Err(ResolveError::Registry(lookup.name, error)),
    });
    let answers = try_join_all(answers.collect::<Vec<_>>()).await?;
    Ok(answers.into_iter().flatten().collect())
}

async fn describe(
    lookup: &ImageLookup,
    registries: &[RegistryAccess],
    pinned: &BTreeSet<&ImageSource>,
) -> Result<Option<ResolvedImage>, RegistryError> {
    let ImageLookup { name, digest: given_digest } = lookup;
    let image = RemoteImage::new(name, registries)?;
    let asking = async {
        let digest = match given_digest {
            Some(digest) => digest.clone(),
            None => image.digest().await?,
        };
        let source = ImageSource::Registry { reference: name.clone(), digest: Some(digest.clone()) };
        if pinned.contains(&source) {
            return Ok(None);
        }
        let config = image.config(&digest).await?;
        Ok(Some(ResolvedImage { digest, config }))
    };

    let limit = TIMEOUT.get();
    tokio::time::timeout(limit, asking).await.unwrap_or_else(|_| {
        let reason = format!("the pacemaker got no response within {}s", limit.as_secs());
        Err(RegistryError::Unreachable(image.registry().to_owned(), reason))
    })
}

/// Pins the images with these names to the given digests, or else to the digests that they have now.
pub(crate) async fn resolve(
    context: &ClusterContext,
    workspace: &WorkspaceStub,
    names: BTreeMap<String, Option<String>>,
    spec: &mut VersionSpec,
) -> Result<(), ResolveError> {
    let lookups = names.into_iter().map(|(name, digest)| ImageLookup { name, digest }).collect();
    let images = look_up(context, workspace, lookups, &spec.image_sources()).await?;
    Ok(pin_images(spec, &images)?)
}

fn registries(context: &ClusterContext, workspace: &WorkspaceStub) -> Result<Vec<RegistryAccess>, OpenError> {
    context.read(|state| {
        workspaces::registries(state, workspace)
            .map(|(view, sealed)| {
                let text = context.sealer.open(&RegistryAccess::variable(&view.registry), &sealed.0)?;
                let access = serde_json::from_str::<RegistryAccess>(&text).inspect_err(|error| {
                    // Images of other registries must keep working. The error's text could quote the password.
                    tracing::warn!(
                        %workspace,
                        registry = view.registry,
                        cause = ?error.classify(),
                        "could not parse the stored credentials of a registry: continuing without them"
                    );
                });
                Ok(access.ok())
            })
            .filter_map(Result::transpose)
            .collect()
    })
}
