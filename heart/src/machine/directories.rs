//! The paths of all files in the heart's data directory.
//!
//! ```text
//! <data>/journal.redb, assignment.json, assignment.changes, secrets.key, lease, lock, reserve, log-drains.json
//! <data>/packages/<digest>/{tree,about.json,application}   <data>/packages/partial/…
//! <data>/trees/<version>-<digest>-<user>, <data>/packed/<application>
//! <data>/instances/<id>/{tree,layer,run,startup,keep,keep.json,log,tmp,bin}, or `code` in place of `tree` and `layer`
//! <data>/retained/<id>/{layer,keep.json,retained.json}, or `code` in place of `layer`
//! <data>/damaged/<id or job>-<random number>
//! <data>/data/<application>/{<service>,@replaced/<service>/…}
//! <data>/releases/<job>, <data>/peers/<instance>, <data>/air-gaps/<application>
//! <data>/fences/{roles,status.json,lock,leases/<application>}
//! <data>/house, house.json, trial, projects
//! <data>/builds/<job>/{code,run,log,tmp}; release commands have `tree` and `layer` like an instance
//! <data>/cache/<application>, <data>/layers/<application>/<digest>, <data>/sources/<application>
//! <data>/logs/<application>/<instance>, <data>/sessions/<application>/<digest of the type's name>
//! <data>/assets/<application>/<digest of the package and the type's name>
//! <data>/locales/<time of the compiler>/<locale>
//! ```
//! Names consist only of numbers and digests, so nothing that a user wrote becomes a path. Incomplete files have names
//! that end in `.partial`.

mod work;

use std::path::{Path, PathBuf};

use common::digest::Digest;
use common::id::{ApplicationId, InstanceId, JobId};

use crate::output::retained_logs::KeptLogs;

pub(crate) use self::work::{LAYER_FILES, WorkDirectory};

/// The file in [`Directories::builder`] with the version of the copy in use. It has the time of the download.
pub(crate) const BUILDER_VERSION_FILE: &str = "current/version";

/// True if the heart with this data directory has a copy of BuildKit, which may come from another node.
pub fn has_builder(heart_directory: &Path) -> bool {
    Directories::new(heart_directory.to_owned()).builder().join(BUILDER_VERSION_FILE).exists()
}

/// The heart's data directory.
#[derive(Clone, Debug)]
pub(crate) struct Directories {
    root: PathBuf,
}

