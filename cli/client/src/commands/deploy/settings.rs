//! The settings that go with a deployment: the values in the `.env` files of a compose project, and answers.

use common::api::settings::SettingChange;

use crate::projects::manifest::Manifest;

/// The values in the project's files. The cluster decides which of them become settings.
pub(super) fn imports(manifest: &Manifest) -> Vec<SettingChange> {
    let settings = &manifest.settings;
    settings
        .values
        .iter()
        .map(|((instance_type, name), value)| SettingChange {
            name: name.clone(),
            instance_type: instance_type.clone(),
            value: Some(value.clone()),
            is_secret: instance_type.is_some() || !settings.plain.contains(name.as_str()),
        })
        .collect()
}
