//! The settings and the choices that a compose file needs.

use std::collections::{BTreeMap, BTreeSet};

use common::id::InstanceTypeName;
use common::secret::Secret;
use common::settings::VariableName;

/// The settings that a compose file needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ComposeSettings {
    /// The values in its files, by instance type (none for all) and name.
    pub values: BTreeMap<(Option<InstanceTypeName>, VariableName), Secret>,
    /// The names of the values for all types that are not secret, because the manifest shows them.
    pub plain: BTreeSet<String>,
    /// The directories of the project that fill a volume once.
    pub seeds: BTreeSet<String>,
    /// The variables that the compose file refers to without a default, and that nothing sets.
    pub missing: BTreeSet<String>,
    /// The services of which the user must choose the public one, because the file does not say.
    pub site_choices: Vec<String>,
    /// The Dockerfiles of which the user must choose one, because they fit equally well.
    pub dockerfile_choices: Vec<String>,
    /// True if a database runs as its image, although the cluster could manage one of its kind.
    pub has_database_image: bool,
}

impl ComposeSettings {
    /// Records a value for all types. `PORT` and `PM_…` need no setting: `Scope::defer` fills the references to them.
    pub(crate) fn share(&mut self, name: &str, value: &str) {
        if let Ok(name) = name.parse::<VariableName>() {
            self.values.insert((None, name), Secret::new(value.to_owned()));
        }
    }
}
