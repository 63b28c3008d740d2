//! Settings files such as `paasmaker.yml`: one mapping, read as strictly as a manifest.
//!
//! They use the same YAML rules and messages as manifests. The caller interprets the settings.

use std::collections::BTreeMap;

use serde_json::Value;

use super::check::did_you_mean;
use super::excerpt::excerpt;
use super::fault::{Faults, describe_node};
use super::path::Path;
use super::read::json_map;
use super::suggest::nearest;
use super::tree::{Content, Entry, Node, Position};
use super::{Fault, mistake, yaml};

/// A setting in the file.
#[derive(Clone, Debug, PartialEq)]
pub struct Setting {
    /// One of the known keys.
    pub key: String,
    /// The line of its value, from 1.
    pub line: u32,
    /// The column in characters, from 1.
    pub column: u32,
    /// The value.
    pub value: SettingValue,
}

/// The value of a setting, as written.
#[derive(Clone, Debug, PartialEq)]
pub enum SettingValue {
    /// No value: the same as if the setting were missing.
    Nothing,
    /// Text, a number, or a boolean.
    Text(String),
    /// A list of strings.
    List(Vec<String>),
    /// A mapping with arbitrary keys.
    Map(BTreeMap<String, Value>),
}

impl Setting {
    /// Creates a fault at the position of the value.
    pub fn fault(&self, message: impl Into<String>) -> Fault {
        Fault { line: self.line, column: self.column, path: self.key.clone(), message: message.into() }
    }
}

/// Reads a settings file that may contain these keys. An empty file has no settings.
///
/// # Errors
/// All faults, in the order of their positions; never an empty list.
pub fn settings(text: &str, keys: &[&str]) -> Result<Vec<Setting>, Vec<Fault>> {
    let mut faults = Faults::default();
    let Some(root) = yaml::build(text, &mut faults) else {
        return faults.into_result().map(|_| Vec::new());
    };

    let mut settings = Vec::new();
    match &root.content {
        Content::Map(entries) => {
            for entry in entries {
                settings.extend(read_setting(entry, keys, &mut faults));
            }
        }
        Content::Scalar(scalar) if scalar.is_null() => {}
        Content::Scalar(_) | Content::List(_) => {
            let hint = root.text().and_then(mistake::mapping_hint).map(|hint| format!(": {hint}")).unwrap_or_default();
            let message = format!("found {}{hint}; expected lines such as `name: one`", describe_node(&root));
            faults.push(root.position, &Path::root(), message);
        }
    }

    faults.into_result().map(|_| settings)
}

fn read_setting(entry: &Entry, keys: &[&str], faults: &mut Faults) -> Option<Setting> {
    let path = Path::root().key(&entry.key);
    if !keys.contains(&entry.key.as_str()) {
        let suggestion = did_you_mean(nearest(&entry.key, keys.iter().copied()));
        let message = format!("unknown key {}{suggestion} (allowed: {})", excerpt(&entry.key), keys.join(", "));
        faults.push(entry.position, &path, message);
        return None;
    }

    let Position { line, column } = entry.value.position;
    match read_value(&entry.value) {
        Ok(value) => Some(Setting { key: entry.key.clone(), line, column, value }),
        Err((position, message)) => {
            faults.push(position, &path, message);
            None
        }
    }
}

fn read_value(node: &Node) -> Result<SettingValue, (Position, String)> {
    match &node.content {
        Content::Scalar(scalar) if scalar.is_null() => Ok(SettingValue::Nothing),
        Content::Scalar(scalar) => Ok(SettingValue::Text(scalar.text.clone())),
        Content::List(items) => {
            let text = |item: &Node| {
                item.text()
                    .map(str::to_owned)
                    .ok_or_else(|| (item.position, format!("found {}; expected text", describe_node(item))))
            };
            let texts: Result<Vec<String>, _> = items.iter().map(|item| text(item)).collect();
            texts.map(SettingValue::List)
        }
        Content::Map(_) => {
            json_map(node).map(SettingValue::Map).map_err(|misread| (misread.position, misread.expected.to_owned()))
        }
    }
}
