//! The settings that go with a deployment: the values in the `.env` files of a compose project, and answers.

use common::api::settings::SettingChange;

use crate::projects::manifest::Manifest;

/// The values in the project's files. The cluster decides which of them become settings.
pub(super) fn imports(manifest: &Manifest) -> Vec<SettingChange> {
    let settings = &manifest.settings;
    let changes = settings.values.iter().filter_map(|((of, name), value)| {
        Some(SettingChange {
            name: name.parse().ok()?,
            instance_type: of.as_deref().and_then(|of| of.parse().ok()),
            value: Some(value.clone()),
            is_secret: of.is_some() || !settings.plain.contains(name),
        })
    });
    changes.collect()
}
