//! Settings: variables that users set by command, independently of the code.

use std::collections::BTreeMap;
use std::str::FromStr;

use derive_more::{Display, Into};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::InstanceTypeName;
use crate::manifest::variable_name;

/// How many settings an application may have: more than any real one needs.
pub const SETTINGS_MAX: usize = 500;
/// The largest value in bytes: below Linux's limit for a variable (128 KiB).
pub const VALUE_MAX_BYTES: usize = 100 * 1024;
/// The total size of the values in bytes. Each version stores a copy, and a process has room for two megabytes.
pub const VALUES_MAX_BYTES: usize = 256 * 1024;

/// The name of a variable.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
#[derive(Display, Into)]
pub struct VariableName(String);

/// The text is not a valid name for a setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{found}` {reason}")]
pub struct VariableNameError {
    /// The text.
    pub found: String,
    /// The reason, which completes the sentence.
    pub reason: &'static str,
}

impl VariableName {
    /// The name as written.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for VariableName {
    type Err = VariableNameError;

    fn from_str(text: &str) -> Result<Self, VariableNameError> {
        match variable_name(text) {
            Ok(()) => Ok(Self(text.to_owned())),
            Err(reason) => Err(VariableNameError { found: text.chars().take(64).collect(), reason }),
        }
    }
}

crate::try_from_string!(VariableName);

/// The settings for all instance types of an application, and for individual ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, bound(deserialize = "T: Deserialize<'de>"))]
pub struct Settings<T> {
    /// Settings for every process.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub all: BTreeMap<VariableName, T>,
    /// Settings for the processes of one instance type, which override the others.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub types: BTreeMap<InstanceTypeName, BTreeMap<VariableName, T>>,
}

/// One entry of [`Settings`].
#[derive(Debug)]
pub struct SettingRef<'a, T> {
    /// The instance type that gets the setting; none if all types do.
    pub instance_type: Option<&'a InstanceTypeName>,
    /// The name of the variable.
    pub name: &'a VariableName,
    /// The value of the variable.
    pub value: &'a T,
}

impl<T> Default for Settings<T> {
    fn default() -> Self {
        Self { all: BTreeMap::new(), types: BTreeMap::new() }
    }
}

impl<T> Settings<T> {
    /// True if there are no settings. The field is then omitted.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty() && self.types.is_empty()
    }

    /// All settings, beginning with those for all types.
    pub fn iter(&self) -> impl Iterator<Item = SettingRef<'_, T>> {
        let for_all_types = self.all.iter().map(|(name, value)| SettingRef { instance_type: None, name, value });
        let for_one_type = self.types.iter().flat_map(|(instance_type, settings)| {
            settings.iter().map(move |(name, value)| SettingRef { instance_type: Some(instance_type), name, value })
        });
        for_all_types.chain(for_one_type)
    }
}
