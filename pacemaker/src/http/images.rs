//! The images of a deployment: pins them, and says what follows from them.

use common::application::image::{Capability, NOTICE_KEY, VOLUMES};
use common::application::{InstanceTypeSpec, VersionSpec};
use common::id::WorkspaceStub;
use common::manifest::Notice;

use crate::duties::images::{ResolveError, references, resolve};
use crate::http::Api;
use crate::http::error::{ApiResult, Failure};

/// Pins the images of a new version: like those of the `pinned` types if there are any, or else to their current
/// digests.
pub(super) async fn apply_pinned(
    api: &Api,
    workspace: &WorkspaceStub,
    spec: &mut VersionSpec,
    pinned: Vec<InstanceTypeSpec>,
) -> ApiResult<Vec<Notice>> {
    let mut names = references(spec);
    for known in pinned {
        names.clear();
        if let Some(target) = spec
            .instance_types
            .iter_mut()
            .find(|target| target.name == known.name)
        {
            (target.runtime, target.sandbox, target.standalone) =
                (known.runtime, known.sandbox, known.standalone);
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
            common::application::keep::COST_NOTICE
        ));
    }
    let wants_network = spec
        .instance_types
        .iter()
        .any(InstanceTypeSpec::wants_network);
    if wants_network && !api.read(|state| state.supports(Capability::Network)) {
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
