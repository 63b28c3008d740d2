//! The settings that a release generates, requires and uses.

use std::collections::{BTreeMap, BTreeSet};

use common::application::image::interpolation::interpolate;
use common::application::{InstanceTypeSpec, VersionSpec};
use common::credentials::default_variables;
use common::settings::{Settings, VariableName};

use super::apply_settings;
use crate::applications::deploy::Deploy;
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::settings::{Sealed, Value};
use crate::state::State;

impl Application {
    /// Gives a new version the generated secrets that it lacks.
    ///
    /// A release that failed or was rolled back may have initialized a database with its secrets, so its secrets are
    /// used again.
    pub(crate) fn add_secrets(&mut self, version: &mut Version, generated: &BTreeMap<VariableName, Sealed>) {
        for (name, sealed) in generated {
            if version.settings.all.contains_key(name)
                || version.workspace_secrets.contains_key(name)
                || version.types().any(|spec| spec.env.contains_key(name.as_str()))
            {
                continue;
            }

            let earlier = self.versions.values().rev().find_map(|release| release.settings.all.get(name).cloned());
            let value = earlier.unwrap_or_else(|| Value::Secret(sealed.clone()));
            if self.current.is_none() {
                self.settings.all.insert(name.clone(), value.clone());
            }
            version.settings.all.insert(name.clone(), value);
        }
    }
}

/// The settings without which a version must not start, as in `${NAME:?}`, and that are neither in `settings` nor
/// known from elsewhere.
pub(super) fn missing_settings(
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

impl State {
    /// Refuses a deployment that lacks required settings, apart from those that it copies or generates.
    pub(crate) fn check_required(
        &self,
        application: &Application,
        deploy: &Deploy,
        mut settings: Settings<Value>,
    ) -> Result<(), Rejection> {
        let workspace = &deploy.workspace;
        let spec = &*deploy.spec;
        let generated = &deploy.secrets;

        if let Some(copy) = deploy.settings_of.and_then(|id| self.settings_to_copy(id, workspace)) {
            copy.apply_to(&mut settings);
        }

        let workspace_secrets = self.secrets_from_workspace(application, spec);
        let is_known = |name: &str| {
            let is_secret = workspace_secrets.keys().chain(generated.keys()).any(|secret| secret.as_str() == name);
            is_secret
                || spec.services.iter().chain(&application.attached).any(|service| {
                    service.env.contains_key(name)
                        || default_variables(service.plugin.as_str()).any(|variable| variable == name)
                })
        };

        let spec = self.with_workspace(application, spec);
        let missing = Vec::from_iter(missing_settings(&spec, &settings, &is_known));
        if missing.is_empty() {
            return Ok(());
        }

        Err(RejectionCode::Invalid.with(format!(
            "the application requires a value for {}: run `pm env set {} {} --workspace {workspace}`",
            missing.join(", "),
            spec.application,
            missing.join(" ")
        )))
    }
}

impl Version {
    /// The application's variables that a type depends on; none if it gets all.
    pub(super) fn used_names(&self, spec: &InstanceTypeSpec) -> Option<BTreeSet<String>> {
        let image = spec.runtime.image().filter(|image| image.container.is_isolated())?;
        let type_settings = self.settings.types.get(&spec.name).into_iter().flatten();

        let mut names = image.referenced_names(&spec.env);
        names.extend(type_settings.map(|(name, _)| name.to_string()));
        Some(names)
    }

    /// True if no process gets a setting, because each has only the variables under its `environment`.
    pub fn ignores_setting(&self, name: &VariableName) -> bool {
        self.types().all(|spec| self.used_names(spec).is_some_and(|names| !names.contains(name.as_str())))
    }
}
