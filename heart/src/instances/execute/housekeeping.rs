//! Background work on the disk: flushing directories, and removing packages, logs and files that nothing needs.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use common::assignment::{Assignment, REPLACED_FILES};
use common::digest::Digest;
use common::id::{ApplicationId, InstanceId};
use host::remove_if_present;
use tokio::sync::watch;

use super::Executor;
use crate::instances::keep::retained;
use crate::instances::local::Event;
use crate::machine::disk_usage::disk_fill;
use crate::packages::fetch::Packages;

/// The time between two checks whether the disk is crowded.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(10);

impl Executor {
    /// Reports whether the disk is crowded. Applications can fill it while the assignment stays the same.
    pub(crate) fn watch_disk(&self) -> watch::Receiver<bool> {
        let (sender, receiver) = watch::channel(false);
        let directories = self.directories.clone();
        let shutdown = self.shutdown.clone();

        self.spawn(async move {
            let mut ticker = host::aligned_ticker(DISK_CHECK_INTERVAL);
            while shutdown.run_until_cancelled(ticker.tick()).await.is_some() {
                let packages = directories.packages();
                let fill = host::spawn_blocking(move || disk_fill(&packages)).await;
                let is_crowded = fill.is_ok_and(|fill| fill.excess() > 0);
                sender.send_if_modified(|was_crowded| std::mem::replace(was_crowded, is_crowded) != is_crowded);
            }
        });

        receiver
    }

    /// Removes the logs and files of deleted applications and services, trees without instances, and packages that
    /// are not needed. Then makes sure that the directories of `instances` are on disk.
    pub(crate) fn begin_housekeeping(&self, instances: Vec<InstanceId>, assignment: &Assignment) {
        let executor = self.clone();
        let needed = needed_packages(assignment);
        let deleted = assignment.deleted_applications.clone();
        let deleted_services = deleted_directories(assignment);

        self.spawn(async move {
            let packages = Arc::clone(&executor.packages);
            let shared = executor.clone();
            let is_due = !instances.is_empty();
            let task = host::spawn_blocking(move || {
                shared.remove_deleted_applications(&deleted);
                shared.remove_deleted_services(&deleted_services);
                if let Err(error) = shared.trees.sweep(&deleted) {
                    tracing::warn!(%error, "could not remove the files of releases without instances");
                }
                shared.planner.sweep();

                if let Err(error) = crate::machine::disk_reserve::fill(shared.directories.root()) {
                    tracing::debug!(%error, "could not set disk space aside for one-off commands");
                }
                maintain_packages(&packages, &needed, &deleted, is_due)
            });

            let outcome = task.await.unwrap_or_else(|error| Err(io::Error::other(error)));
            let synced = match outcome {
                Ok(true) => instances,
                Ok(false) => Vec::new(),
                Err(error) => {
                    tracing::warn!(%error, "could not flush the instances' files to disk");
                    Vec::new()
                }
            };
            executor.send_event(Event::Synced { instances: synced }).await;
        });
    }

    /// Removes the logs, retained files, caches, sessions and data of deleted applications. Blocks.
    fn remove_deleted_applications(&self, deleted: &[ApplicationId]) {
        let directories = &self.directories;
        if let Err(error) = directories.kept_logs().prune(deleted) {
            tracing::warn!(%error, "could not remove the logs of a deleted application");
        }
        retained::prune(directories, deleted, 0);

        for &application in deleted {
            let own_paths = [
                directories.known_parts(application),
                directories.built_keys(application),
                directories.data(application),
                directories.air_gap_record(application),
                directories.sessions(application),
                directories.assets(application),
                directories.copies(application),
                directories.copy_sockets(application),
            ];
            for path in directories.caches_of(application).into_iter().chain(own_paths) {
                if let Err(error) = remove_if_present(&path) {
                    tracing::warn!(%application, %error, "could not remove the files of a deleted application");
                }
            }
        }
    }

    /// Removes the directories of deleted services, each given by its application and its name. Blocks.
    fn remove_deleted_services(&self, deleted: &[(ApplicationId, String)]) {
        for (application, name) in deleted {
            let data = self.directories.data(*application);
            for path in [data.join(name), data.join(REPLACED_FILES).join(name)] {
                if let Err(error) = remove_if_present(&path) {
                    tracing::warn!(%application, name, %error, "could not remove the files of a deleted service");
                }
            }
        }
    }
}

