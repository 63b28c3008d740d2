//! Settings, and how processes see them.

use std::collections::{BTreeMap, BTreeSet};

use common::id::InstanceTypeName;
use common::settings::Settings;

use crate::records::settings::Value;

/// Overrides the variables of a manifest with the settings. Secrets stay sealed, and their names are returned.
pub(crate) fn apply_settings(
    environment: &mut BTreeMap<String, String>,
    settings: &Settings<Value>,
    instance_type: Option<&InstanceTypeName>,
) -> BTreeSet<String> {
    let type_settings = instance_type.and_then(|name| settings.types.get(name));
    let mut secrets = BTreeSet::new();

    for (name, value) in settings.all.iter().chain(type_settings.into_iter().flatten()) {
        let name = name.to_string();
        match value {
            Value::Plain(_) => secrets.remove(&name),
            Value::Secret(_) => secrets.insert(name.clone()),
        };
        environment.insert(name, value.text().to_owned());
    }

    secrets
}
