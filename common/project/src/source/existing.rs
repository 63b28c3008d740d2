//! The parts of an application that the cluster already has.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use common::application::keep::KeptPath;

use super::pins::PlanRecord;

/// The parts of an application that its project need not provide.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExistingApplication {
    /// The variables that users have set, for it or its workspace. Secrets are empty.
    pub variables: BTreeMap<String, String>,
    /// The name of its first service of each plugin.
    pub services: BTreeMap<String, String>,
    /// The paths that the application keeps, once it has had a release. From then on, it gets no further databases.
    pub kept: Option<Vec<KeptPath>>,
    /// The types of its current release, by their names.
    pub types: BTreeMap<String, ExistingType>,
    /// The names of its services.
    pub databases: BTreeSet<String>,
    /// The extensions of its PostgreSQL databases.
    pub extensions: BTreeSet<String>,
    /// The variables that its services set.
    pub service_variables: BTreeSet<String>,
    /// The launch command that a user has set for `web`. It counts if no file of the project names a program.
    pub start_command: Option<String>,
    /// The path of the Dockerfile that it was last built from, if the project still has that file.
    pub dockerfile: Option<String>,
    /// The paths of its images' volumes, except for the paths of `pm keep`.
    pub volumes: BTreeSet<String>,
    /// The record of the plan in its next manifest, including the running values that stay.
    pub record: PlanRecord,
}

impl ExistingApplication {
    /// True if the application keeps a database of the same name elsewhere, which it has turned out to use instead.
    pub(crate) fn has_replaced(&self, guess: &Path) -> bool {
        let kept = self.kept.as_deref().unwrap_or_default();
        let is_counterpart = |path: &KeptPath| {
            path.is_database()
                && path.is_in_image() == guess.is_absolute()
                && path.path().file_name() == guess.file_name()
        };
        kept.iter().all(|path| !guess.starts_with(path.path())) && kept.iter().any(is_counterpart)
    }
}

/// A type of an application's current release.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExistingType {
    /// True if it has hostnames.
    pub is_public: bool,
    /// The port in its own network.
    pub port: Option<u16>,
    /// True for a service of a compose file that gets all variables of the application.
    pub shares_variables: bool,
    /// True if its number of instances is above zero.
    pub has_instances: bool,
}
