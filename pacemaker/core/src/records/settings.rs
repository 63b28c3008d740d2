//! The values of settings.

use std::collections::BTreeMap;

use common::digest::Digest;
use common::id::InstanceTypeName;
use common::settings::{SETTINGS_MAX, Settings, VALUES_MAX_BYTES, VariableName};
use serde::{Deserialize, Serialize};

use crate::records::outcome::{Rejection, RejectionCode};

/// An encrypted secret in the state. Only pacemakers can open it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Sealed(pub String);

/// The value of a setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Value {
    /// Visible to everyone who may see the application's settings.
    Plain(String),
    /// Visible only to the application.
    Secret(Sealed),
}

impl Value {
    /// The value as it is stored.
    pub fn text(&self) -> &str {
        match self {
            Self::Plain(text) | Self::Secret(Sealed(text)) => text,
        }
    }
}

/// The digest of the stored value that each setting got from a file, by `NAME` or `TYPE/NAME`. None once a command has
/// set or unset it.
pub type Imported = BTreeMap<String, Option<Digest>>;

/// The key of a setting: `NAME` or `TYPE/NAME`.
pub fn setting_key(instance_type: Option<&InstanceTypeName>, name: &VariableName) -> String {
    instance_type.map_or_else(|| name.to_string(), |instance_type| format!("{instance_type}/{name}"))
}

/// A registry from which the applications of a workspace pull images.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registry {
    /// The host that is asked instead.
    pub mirror: Option<String>,
    /// The user name.
    pub username: Option<String>,
    /// A [`RegistryAccess`](common::application::image::RegistryAccess) as JSON, sealed under the name of its variable.
    pub access: Sealed,
}

/// Refuses more settings than an application may have.
pub(crate) fn check_settings(settings: &Settings<Value>) -> Result<(), Rejection> {
    let count = settings.iter().count();
    let bytes = settings
        .iter()
        .map(|setting| match setting.value {
            Value::Plain(text) => text.len(),
            // A sealed text has two digits for each byte, plus a constant.
            Value::Secret(Sealed(text)) => text.len().div_ceil(2),
        })
        .fold(0, usize::saturating_add);

    if count > SETTINGS_MAX || bytes > VALUES_MAX_BYTES {
        return Err(RejectionCode::LimitExceeded.with(format!(
            "an application can have at most {SETTINGS_MAX} settings, with {VALUES_MAX_BYTES} bytes in total"
        )));
    }
    Ok(())
}
