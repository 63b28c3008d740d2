//! The variables of a compose file. The values in `.env` and `env_file` become secret settings, and stay out of the
//! manifest, which everyone who sees the application can read.

use std::collections::{BTreeMap, BTreeSet};

use super::super::{Source, Unknown};
use crate::image::interpolation::{Interpolated, interpolate};
use crate::secret::Secret;

/// The file with the values for `${NAME}`.
const FILE: &str = ".env";

/// The settings that a compose file needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ComposeSettings {
    /// The values in its files, by instance type (none for all) and name.
    pub values: BTreeMap<(Option<String>, String), Secret>,
    /// The variables that it refers to without a default, and that its files do not set.
    pub missing: BTreeSet<String>,
    /// The same for those without which it must not start.
    pub required: BTreeSet<String>,
}

/// The content of `.env`.
#[derive(Debug)]
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(super) fn read(source: &Source<'_>) -> Result<Self, Unknown> {
        Ok(Self(read_file(source, FILE)?.unwrap_or_default()))
    }

    /// Replaces the references in a text.
    pub(super) fn fill(&self, template: &str) -> Interpolated {
        interpolate(template, &|name| self.0.get(name).cloned())
    }

    /// Records the settings that a variable of the manifest refers to.
    pub(super) fn note(&self, template: &str, settings: &mut ComposeSettings) {
        let filled = self.fill(template);
        for (name, value) in filled
            .used
            .iter()
            .filter_map(|name| self.0.get_key_value(name))
        {
            settings
                .values
                .insert((None, name.clone()), Secret::new(value.clone()));
        }
        settings.missing.extend(filled.missing);
        settings.required.extend(filled.required);
    }
}

/// The variables in a file; none if it is missing, as after a `git push`.
pub(super) fn read_file(
    source: &Source<'_>,
    path: &str,
) -> Result<Option<BTreeMap<String, String>>, Unknown> {
    let parsed = source
        .text(path)
        .map(|text| (source.parse_variables)(&text))
        .transpose();
    parsed.map_err(|why| Unknown(format!("could not read {path}: {why}")))
}
