//! Chooses the paths that a switch between two releases keeps, from those that a heart has found.

use std::path::Path;

use common::application::keep::KeptPath;
use common::application::written::{DISPOSABLE_PATHS, WrittenData};
use common::id::JobId;
use pacemaker_core::State;
use pacemaker_core::lookups::kept_paths::{keeps_written_files, variable_of};
use pacemaker_core::records::applications::{Application, Version};

/// The treatment of written files in a switch that follows [the rule](common::application::written).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrittenFilesRule {
    /// The value of [`DISPOSABLE_PATHS`].
    disposable: String,
    /// True if no type has several instances, or may get them. Keeping files would tie those to one machine.
    has_single_instances: bool,
}

impl WrittenFilesRule {
    /// None for a managed server, which has all of its data in a directory service.
    pub fn between(state: &State, application: &Application, current: &Version, next: &Version) -> Option<Self> {
        if !keeps_written_files(state, application, current, next) {
            return None;
        }

        let has_single_instances =
            |version: &Version| version.types().all(|spec| version.quantity(&spec.name) <= 1 && spec.scale.is_none());
        Some(Self {
            disposable: variable_of(next, DISPOSABLE_PATHS).unwrap_or_default().trim().to_owned(),
            has_single_instances: has_single_instances(current) && has_single_instances(next),
        })
    }

    /// The rule for the switch that a job makes.
    pub fn of_job(state: &State, id: JobId) -> Option<Self> {
        let job = state.job(id)?;
        let application = state.applications().get(&job.application)?;
        Self::between(
            state,
            application,
            application.current_version()?,
            application.versions.get(&job.version_number)?,
        )
    }

    /// The paths of an instance that the switch keeps. `data_paths` keep its databases and keys.
    pub fn paths_to_keep(&self, data_paths: Vec<KeptPath>, written: &WrittenData) -> Vec<KeptPath> {
        // These come first, because a directory of an image cannot be kept after a file in it.
        let mut paths = if self.has_single_instances { written.keepable.clone() } else { Vec::new() };
        paths.extend(data_paths);
        paths.retain(|path| !self.is_disposable(&path.to_string()));
        paths
    }

    /// True if a user has decided to drop the files at a path.
    pub(crate) fn is_disposable(&self, path: &str) -> bool {
        let mut entries = self.disposable.split(',').map(|entry| entry.trim().trim_start_matches("./"));
        let is_covered = entries.any(|entry| !entry.is_empty() && Path::new(path).starts_with(entry));

        // The name of a file may contain a comma.
        is_covered || format!(",{},", self.disposable).contains(&format!(",{path},"))
    }

    /// The value of [`DISPOSABLE_PATHS`] that also drops these paths.
    pub(crate) fn disposable_with(&self, paths: &[String]) -> String {
        let added = paths.join(",");
        if self.disposable.is_empty() { added } else { format!("{},{added}", self.disposable) }
    }
}

/// True if a release that has run keeps a path. If the next release does not, a user has chosen to stop keeping it.
pub(crate) fn was_kept(application: &Application, path: &str) -> bool {
    application.versions.values().any(|release| !release.is_untried && release.spec.persists(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disposable_paths_are_read_as_people_write_them() {
        let rule =
            WrittenFilesRule { disposable: "./thumbs/, /srv/feed,,a,b.txt".to_owned(), has_single_instances: true };

        for path in ["thumbs", "thumbs/small", "/srv/feed", "a,b.txt"] {
            assert!(rule.is_disposable(path), "{path}");
        }
        for path in ["thumbs2", "/srv", "uploads"] {
            assert!(!rule.is_disposable(path), "{path}");
        }
    }
}
