//! The settings that a release generates, requires and uses.

use std::collections::{BTreeMap, BTreeSet};

use common::application::image::interpolation::interpolate;
use common::application::{InstanceTypeSpec, VersionSpec};
use common::credentials::default_variables;
use common::settings::{Settings, VariableName};

use super::add_to;
use crate::applications::deploy::Deploy;
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::settings::{Sealed, Value};
use crate::state::State;

impl Application {
    /// Gives a new version the generated secrets that it lacks.
    ///
    /// A release that failed or was rolled back may have initialized a database with its secrets, so those are used again.
    pub(crate) fn add_secrets(&mut self, version: &mut Version, generated: &BTreeMap<VariableName, Sealed>) {
        for (name, sealed) in generated {
            if version.settings.all.contains_key(name)
                || version.workspace_secrets.contains_key(name)
                || version.types().any(|one| one.env.contains_key(name.as_str()))
            {
                continue;
            }
            let mut versions = self.versions.values().rev();
            let earlier = versions.find_map(|one| one.settings.all.get(name).cloned());
            let value = earlier.unwrap_or_else(|| Value::Secret(sealed.clone()));
            if self.current.is_none() {
                self.settings.all.insert(name.clone(), value.clone());
            }
            version.settings.all.insert(name.clone(), value);
        }
    }
}

/// The settings without which a version must not start, as in `${NAME:?}`, and that are neither in `settings` nor known.
pub(super) fn missing_settings(
    spec: &VersionSpec,
    settings: &Settings<Value>,
    is_known: &dyn Fn(&str) -> bool,
) -> BTreeSet<String> {
    let mut missing = BTreeSet::new();
    for one in &spec.instance_types {
        let Some(image) = one.runtime.image() else {
            continue;
        };
        let mut set = BTreeMap::new();
        add_to(&mut set, settings, Some(&one.name));
        let shared = one.env.iter();
        let shared = shared.filter(|(name, _)| image.interpolates && !set.contains_key(*name));
        for template in shared.map(|(_, template)| template).chain(image.templates()) {
            let value_of = |name: &str| {
                let own = one.env.get(name).filter(|value| *value != template);
                let value = set.get(name).or(own).cloned();
                value.or_else(|| is_known(name).then(|| name.to_owned()))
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
        release: &Deploy,
        mut settings: Settings<Value>,
    ) -> Result<(), Rejection> {
        let (workspace, spec, generated) = (&release.workspace, &*release.spec, &release.secrets);
        if let Some(copy) = release.settings_of.and_then(|id| self.settings_to_copy(id, workspace)) {
            copy.apply_to(&mut settings);
        }
        let shared = self.secrets_from_workspace(application, spec);
        let is_known = |name: &str| {
            let mut names = shared.keys().chain(generated.keys());
            let mut services = spec.services.iter().chain(&application.attached);
            names.any(|known| known.as_str() == name)
                || services.any(|service| {
                    service.env.contains_key(name)
                        || default_variables(service.plugin.as_str()).any(|usual| usual == name)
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
        let image = spec.runtime.image();
        let image = image.filter(|image| image.container.is_isolated())?;
        let own = self.settings.types.get(&spec.name).into_iter().flatten();
        let mut names = image.referenced_names(&spec.env);
        names.extend(own.map(|(name, _)| name.to_string()));
        Some(names)
    }

    /// True if no process gets a setting, because each has only the variables under its `environment`.
    pub fn ignores_setting(&self, name: &VariableName) -> bool {
        self.types().all(|spec| self.used_names(spec).is_some_and(|names| !names.contains(name.as_str())))
    }
}
