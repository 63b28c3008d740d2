//! Single values of a TOML file.

use toml::de::{DeTable, DeValue};

/// The text under these keys of a TOML file. Of an array, the first item counts.
pub(crate) fn toml_text(file: &str, keys: &[&str]) -> Option<String> {
    toml_value(file, keys)?.as_str().map(str::to_owned)
}

/// The strings in the array at this key path of a TOML file.
pub(crate) fn toml_list(file: &str, keys: &[&str]) -> Vec<String> {
    toml_value(file, keys)
        .iter()
        .filter_map(DeValue::as_array)
        .flatten()
        .filter_map(|item| item.get_ref().as_str().map(str::to_owned))
        .collect()
}

/// The value under these keys of a TOML file; without keys, the whole file.
pub(crate) fn toml_value<'a>(file: &'a str, keys: &[&str]) -> Option<DeValue<'a>> {
    let root = DeValue::Table(DeTable::parse(file).ok()?.into_inner());
    let value = keys.iter().try_fold(&root, |value, key| {
        let first = value.as_array().and_then(|items| items.first());
        Some(first.map_or(value, |item| item.get_ref()).get(*key)?.get_ref())
    })?;
    Some(value.clone())
}
