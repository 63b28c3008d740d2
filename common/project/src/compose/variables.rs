//! The variables of a compose file. The values in `.env` and `env_file` become secret settings, and stay out of the
//! manifest, which everyone who sees the application can read.

use std::collections::{BTreeMap, BTreeSet};

use common::application::image::interpolation::{Interpolated, interpolate};
use common::manifest::is_reserved_variable;
use common::manifest::tree::Node;
use common::secret::{Secret, is_secret_name};

use super::super::draft::Draft;
use super::super::{Source, Unknown};

/// The file with the values for `${NAME}`.
const FILE: &str = ".env";

/// The keys of a service whose values are written to the manifest, with the values of their references.
const COPIED: [&str; 6] = [
    "build",
    "command",
    "entrypoint",
    "healthcheck",
    "volumes",
    "working_dir",
];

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
        interpolate(template, &|name| {
            self.0
                .get(name)
                .cloned()
                .or_else(|| (name == "PWD").then(|| ".".to_owned()))
        })
    }

    /// Checks the references in the value of a service's key, which are replaced once and written to the manifest.
    pub(super) fn check(
        &self,
        key: &str,
        node: &Node,
        reason: &str,
        draft: &mut Draft,
    ) -> Result<(), Unknown> {
        if !COPIED.contains(&key) {
            return Ok(());
        }
        let filled = self.fill(node.text().unwrap_or_default());
        if let Some(name) = filled.required.first() {
            return Err(Unknown(format!(
                "{reason} requires `{name}`: set it in {FILE}"
            )));
        }
        if let Some(name) = filled
            .used
            .iter()
            .find(|name| is_secret_name(name) && self.0.contains_key(*name))
        {
            return Err(Unknown(format!(
                "{reason} would show the secret `{name}` to everyone who sees the application: pass it under `environment` and write `$${name}` in a shell's command, or mount it as a secret in a Dockerfile"
            )));
        }
        for name in filled.missing {
            draft.warn(format!(
                "{reason} uses `{name}`, which {FILE} does not set, so it is empty"
            ));
        }
        let mut inner = node
            .items()
            .iter()
            .chain(node.entries().iter().map(|entry| &entry.value));
        inner.try_for_each(|inner| self.check(key, inner, reason, draft))
    }

    /// Records the settings that a variable of the manifest refers to.
    pub(super) fn record_settings(&self, template: &str, settings: &mut ComposeSettings) {
        let filled = self.fill(template);
        for (name, value) in filled
            .used
            .iter()
            .filter(|name| !is_reserved_variable(name))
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
    let parsed = (source.read)(path)
        .map(|text| (source.parse_variables)(&text))
        .transpose();
    parsed.map_err(|reason| Unknown(format!("could not read {path}: {reason}")))
}
