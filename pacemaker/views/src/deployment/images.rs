//! The images of a deployment: fills their names from the settings, and pins them to digests.

use std::collections::{BTreeMap, BTreeSet};

use common::application::image::interpolation::{interpolate, names};
use common::application::image::{Capability, ImageConfig, NOTICE_KEY, VOLUMES, VOLUMES_MAX, is_reference};
use common::application::{InstanceTypeSpec, VersionSpec};
use common::id::InstanceTypeName;
use common::manifest::{image_templates, with_image};
use common::secret::is_secret_name;
use pacemaker_core::State;
use pacemaker_core::command::{ChangeSettings, Define, Rejection};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::definition::invalid;
use pacemaker_core::lookups::definitions::{definition_of, variables_of};
use pacemaker_core::lookups::{previews, suitable_nodes};
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::definitions::Variables;
use pacemaker_core::records::settings::Value;

use crate::definition::{OpenSecret, compile};
use crate::deployment::draft::Draft;
use crate::deployment::{CodeSource, DeploymentError};

/// An image to look up in its registry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImageLookup {
    /// The name of the image.
    pub name: String,
    /// The digest to keep. If there is none, the tag is resolved again.
    pub digest: Option<String>,
}

/// The answers of registries.
pub type ResolvedImages = BTreeMap<ImageLookup, ResolvedImage>;

/// An image as its registry describes it.
#[derive(Clone, Debug)]
pub struct ResolvedImage {
    /// The image's digest.
    pub digest: String,
    /// The image's configuration.
    pub config: ImageConfig,
}

/// The volumes of a release cannot be stored.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("an image can have at most {VOLUMES_MAX} volumes, and next to volumes, no service can be named `{VOLUMES}`")]
pub struct VolumesError;

/// Pins the types that run these images, and adds the service for their volumes.
///
/// # Errors
/// If the volumes do not fit.
pub fn pin_images<'a>(
    spec: &mut VersionSpec,
    images: impl IntoIterator<Item = (&'a ImageLookup, &'a ResolvedImage)>,
) -> Result<(), VolumesError> {
    for (ImageLookup { name, .. }, image) in images {
        for instance_type in
            spec.instance_types.iter_mut().filter(|instance_type| instance_type.image_reference() == Some(name))
        {
            instance_type.pin(&image.digest, &image.config);
        }
    }

    let fits = spec.images().all(|image| image.volumes.len() <= VOLUMES_MAX);
    if !fits {
        return Err(VolumesError);
    }

    let is_stored = spec.store_volumes();
    if is_stored { Ok(()) } else { Err(VolumesError) }
}

/// Writes the images that the settings name into an uploaded manifest.
pub(super) fn fill_images(draft: &mut Draft<'_>) -> Result<(), Rejection> {
    if !draft.request.options.source.is_upload() || draft.spec.images().next().is_none() {
        return Ok(());
    }

    let settings = ImageSettings::of(draft.state, &draft.application, &draft.wanted.variables);
    for (instance_type, template) in image_templates(&draft.manifest) {
        let image = settings.fill_template(&instance_type, &template, draft.surroundings.open)?;
        let filled = with_image(&draft.manifest, &instance_type, &image);
        draft.manifest =
            filled.ok_or_else(|| invalid(format!("`{instance_type}` has `image_template` without `image`")))?;
    }
    Ok(())
}

/// Pins the images. A release that is deployed again keeps its digests, and other digests come from the registries.
pub(super) fn pin_draft_images(draft: &mut Draft<'_>) -> Result<(), DeploymentError> {
    let pinned = &draft.request.content.pinned;
    let is_pull = draft.request.options.source == CodeSource::Pull;
    let mut lookups = BTreeSet::new();
    if is_pull || pinned.is_empty() {
        lookups = image_lookups(draft, is_pull);
    } else {
        for spec in &mut draft.spec.instance_types {
            if let Some(earlier) = pinned.iter().find(|earlier| earlier.name == spec.name) {
                spec.pin_like(earlier);
            }
        }
    }

    let resolved = draft.surroundings.images;
    let missing: Vec<_> = lookups.iter().filter(|lookup| !resolved.contains_key(*lookup)).cloned().collect();
    if !missing.is_empty() {
        return Err(DeploymentError::ImagesNeeded(missing));
    }
    if draft.spec.images().next().is_some() {
        pin_images(&mut draft.spec, resolved.iter().filter(|(lookup, _)| lookups.contains(*lookup)))?;
    }

    let earlier_sources: BTreeSet<_> = pinned.iter().filter_map(|spec| Some(&spec.runtime.image()?.source)).collect();
    let has_built_image = earlier_sources.iter().any(|source| source.is_built());
    if is_pull && earlier_sources == draft.spec.image_sources() && !has_built_image {
        let reason = "The current release has no image of which there is a newer one.";
        return Err(DeploymentError::Unchanged(reason.to_owned()));
    }

    for message in describe_images(draft) {
        draft.add_notice(NOTICE_KEY, message);
    }
    Ok(())
}

