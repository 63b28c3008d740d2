//! The last resort of a node without BuildKit. This path is frozen: what `buildah` gets wrong is refused, not repaired.
//!
//! ```text
//! Dockerfile ──parse──► instructions ──rewrite──► {Dockerfile, <digest>/<here-document>}
//! ```
//! These files are a second build context, so the source stays as it is.

mod rewrite;

use std::collections::BTreeMap;

use common::application::image::RegistryAccess;
use common::instance::{Failure, FailureCode};
use node::registry::{RegistryError, RemoteImage};

use super::{DockerfileBuild, Recipe, Variables};
use crate::failure::failure;
use crate::machine::tools::run_tool;
use crate::packages::image::node_architecture;
use rewrite::{BuildInputs, WORKING_DIRECTORY, rewrite};

/// Adapts a Dockerfile to the node's `buildah`, which is often years older than the syntax that users write.
pub(super) async fn recipe(build: &DockerfileBuild<'_>, text: &str) -> Result<Recipe, Failure> {
    let registries = build.registries;
    let mut inputs = BuildInputs {
        version: host::spawn_blocking(buildah_version).await.unwrap_or(u32::MAX),
        architecture: node_architecture(),
        arguments: build.values().arguments,
        target: build.target.to_owned(),
        images: BTreeMap::new(),
    };

    let refused = |refusal| build.refused(&refusal);
    let mut rewritten = rewrite(text, &inputs).map_err(refused)?;
    if !rewritten.needed_images.is_empty() {
        for name in rewritten.needed_images {
            let variables = Box::pin(variables_of(&name, registries)).await.map_err(|error| {
                let text = format!("could not read the variables of {name}: {error}");
                failure(FailureCode::FetchFailed, text)
            })?;
            inputs.images.insert(name, variables);
        }
        rewritten = rewrite(text, &inputs).map_err(refused)?;
    }

    let mut files = rewritten.documents;
    files.insert("Dockerfile".to_owned(), rewritten.text);
    Ok(Recipe {
        script: include_str!("buildah/buildah.sh"),
        files,
        variables: [("PM_MIRRORS".to_owned(), mirrors(registries))].into(),
        ..Recipe::default()
    })
}

/// The minor version of `buildah`. An unknown version counts as new, so that nothing is refused by mistake.
fn buildah_version() -> u32 {
    let output = run_tool("buildah", &["--version"], "").unwrap_or_default();
    output.strip_prefix("buildah version 1.").and_then(|rest| rest.split('.').next()?.parse().ok()).unwrap_or(u32::MAX)
}

async fn variables_of(name: &str, registries: &[RegistryAccess]) -> Result<Variables, RegistryError> {
    let image = RemoteImage::new(name, registries)?;
    let config = image.config(&image.digest().await?).await?;
    let pairs = config.variables().chain([(WORKING_DIRECTORY, config.directory())]);
    Ok(pairs.map(|(name, value)| (name.into(), value.into())).collect())
}

/// The mirrors in the format of `registries.conf`. Names without a host mean Docker Hub, as in Docker.
fn mirrors(registries: &[RegistryAccess]) -> String {
    let entries = registries.iter().map(|access| {
        let prefix = &access.registry;
        let location = access.host();
        let insecure = access.is_local();
        format!("[[registry]]\nprefix = \"{prefix}\"\nlocation = \"{location}\"\ninsecure = {insecure}\n")
    });
    format!("unqualified-search-registries = [\"docker.io\"]\n{}", entries.collect::<String>())
}

#[cfg(test)]
mod tests;