impl Directories {
    pub(crate) const fn new(root: PathBuf) -> Self {
        Self { root }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// The file that a running heart keeps locked.
    pub(crate) fn lock(&self) -> PathBuf {
        self.root.join("lock")
    }

    pub(crate) fn journal(&self) -> PathBuf {
        self.root.join("journal.redb")
    }

    pub(crate) fn assignment(&self) -> PathBuf {
        self.root.join("assignment.json")
    }

    /// The key that encrypts secrets in the assignment.
    pub(crate) fn key(&self) -> PathBuf {
        self.root.join("secrets.key")
    }

    /// The file that says until when exclusive instances may run; see `shim::lease`.
    pub(crate) fn lease(&self) -> PathBuf {
        self.root.join("lease")
    }

    /// The roles of this node for data whose standby takes over by itself.
    pub(crate) fn fences(&self) -> PathBuf {
        self.root.join("fences")
    }

    /// The leases of such data. Each has the same name as the directory with its application's data.
    pub(crate) fn data_leases(&self) -> PathBuf {
        self.fences().join("leases")
    }

    /// The file that says how far each log has been sent to each drain.
    pub(crate) fn log_drains(&self) -> PathBuf {
        self.root.join("log-drains.json")
    }

    /// The file that names the boot in which the disk failed to write something.
    pub(crate) fn unflushed(&self) -> PathBuf {
        self.root.join("unflushed")
    }

    pub(crate) fn packages(&self) -> PathBuf {
        self.root.join("packages")
    }

    /// Incomplete downloads and trees.
    pub(crate) fn partial_packages(&self) -> PathBuf {
        self.packages().join("partial")
    }

    pub(crate) fn package(&self, digest: &Digest) -> PathBuf {
        self.packages().join(digest.as_str())
    }

    /// The unpacked versions that instances share.
    pub(crate) fn trees(&self) -> PathBuf {
        self.root.join("trees")
    }

    /// The persistent directories of all applications.
    pub(crate) fn all_data(&self) -> PathBuf {
        self.root.join("data")
    }

    /// The bases of all managed servers. It may be a file system of its own, which then has their copies too.
    pub(crate) fn all_copies(&self) -> PathBuf {
        self.root.join("copies")
    }

    /// The file system that `pm node room` mounts as [`Self::all_copies`].
    pub(crate) fn room_image(&self) -> PathBuf {
        self.root.join("copies.img")
    }

    /// A managed server's part of [`Self::all_copies`].
    pub(crate) fn copies(&self, server: ApplicationId) -> PathBuf {
        self.all_copies().join(server.to_string())
    }

    /// The locks and sockets of a managed server's copies.
    pub(crate) fn copy_sockets(&self, server: ApplicationId) -> PathBuf {
        self.root.join("copy-sockets").join(server.to_string())
    }

    /// The toolchain that builds Dockerfiles.
    pub(crate) fn builder(&self) -> PathBuf {
        self.root.join("builder")
    }

    /// The caches of all applications.
    pub(crate) fn caches(&self) -> PathBuf {
        self.root.join("cache")
    }

    /// The logs of the removed instances of all applications.
    pub(crate) fn logs(&self) -> PathBuf {
        self.root.join("logs")
    }

    /// The application's persistent directories on this node.
    pub(crate) fn data(&self, application: ApplicationId) -> PathBuf {
        self.all_data().join(application.to_string())
    }

    /// The hashed files of the application's recent releases.
    pub(crate) fn assets(&self, application: ApplicationId) -> PathBuf {
        self.all_assets().join(application.to_string())
    }

    /// The locales that applications name, and that the node lacks.
    pub(crate) fn locales(&self) -> PathBuf {
        self.root.join("locales")
    }

    /// The hashed files of all applications.
    pub(crate) fn all_assets(&self) -> PathBuf {
        self.root.join("assets")
    }

    /// The sessions of the application's PHP sites, with a directory for each instance type.
    pub(crate) fn sessions(&self, application: ApplicationId) -> PathBuf {
        self.all_sessions().join(application.to_string())
    }

    /// The sessions of all applications.
    pub(crate) fn all_sessions(&self) -> PathBuf {
        self.root.join("sessions")
    }

    /// The cache of the application's builds.
    pub(crate) fn cache(&self, application: ApplicationId) -> PathBuf {
        self.caches().join(application.to_string())
    }

    /// The pulled layers of all applications.
    pub(crate) fn all_layers(&self) -> PathBuf {
        self.root.join("layers")
    }

    /// The layers that the application's builds have pulled.
    pub(crate) fn layers(&self, application: ApplicationId) -> PathBuf {
        self.all_layers().join(application.to_string())
    }

    /// The files of the application's last build, from which the next one gets its source.
    pub(crate) fn last_source(&self, application: ApplicationId) -> PathBuf {
        self.last_sources().join(application.to_string())
    }

    /// The files of the last builds of all applications.
    pub(crate) fn last_sources(&self) -> PathBuf {
        self.root.join("sources")
    }

    /// The directories that share the budget for caches. Each has a directory for each application.
    pub(crate) fn cache_stores(&self) -> [PathBuf; 3] {
        [self.caches(), self.all_layers(), self.last_sources()]
    }

    /// The application's directories in the [stores](Self::cache_stores).
    pub(crate) fn caches_of(&self, application: ApplicationId) -> [PathBuf; 3] {
        self.cache_stores().map(|store| store.join(application.to_string()))
    }

    /// The record of the parts that the application's last build has packed. Builds must not see it: naming the part of
    /// another application there would add its files to their package.
    pub(crate) fn known_parts(&self, application: ApplicationId) -> PathBuf {
        self.root.join("packed").join(application.to_string())
    }

    /// The keys that the application's builds have created. Unlike its cache, they are never deleted for space.
    pub(crate) fn built_keys(&self, application: ApplicationId) -> PathBuf {
        self.root.join("built-keys").join(application.to_string())
    }

    /// The current peers of instances with their own network.
    pub(crate) fn peers(&self) -> PathBuf {
        self.root.join("peers")
    }

    /// The records of all air-gapped applications.
    pub(crate) fn air_gaps(&self) -> PathBuf {
        self.root.join("air-gaps")
    }

    /// The refusals and the locks of an air-gapped application.
    pub(crate) fn air_gap_record(&self, application: ApplicationId) -> PathBuf {
        self.air_gaps().join(application.to_string())
    }

    /// The record that this heart has turned the forwarding of packets on.
    pub(crate) fn forwarding_record(&self) -> PathBuf {
        self.root.join("forwarding")
    }

    /// The addresses that confined networks must not reach.
    pub(crate) fn boundary(&self) -> PathBuf {
        self.root.join("boundary.json")
    }

    pub(crate) fn peers_of(&self, instance: InstanceId) -> PathBuf {
        self.peers().join(instance.to_string())
    }

    /// The file that says which kind of sandbox worked here.
    pub(crate) fn probe_record(&self) -> PathBuf {
        self.root.join("house.json")
    }

    /// The directory of the sandbox test.
    pub(crate) fn sandbox_probe(&self) -> WorkDirectory {
        WorkDirectory::at(self.root.join("trial"))
    }

    pub(crate) fn instances(&self) -> PathBuf {
        self.root.join("instances")
    }

    pub(crate) fn instance(&self, id: InstanceId) -> WorkDirectory {
        WorkDirectory::at(self.instances().join(id.to_string()))
    }

    /// Has a file with the ID of each instance whose queue of connections is full in its own network.
    pub(crate) fn overload_markers(&self) -> PathBuf {
        self.root.join("overloaded")
    }

    /// The directories that were set aside because of a damaged record. Only an administrator deletes them.
    pub(crate) fn damaged(&self) -> PathBuf {
        self.root.join("damaged")
    }

    /// The directories of removed instances that had written data.
    pub(crate) fn retained(&self) -> PathBuf {
        self.root.join("retained")
    }

    /// The logs of removed instances.
    pub(crate) fn kept_logs(&self) -> KeptLogs {
        KeptLogs::new(self.logs())
    }

    pub(crate) fn builds(&self) -> PathBuf {
        self.root.join("builds")
    }

    /// The record of release commands: whether they started, and how they ended.
    pub(crate) fn release_command_record(&self, job: JobId) -> PathBuf {
        self.root.join("releases").join(job.to_string())
    }

    /// The records of the commands of crons: whether they started, and how they ended.
    pub(crate) fn command_records(&self) -> PathBuf {
        self.root.join("commands")
    }

    pub(crate) fn command_record(&self, instance: InstanceId) -> PathBuf {
        self.command_records().join(instance.to_string())
    }

    pub(crate) fn build(&self, job: JobId) -> WorkDirectory {
        WorkDirectory::at(self.builds().join(job.to_string()))
    }
}

/// The run directories of all instances and builds in a heart's data directory, sorted.
///
/// Only the platform writes there; records anywhere else are an application's own files. Unreadable directories are
/// skipped.
pub fn run_directories(data_dir: &Path) -> Vec<PathBuf> {
    let directories = Directories::new(data_dir.to_owned());
    let mut runs: Vec<PathBuf> = [directories.instances(), directories.builds()]
        .iter()
        .filter_map(|parent| std::fs::read_dir(parent).ok())
        .flat_map(|entries| entries.filter_map(Result::ok))
        .map(|entry| WorkDirectory::at(entry.path()))
        .flat_map(|directory| directory.runs())
        .filter(|run| run.is_dir())
        .collect();
    runs.sort();
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_platforms_own_directories_are_run_directories() {
        let data = tempfile::tempdir().unwrap();
        for path in [
            "instances/1/run",
            "instances/1/startup",
            "instances/1/code/run",
            "instances/1/tmp/run",
            "builds/2/run",
            "builds/2/code/run",
        ] {
            std::fs::create_dir_all(data.path().join(path)).unwrap();
        }

        let expected = ["builds/2/run", "instances/1/run", "instances/1/startup"].map(|path| data.path().join(path));
        assert_eq!(run_directories(data.path()), expected);
    }
}
