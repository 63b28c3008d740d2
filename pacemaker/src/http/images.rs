//! Pins the images of a changed definition.

use std::collections::BTreeMap;

use common::id::InstanceTypeName;
use common::manifest::overrides::Overrides;
use pacemaker_core::command::Define;
use pacemaker_core::records::definitions::Definition;

use crate::duties::images::resolve;
use crate::http::Api;
use crate::http::error::{ApiResult, Failure};

/// The refusal of an image.
pub(super) fn refusal(error: &dyn std::error::Error) -> Failure {
    Failure::unprocessable("image_unavailable", "An image cannot be used.", error.to_string())
}

/// Pins the new images of a definition, and looks up the port of those whose override was removed.
pub(super) async fn pin_definition(api: &Api, define: &mut Define) -> ApiResult<()> {
    let Definition { code: Some(code), overrides, .. } = &mut *define.wanted else {
        return Ok(());
    };
    let has_port =
        |all: &Overrides, of: &InstanceTypeName| all.get(of).is_some_and(|values| values.contains_key("port"));
    let mut names = BTreeMap::new();
    for one in &mut code.spec.instance_types {
        let Some((name, digest)) = one.runtime.image().and_then(|image| image.source.in_registry()) else {
            continue;
        };
        let lacks_port = has_port(&define.before.overrides, &one.name) && !has_port(overrides, &one.name);
        if lacks_port || digest.is_none() {
            names.insert(name.to_owned(), digest.map(str::to_owned));
        }
        if lacks_port {
            let types = pacemaker_core::definition::read_manifest(&code.manifest, overrides)?.spec.instance_types;
            one.sandbox.port =
                types.iter().find(|written| written.name == one.name).and_then(|written| written.sandbox.port);
        }
    }
    for one in code
        .spec
        .instance_types
        .iter_mut()
        .filter(|one| one.image_reference().is_some_and(|name| names.contains_key(name)))
    {
        one.unpin();
    }
    Box::pin(resolve(&api.context, &define.workspace, names, &mut code.spec)).await.map_err(|error| refusal(&error))
}
