//! Settings, and how processes see them.

use std::collections::{BTreeMap, BTreeSet};

use common::id::InstanceTypeName;
use common::settings::{SETTINGS_MAX, Settings, VALUES_MAX_BYTES};

use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::settings::{Sealed, Value};

impl Value {
    fn text(&self) -> &str {
        match self {
            Self::Plain(text) | Self::Secret(Sealed(text)) => text,
        }
    }
}

/// Overrides the variables of a manifest with the settings. Secrets stay sealed, and their names are returned.
pub(crate) fn add_to(
    environment: &mut BTreeMap<String, String>,
    settings: &Settings<Value>,
    instance_type: Option<&InstanceTypeName>,
) -> BTreeSet<String> {
    let type_settings = instance_type.and_then(|name| settings.types.get(name));
    let mut secrets = BTreeSet::new();
    for (name, value) in settings
        .all
        .iter()
        .chain(type_settings.into_iter().flatten())
    {
        let name = name.to_string();
        match value {
            Value::Plain(_) => secrets.remove(&name),
            Value::Secret(_) => secrets.insert(name.clone()),
        };
        environment.insert(name, value.text().to_owned());
    }
    secrets
}

/// Refuses more settings than an application may have.
pub(crate) fn check(settings: &Settings<Value>) -> Result<(), Rejection> {
    let count = settings.iter().count();
    let bytes = settings.iter().map(|(_, _, value)| match value {
        Value::Plain(text) => text.len(),
        // A sealed text has two digits for each byte, plus a constant.
        Value::Secret(Sealed(text)) => text.len().div_ceil(2),
    });
    let bytes = bytes.fold(0, usize::saturating_add);
    if count > SETTINGS_MAX || bytes > VALUES_MAX_BYTES {
        return Err(RejectionCode::LimitExceeded.with(format!(
                "an application can have at most {SETTINGS_MAX} settings, with {VALUES_MAX_BYTES} bytes in total"
            ),
        ));
    }
    Ok(())
}
