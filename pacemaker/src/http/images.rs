//! The images of a deployment: pins them, and says what follows from them.

use std::collections::BTreeMap;

use common::application::image::{Capability, ImageSpec, NOTICE_KEY, VOLUMES};
use common::application::{InstanceTypeSpec, VersionSpec};
use common::id::{InstanceTypeName, WorkspaceStub};
use common::manifest::Notice;
use common::manifest::overrides::Overrides;
use pacemaker_core::command::Define;

use crate::duties::images::{ResolveError, references, resolve};
use crate::http::Api;
use crate::http::error::{ApiResult, Failure};
use pacemaker_core::records::definitions::Definition;

/// Pins the images of a new version: like those of the `pinned` types if there are any, or else to their current
/// digests.
pub(super) async fn apply_pinned(
    api: &Api,
    workspace: &WorkspaceStub,
    spec: &mut VersionSpec,
    Pins {
        types: pinned,
        held,
    }: Pins,
) -> ApiResult<Vec<Notice>> {
    let mut names: BTreeMap<_, _> = references(spec)
        .into_iter()
        .map(|name| (name.clone(), held.get(&name).cloned()))
        .collect();
    for known in pinned {
        names.clear();
        if let Some(target) = spec
            .instance_types
            .iter_mut()
            .find(|target| target.name == known.name)
        {
            target.pin_like(&known);
        }
    }
    if spec.images().next().is_some() {
        Box::pin(resolve(&api.context, workspace, names, spec))
            .await
            .map_err(|error| refusal(&error))?;
    }
    let mut messages = Vec::new();
    for instance_type in &spec.instance_types {
        let Some(image) = instance_type.runtime.image() else {
            continue;
        };
        let paths: Vec<&str> = image
            .volumes
            .iter()
            .map(|volume| volume.path.as_str())
            .collect();
        let port = instance_type
            .sandbox
            .port
            .map(|port| format!(" on port {port}"))
            .unwrap_or_default();
        let keep_hint = if paths.is_empty() {
            String::new()
        } else {
            format!(", and keeps {}", paths.join(", "))
        };
        messages.push(format!(
            "`{}` runs {}{port}{keep_hint}",
            instance_type.name, image.source
        ));
    }
    if spec.images().any(|image| !image.volumes.is_empty()) {
        messages.push(format!(
            "volumes are in the service `{VOLUMES}`: {}",
            spec.cost_notice()
        ));
    }
    let wants_network = spec
        .instance_types
        .iter()
        .any(InstanceTypeSpec::wants_network);
    if wants_network && !api.read(|state| state.has_capability(Capability::Network)) {
        messages.push(format!(
            "instances use the machine's network, so they must listen on the port in PORT, and cannot reach each other by name. For their own network, a node needs {}",
            Capability::Network.needs()
        ));
    }
    let notice = |message| Notice {
        line: 1,
        path: NOTICE_KEY.to_owned(),
        message,
    };
    Ok(messages.into_iter().map(notice).collect())
}

fn refusal(error: &ResolveError) -> Failure {
    Failure::unprocessable(
        "image_unavailable",
        "An image cannot be used.",
        error.to_string(),
    )
}

/// The images that a new version takes from another one.
pub(super) struct Pins {
    /// The types of a version with the same manifest.
    pub(super) types: Vec<InstanceTypeSpec>,
    /// The digests of tags that are not resolved again.
    pub(super) held: BTreeMap<String, String>,
}

/// The digests of pinned images by their names.
pub(super) fn digests<'a>(images: impl Iterator<Item = &'a ImageSpec>) -> BTreeMap<String, String> {
    images
        .filter_map(|image| image.source.in_registry())
        .filter_map(|(name, digest)| Some((name.to_owned(), digest?.to_owned())))
        .collect()
}

/// Pins the new images of a definition, and looks up the port of those whose override was removed.
pub(super) async fn pin_definition(api: &Api, define: &mut Define) -> ApiResult<()> {
    let Definition {
        code: Some(code),
        overrides,
        ..
    } = &mut *define.wanted
    else {
        return Ok(());
    };
    let has_port = |all: &Overrides, of: &InstanceTypeName| {
        all.get(of)
            .is_some_and(|values| values.contains_key("port"))
    };
    let mut names = BTreeMap::new();
    for one in &mut code.spec.instance_types {
        let Some((name, digest)) = one
            .runtime
            .image()
            .and_then(|image| image.source.in_registry())
        else {
            continue;
        };
        let lacks_port =
            has_port(&define.before.overrides, &one.name) && !has_port(overrides, &one.name);
        if lacks_port || digest.is_none() {
            names.insert(name.to_owned(), digest.map(str::to_owned));
        }
        if lacks_port {
            let types = pacemaker_core::definition::read_manifest(&code.manifest, overrides)?
                .spec
                .instance_types;
            one.sandbox.port = types
                .iter()
                .find(|written| written.name == one.name)
                .and_then(|written| written.sandbox.port);
        }
    }
    for one in code.spec.instance_types.iter_mut().filter(|one| {
        one.image_reference()
            .is_some_and(|name| names.contains_key(name))
    }) {
        one.unpin();
    }
    Box::pin(resolve(
        &api.context,
        &define.workspace,
        names,
        &mut code.spec,
    ))
    .await
    .map_err(|error| refusal(&error))
}
