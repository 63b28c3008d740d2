//! The secrets that a release generates, and the required settings that it lacks.

use std::collections::{BTreeMap, BTreeSet};

use common::application::VersionSpec;
use common::application::image::interpolation::interpolate;
use common::settings::{Settings, VariableName};

use crate::records::applications::queries::apply_settings;
use crate::records::applications::{Application, Version};
use crate::records::settings::{Sealed, Value};

/// Gives a new version the generated secrets that it lacks.
///
/// A release that failed or was rolled back may have initialized a database with its secrets, so its secrets are
/// used again.
pub(crate) fn add_secrets(
    application: &mut Application,
    version: &mut Version,
    generated: &BTreeMap<VariableName, Sealed>,
) {
    for (name, sealed) in generated {
        if version.settings.all.contains_key(name)
            || version.workspace_secrets.contains_key(name)
            || version.types().any(|spec| spec.env.contains_key(name.as_str()))
        {
            continue;
        }

        let earlier = application.versions.values().rev().find_map(|release| release.settings.all.get(name).cloned());
        let value = earlier.unwrap_or_else(|| Value::Secret(sealed.clone()));
        if application.current.is_none() {
            application.settings.all.insert(name.clone(), value.clone());
        }
        version.settings.all.insert(name.clone(), value);
    }
}

/// The settings without which a version must not start, as in `${NAME:?}`, and that are neither in `settings` nor
/// known from elsewhere.
pub fn missing_settings(
    spec: &VersionSpec,
    settings: &Settings<Value>,
    is_known: &dyn Fn(&str) -> bool,
) -> BTreeSet<String> {
    let mut missing = BTreeSet::new();
    for instance_type in &spec.instance_types {
        let Some(image) = instance_type.runtime.image() else {
            continue;
        };

        let mut values = BTreeMap::new();
        apply_settings(&mut values, settings, Some(&instance_type.name));
        let interpolated_env =
            instance_type.env.iter().filter(|(name, _)| image.interpolates && !values.contains_key(*name));
        for template in interpolated_env.map(|(_, template)| template).chain(image.templates()) {
            let value_of = |name: &str| {
                let from_manifest = instance_type.env.get(name).filter(|value| *value != template);
                values.get(name).or(from_manifest).cloned().or_else(|| is_known(name).then(|| name.to_owned()))
            };
            missing.extend(interpolate(template, &value_of).required);
        }
    }

    missing
}
