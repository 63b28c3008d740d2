//! Pins the images of a changed definition.

use std::collections::BTreeMap;

use common::application::image::RegistryImage;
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

/// Pins the new images of a definition, and looks up the port of each type whose port override was removed.
pub(super) async fn pin_definition(api: &Api, define: &mut Define) -> ApiResult<()> {
    let Definition { code: Some(code), overrides, .. } = &mut *define.wanted else {
        return Ok(());
    };

    let has_port = |overrides: &Overrides, name: &InstanceTypeName| {
        overrides.get(name).is_some_and(|values| values.contains_key("port"))
    };
    let mut names = BTreeMap::new();
    for instance_type in &mut code.spec.instance_types {
        let image = instance_type.runtime.image().and_then(|image| image.source.in_registry());
        let Some(RegistryImage { reference: name, digest }) = image else {
            continue;
        };
        let lost_port_override =
            has_port(&define.before.overrides, &instance_type.name) && !has_port(overrides, &instance_type.name);
        if lost_port_override || digest.is_none() {
            names.insert(name.to_owned(), digest.map(str::to_owned));
        }
        if lost_port_override {
            let types =
                pacemaker_views::definition::compile::read_manifest(&code.manifest, overrides)?.spec.instance_types;
            instance_type.sandbox.port = types
                .iter()
                .find(|declared| declared.name == instance_type.name)
                .and_then(|declared| declared.sandbox.port);
        }
    }

    for instance_type in &mut code.spec.instance_types {
        if instance_type.image_reference().is_some_and(|name| names.contains_key(name)) {
            instance_type.unpin();
        }
    }

    Box::pin(resolve(&api.context, &define.workspace, names, &mut code.spec)).await.map_err(|error| refusal(&error))
}
