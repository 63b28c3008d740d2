//! The settings that come with a deployment: the values that it sets, and the values from the project's `.env` files.

use common::application::image::interpolation::names;
use common::digest::Digest;
use common::id::InstanceTypeName;
use common::manifest::image_templates;
use common::settings::{SETTINGS_MAX, VariableName};
use common::suggestions::SETTINGS_KEY;

use super::draft::Draft;
use crate::definition::settings_of;
use crate::records::outcome::Rejection;
use crate::records::settings::{Sealed, Value, setting_key};

/// A value that comes with a deployment.
#[derive(Clone, Debug)]
pub struct NewSetting {
    /// The type that it is limited to.
    pub instance_type: Option<InstanceTypeName>,
    /// The variable.
    pub name: VariableName,
    /// The value as a secret.
    pub sealed: Sealed,
    /// The value, unless it is a secret.
    pub plain: Option<String>,
}

impl NewSetting {
    fn key(&self) -> String {
        setting_key(self.instance_type.as_ref(), &self.name)
    }

    /// The value to store. A secret stays a secret when it gets a new value.
    fn value_after(&self, current: Option<&Value>) -> Value {
        match (&self.plain, current) {
            (Some(text), None | Some(Value::Plain(_))) => Value::Plain(text.clone()),
            (None, _) | (_, Some(Value::Secret(_))) => Value::Secret(self.sealed.clone()),
        }
    }
}

fn digest_of(value: &Value) -> Digest {
    Digest::of(value.text().as_bytes())
}

impl Draft<'_> {
    /// Sets the request's settings, and imports each value of a file unless a command has decided that setting.
    pub(super) fn add_settings(&mut self) -> Result<(), Rejection> {
        let options = &self.request.options;
        for setting in &options.settings {
            let value = setting.value_after(self.wanted.variables.get(&setting.key()));
            self.wanted.variables.insert(setting.key(), value);
        }

        let mut ignored = Vec::new();
        for import in &options.imports {
            let key = import.key();
            let current = self.wanted.variables.get(&key);
            let value = import.value_after(current);
            if self.follows_file(import, &value) {
                self.imported.insert(key.clone(), Some(digest_of(&value)));
                self.wanted.variables.insert(key, value);
            } else if !current.is_some_and(|current| self.has_text_of(import, current)) {
                ignored.push(key);
            }
        }

        if self.imported.len() > SETTINGS_MAX {
            // The records only exceed the limit through names that the files no longer have, so drop those names.
            let keys: Vec<String> = options.imports.iter().map(NewSetting::key).take(SETTINGS_MAX).collect();
            self.imported.retain(|key, _| keys.contains(key));
        }

        if !ignored.is_empty() {
            let keys = ignored.join(" ");
            let application = self.application_argument();
            let text = format!(
                "`.env` differs from settings that do not follow it, which stay as they are: {keys}; \
                 `pm env set {application} NAME` changes one"
            );
            self.add_notice(SETTINGS_KEY, text);
        }

        // This only checks the names, the values and the limits.
        settings_of(&self.wanted.variables)?;
        Ok(())
    }

    /// True if a setting already has the text of an import.
    fn has_text_of(&self, import: &NewSetting, current: &Value) -> bool {
        match current {
            Value::Secret(sealed) => *sealed == import.sealed,
            Value::Plain(text) => (self.surroundings.open)(import.name.as_str(), &import.sealed).as_ref() == Some(text),
        }
    }

    /// True if a setting is new, or still has the value that it got from a file.
    fn follows_file(&self, import: &NewSetting, value: &Value) -> bool {
        let current = self.wanted.variables.get(&import.key());
        match (self.imported.get(&import.key()), current) {
            (Some(imported), Some(current)) => *imported == Some(digest_of(current)),
            (Some(_), None) => false,
            // An older `pm` may have imported the setting, without a record.
            (None, Some(current)) => current == value || self.was_written_into_image(import),
            (None, None) => !self.would_hide_command(import) && !self.would_hide_shared(import),
        }
    }

    /// True if an image takes this setting from now on. Until now the image had the file's value, so the stored setting
    /// may be stale, and would downgrade a database.
    fn was_written_into_image(&self, import: &NewSetting) -> bool {
        let is_named_in = |manifest: &str| {
            image_templates(manifest).values().flat_map(|template| names(template)).any(|name| name == import.key())
        };
        let current = self.application.current_version();
        import.plain.is_some()
            && is_named_in(&self.manifest)
            && current.is_some_and(|current| !is_named_in(&current.manifest))
    }

    /// True if a running application gets this variable from its workspace or from a service.
    fn would_hide_shared(&self, import: &NewSetting) -> bool {
        let state = self.state;
        let application = &self.application;
        application.current_version().is_some_and(|current| {
            state.home_workspace(application).is_some_and(|workspace| workspace.variables.contains_key(&import.name))
                || state.secrets_from_workspace(application, &current.spec).contains_key(&import.name)
                || state.service_variables(application, Some(current)).contains_key(import.name.as_str())
        })
    }

    /// True if an import for one type would override a setting that the type gets, and that a command has set for all
    /// types.
    fn would_hide_command(&self, import: &NewSetting) -> bool {
        let name = import.name.as_str();
        let is_from_command = self
            .wanted
            .variables
            .get(name)
            .is_some_and(|value| self.imported.get(name) != Some(&Some(digest_of(value))));

        let spec = self.spec.instance_types.iter().find(|spec| Some(&spec.name) == import.instance_type.as_ref());
        let image = spec.and_then(|spec| Some((spec, spec.runtime.image()?)));
        is_from_command
            && image.is_none_or(|(spec, image)| {
                !image.container.is_isolated() || image.referenced_names(&spec.env).contains(name)
            })
    }
}