/// The packages and toolchains that must stay on the node.
pub(crate) fn needed_packages(assignment: &Assignment) -> BTreeSet<Digest> {
    let toolchains = assignment.all_instances().flat_map(|assigned| assigned.runtime.toolchains());
    let packages = assignment.all_instances().map(|assigned| &assigned.package);
    packages
        .chain(toolchains.map(|toolchain| &toolchain.package))
        .chain(assignment.builds.iter().map(|build| &build.source))
        .map(|package| package.digest.clone())
        .collect()
}

/// The directories of deleted services. Skips directories that are in use, and names that are not plain file names.
fn deleted_directories(assignment: &Assignment) -> Vec<(ApplicationId, String)> {
    let instances = assignment.all_instances().map(|instance| (instance.subject.application_id, &instance.directories));
    let builds = assignment.builds.iter().map(|build| (build.subject.application_id, &build.directories));
    let used: Vec<(ApplicationId, &Vec<String>)> = instances.chain(builds).collect();
    let is_used = |application: ApplicationId, name: &String| {
        used.iter().any(|(owner, names)| *owner == application && names.contains(name))
    };
    let is_file_name = |name: &str| Path::new(name).file_name() == Some(OsStr::new(name));

    assignment
        .deleted_directories
        .iter()
        .filter(|(application, name)| is_file_name(name) && !is_used(*application, name))
        .cloned()
        .collect()
}

/// Evicts packages, then flushes the disk if that `is_due`, even if a package could not be removed. True if everything
/// is on disk.
fn maintain_packages(
    packages: &Packages,
    needed: &BTreeSet<Digest>,
    deleted: &[ApplicationId],
    is_due: bool,
) -> io::Result<bool> {
    if let Err(error) = packages.evict(needed, deleted) {
        tracing::warn!(%error, "could not remove unused packages");
    }
    if is_due { packages.sync() } else { Ok(true) }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    use pacemaker_client::Client;
    use tokio_util::sync::CancellationToken;

    use crate::crash_point::Crash;
    use crate::machine::directories::Directories;
    use crate::packages::fetch::PackageMetadata;
    use crate::tests::samples;
    use package::UnpackSummary;

    #[test]
    fn packages_are_synced_although_none_can_be_evicted() {
        let temp_dir = tempfile::tempdir().unwrap();
        let directories = Directories::new(temp_dir.path().to_owned());
        let directory = unpacked(&directories);
        let packages = packages(&directories, "boot");
        // Without this directory, eviction fails.
        assert!(!directories.partial_packages().exists());
        assert!(packages.evict(&BTreeSet::new(), &[]).is_err());

        assert!(maintain_packages(&packages, &BTreeSet::new(), &[], true).unwrap());

        assert!(PackageMetadata::read(&directory).unwrap().is_synced);
    }

    #[test]
    fn after_a_failed_flush_nothing_counts_as_synced_until_reboot() {
        let temp_dir = tempfile::tempdir().unwrap();
        let directories = Directories::new(temp_dir.path().to_owned());
        let directory = unpacked(&directories);

        packages(&directories, "boot").mark_unflushed();

        // A heart that restarts in this boot must know it too.
        assert!(!packages(&directories, "boot").sync().unwrap());
        assert!(!PackageMetadata::read(&directory).unwrap().is_synced);
        assert!(packages(&directories, "next boot").sync().unwrap());
    }

    #[test]
    fn directories_of_deleted_services_are_removed_unless_in_use() {
        let mut instance = samples::instance(1);
        instance.directories = vec!["files@1".to_owned()];
        let owner = instance.subject.application_id;
        let other = ApplicationId(9);
        let mut assignment = samples::assignment(vec![instance]);
        let deleted = |application, name: &str| (application, name.to_owned());
        assignment.deleted_directories = vec![
            deleted(owner, "files"),
            deleted(owner, "files@1"),
            deleted(other, "files@1"),
            deleted(other, ".."),
            deleted(other, "."),
            deleted(other, "a/b"),
        ];

        let removable = deleted_directories(&assignment);

        assert_eq!(removable, [deleted(owner, "files"), deleted(other, "files@1")]);
    }

    /// The directory of a newly unpacked package.
    fn unpacked(directories: &Directories) -> PathBuf {
        let directory = directories.package(&samples::package("content").digest);
        std::fs::create_dir_all(&directory).unwrap();
        let metadata = PackageMetadata::new(&UnpackSummary::default(), "boot".to_owned());
        metadata.write(&directory).unwrap();
        directory
    }

    fn packages(directories: &Directories, boot_id: &str) -> Arc<Packages> {
        Packages::new(
            directories.clone(),
            Client::new(&["http://127.0.0.1:1".to_owned()], "token").unwrap(),
            Crash(None),
            boot_id.to_owned(),
            CancellationToken::new(),
        )
    }
}
