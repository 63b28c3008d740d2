//! The values of settings.

use std::collections::BTreeMap;

use common::credentials::references::is_secret_variable;
use common::digest::Digest;
use common::id::InstanceTypeName;
use common::settings::{SETTINGS_MAX, Settings, VALUES_MAX_BYTES, VariableName};
use serde::{Deserialize, Serialize};

use crate::records::outcome::{Rejection, RejectionCode};

/// The text before the digits of a secret that the cluster has recognized, and that no user has declared.
const RECOGNIZED_PREFIX: &str = "recognized:";

/// An encrypted secret in the state. Only pacemakers can open it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Sealed(pub String);

impl Sealed {
    /// Marks a secret that was set like a plain value. Unlike a declared secret, it is a build argument of a Dockerfile.
    #[must_use]
    pub fn into_recognized(self) -> Self {
        Self([RECOGNIZED_PREFIX, Self::digits_of(&self.0)].concat())
    }

    /// True if a sealed text has the mark of [`into_recognized`](Self::into_recognized).
    pub fn is_recognized(text: &str) -> bool {
        text.starts_with(RECOGNIZED_PREFIX)
    }

    /// The encrypted value in a sealed text.
    pub fn digits_of(text: &str) -> &str {
        text.strip_prefix(RECOGNIZED_PREFIX).unwrap_or(text)
    }

    /// True if two secrets of one variable have the same value, however they were set.
    pub fn has_value_of(&self, other: &Self) -> bool {
        Self::digits_of(&self.0) == Self::digits_of(&other.0)
    }
}

/// The value of a setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Value {
    /// Visible to everyone who may see the application's settings, unless it [is a secret](Self::is_secret).
    Plain(String),
    /// Visible only to the application.
    Secret(Sealed),
}

impl Value {
    /// True if the value must not be shown. A plain value can be a secret too: it may contain references, or be older
    /// than the rule that seals such values.
    pub fn is_secret(&self, name: &str) -> bool {
        match self {
            Self::Plain(text) => is_secret_variable(name, text),
            Self::Secret(_) => true,
        }
    }

    /// True if a user has asked to keep the value secret.
    pub fn is_declared_secret(&self) -> bool {
        matches!(self, Self::Secret(Sealed(text)) if !Sealed::is_recognized(text))
    }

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
