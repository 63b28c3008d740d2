//! The settings that come with a deployment: the values that it sets, and the values from the project's `.env` files.

use common::application::image::interpolation::names;
use common::digest::Digest;
use common::id::InstanceTypeName;
use common::manifest::image_templates;
use common::settings::{SETTINGS_MAX, VariableName};
use common::suggestions::SETTINGS_KEY;
use pacemaker_core::State;
use pacemaker_core::command::Rejection;
use pacemaker_core::definition::write::settings_of;
use pacemaker_core::lookups::previews;
use pacemaker_core::records::settings::{Sealed, Value, setting_key};
use pacemaker_core::workspaces::policy;

use crate::definition::secrets::{NewValue, value_to_store};
use crate::deployment::draft::Draft;
use crate::releases::overrides;

/// A value that comes with a deployment.
#[derive(Clone, Debug)]
pub struct NewSetting {
    /// The type that it is limited to.
    pub instance_type: Option<InstanceTypeName>,
    /// The variable.
    pub name: VariableName,
    /// The value as a secret.
    pub sealed: Sealed,
    /// The value, unless the request declares it a secret.
    pub plain: Option<String>,
}

impl NewSetting {
    fn key(&self) -> String {
        setting_key(self.instance_type.as_ref(), &self.name)
    }

    fn value_after(&self, state: &State, current: Option<&Value>) -> Value {
        let new = NewValue { name: self.name.as_str(), plain: self.plain.as_deref(), sealed: self.sealed.clone() };
        value_to_store(state, new, current)
    }
}

fn digest_of(value: &Value) -> Digest {
    Digest::of(value.text().as_bytes())
}

/// Sets the request's settings, and imports each value of a file unless a command has decided that setting.
pub(super) fn add_settings(draft: &mut Draft<'_>) -> Result<(), Rejection> {
    let options = &draft.request.options;
    for setting in &options.settings {
        let value = setting.value_after(draft.state, draft.wanted.variables.get(&setting.key()));
        draft.wanted.variables.insert(setting.key(), value);
    }

    let mut ignored = Vec::new();
    for import in &options.imports {
        let key = import.key();
        let current = draft.wanted.variables.get(&key);
        let value = import.value_after(draft.state, current);
        if follows_file(draft, import, &value) {
            draft.imported.insert(key.clone(), Some(digest_of(&value)));
            draft.wanted.variables.insert(key, value);
        } else if !current.is_some_and(|current| has_text_of(draft, import, current)) {
            ignored.push(key);
        }
    }

    if draft.imported.len() > SETTINGS_MAX {
        // The records only exceed the limit through names that the files no longer have, so drop those names.
        let keys: Vec<String> = options.imports.iter().map(NewSetting::key).take(SETTINGS_MAX).collect();
        draft.imported.retain(|key, _| keys.contains(key));
    }

    if !ignored.is_empty() {
        let keys = ignored.join(" ");
        let application = draft.application_argument();
        let text = format!(
            "`.env` differs from settings that do not follow it, which stay as they are: {keys}; \
             `pm env set {application} NAME` changes one"
        );
        draft.add_notice(SETTINGS_KEY, text);
    }

    // This only checks the names, the values and the limits.
    settings_of(&draft.wanted.variables)?;
    Ok(())
}

/// True if a setting already has the text of an import.
fn has_text_of(draft: &Draft<'_>, import: &NewSetting, current: &Value) -> bool {
    match current {
        Value::Secret(sealed) => sealed.has_value_of(&import.sealed),
        Value::Plain(text) => (draft.surroundings.open)(import.name.as_str(), &import.sealed).as_ref() == Some(text),
    }
}

/// True if a setting is new, or still has the value that it got from a file.
fn follows_file(draft: &Draft<'_>, import: &NewSetting, value: &Value) -> bool {
    let current = draft.wanted.variables.get(&import.key());
    match (draft.imported.get(&import.key()), current) {
        (Some(imported), Some(current)) => *imported == Some(digest_of(current)),
        (Some(_), None) => false,
        // An older `pm` may have imported the setting, without a record.
        (None, Some(current)) => current == value || was_written_into_image(draft, import),
        (None, None) => !would_hide_command(draft, import) && !would_hide_shared(draft, import),
    }
}

/// True if an image takes this setting from now on. Until now the image had the file's value, so the stored setting
/// may be stale, and would downgrade a database.
fn was_written_into_image(draft: &Draft<'_>, import: &NewSetting) -> bool {
    let is_named_in = |manifest: &str| {
        image_templates(manifest).values().flat_map(|template| names(template)).any(|name| name == import.key())
    };
    let current = draft.application.current_version();
    import.plain.is_some()
        && is_named_in(&draft.manifest)
        && current.is_some_and(|current| !is_named_in(&current.manifest))
}

/// True if a running application gets this variable from its workspace or from a service.
fn would_hide_shared(draft: &Draft<'_>, import: &NewSetting) -> bool {
    let state = draft.state;
    let application = &draft.application;
    application.current_version().is_some_and(|current| {
        state
            .workspace_records()
            .get(&previews::variables_workspace(state, application))
            .is_some_and(|workspace| workspace.variables.contains_key(&import.name))
            || policy::secrets_from_workspace(state, application, &current.spec).contains_key(&import.name)
            || overrides::service_variables(state, application, Some(current)).contains_key(import.name.as_str())
    })
}

/// True if an import for one type would override a setting that the type gets, and that a command has set for all
/// types.
fn would_hide_command(draft: &Draft<'_>, import: &NewSetting) -> bool {
    let name = import.name.as_str();
    let is_from_command =
        draft.wanted.variables.get(name).is_some_and(|value| draft.imported.get(name) != Some(&Some(digest_of(value))));

    let spec = draft.spec.instance_types.iter().find(|spec| Some(&spec.name) == import.instance_type.as_ref());
    let image = spec.and_then(|spec| Some((spec, spec.runtime.image()?)));
    is_from_command
        && image.is_none_or(|(spec, image)| {
            !image.container.is_isolated() || image.referenced_names(&spec.env).contains(name)
        })
}