/// The images to look up in registries. As in Compose, a tag keeps its image until the user pulls.
fn image_lookups(draft: &Draft<'_>, is_pull: bool) -> BTreeSet<ImageLookup> {
    let current = draft.application.current_version();
    let present_digests: BTreeMap<_, _> = current
        .iter()
        .flat_map(|version| version.spec.images())
        .filter(|image| !is_pull && image.interpolates && !image.is_updated)
        .filter_map(|image| image.source.in_registry())
        .map(|image| (image.reference, image.digest))
        .collect();

    draft
        .spec
        .instance_types
        .iter()
        .filter_map(InstanceTypeSpec::image_reference)
        .map(|name| {
            let digest = present_digests.get(name).copied().flatten();
            ImageLookup { name: name.to_owned(), digest: digest.map(str::to_owned) }
        })
        .collect()
}

fn describe_images(draft: &Draft<'_>) -> Vec<String> {
    let spec = &draft.spec;
    let mut messages = Vec::new();
    for instance_type in &spec.instance_types {
        let Some(image) = instance_type.runtime.image() else {
            continue;
        };
        let paths: Vec<&str> = image.volumes.iter().map(|volume| volume.path.as_str()).collect();
        let port = instance_type.sandbox.port.map(|port| format!(" on port {port}"));
        let volumes = (!paths.is_empty()).then(|| format!(", and keeps {}", paths.join(", ")));
        let details: String = port.into_iter().chain(volumes).collect();
        messages.push(format!("`{}` runs {}{details}", instance_type.name, image.source));
    }

    if spec.images().any(|image| !image.volumes.is_empty()) {
        messages.push(format!("volumes are in the service `{VOLUMES}`: {}", spec.cost_notice()));
    }

    let wants_network = spec.instance_types.iter().any(InstanceTypeSpec::wants_network);
    if wants_network && !suitable_nodes::has_capability(draft.state, Capability::Network) {
        messages.push(format!(
            "instances use the machine's network, so they must listen on the port in PORT, and cannot reach each \
             other by name; for their own network, a node needs {}",
            Capability::Network.needs()
        ));
    }

    messages
}

/// The variables that the name of an image can refer to: the settings for all types, and the workspace's variables.
struct ImageSettings(Variables);

impl ImageSettings {
    fn of(state: &State, application: &Application, settings: &Variables) -> Self {
        let shared = state
            .workspace_records()
            .get(&previews::variables_workspace(state, application))
            .into_iter()
            .flat_map(|workspace| &workspace.variables)
            .map(|(name, text)| (name.to_string(), Value::Plain(text.clone())));
        Self(shared.chain(settings.clone()).collect())
    }

    fn fill_template(
        &self,
        instance_type: &InstanceTypeName,
        template: &str,
        open: OpenSecret<'_>,
    ) -> Result<String, Rejection> {
        // Viewers see the name of the image, so it must not contain a variable that is named like a secret.
        // Other variables may be secrets only because `.env` was imported as a whole.
        if let Some(name) = names(template).iter().find(|name| is_secret_name(name)) {
            return Err(invalid(format!(
                "the image of `{instance_type}` cannot refer to {name}, because its name would show that secret"
            )));
        }

        let filled = interpolate(template, &|name| match self.0.get(name)? {
            Value::Plain(text) => Some(text.clone()),
            Value::Secret(sealed) => open(name, sealed),
        });
        if filled.required.is_empty() && is_reference(&filled.text) {
            return Ok(filled.text);
        }

        // Quote the template, because the filled name could show a secret.
        Err(invalid(format!(
            "with these settings, `{template:.200}` is not the name of an image for `{instance_type}`: check {}",
            names(template).join(", ")
        )))
    }
}

/// The command for a change of settings that also changes an image. None if it changes no image.
///
/// # Errors
/// If the settings do not give the name of an image, or do not fit the release.
pub fn define_with_images(
    state: &State,
    change: &ChangeSettings,
    open: OpenSecret<'_>,
) -> Result<Option<Define>, Rejection> {
    let Some(application) = state.deployed_to(&change.workspace, &change.application) else {
        return Ok(None);
    };
    let Some(current) = application.current_version().filter(|version| version.spec.images().next().is_some()) else {
        return Ok(None);
    };

    let before = definition_of(state, application);
    let mut wanted = before.clone();
    let mut settings = current.settings.clone();
    change.apply_to(&mut settings);
    wanted.variables = variables_of(&settings);

    let values = ImageSettings::of(state, application, &wanted.variables);
    let mut templates = image_templates(&current.manifest);
    let is_changed = |name: &String| before.variables.get(name) != wanted.variables.get(name);
    templates.retain(|_, template| names(template).iter().any(is_changed));
    for (instance_type, template) in templates {
        let image = values.fill_template(&instance_type, &template, open)?;
        let current_image = current.instance_type(&instance_type).and_then(InstanceTypeSpec::image_reference);
        if current_image != Some(image.as_str()) {
            compile::set_image(&mut wanted, &instance_type, &image)?;
        }
    }

    if wanted.code == before.code {
        return Ok(None);
    }
    change.check_release(state, current, &settings)?;
    compile::define(state, &change.workspace, &application.name, wanted, Operation::Edit).map(Some)
}
