//! Lays out an instance's directory: the shared tree of its version with its own layer, or a copy.

use std::io;
use std::path::Path;

use common::assignment::AssignedInstance;
use common::instance::{Failure, FailureCode};
use host::remove_if_present;
use package::Sharing;
use tokio_util::sync::CancellationToken;

use super::Executor;
use crate::crash_point::CrashPoint;
use crate::failure::{failure, failure_of};
use crate::instances::keep::record::KeepRecord;
use crate::instances::keep::retained::set_aside_if_marked;
use crate::instances::local::Event;
use crate::machine::directories::WorkDirectory;
use crate::packages::fetch::{Release, ReleaseFiles};
use crate::packages::trees::TreeName;

impl Executor {
    /// Fetches the package if it is not on this node, and lays out the instance.
    pub(crate) fn lay_out(&self, assigned: AssignedInstance, cancelled: CancellationToken) {
        let executor = self.clone();
        self.spawn(async move {
            let outcome = executor.make_directory(&assigned, &cancelled).await;
            if let Err(failure) = &outcome
                && failure.code != FailureCode::Aborted
            {
                let reason = &failure.message;
                tracing::warn!(instance = %assigned.id, %reason, "could not lay out an instance");
            }
            executor.send_event(Event::LaidOut { instance: assigned.id, outcome }).await;
        });
    }

    /// Creates the directory of an instance that has no package.
    pub(crate) async fn make_empty_directory(&self, assigned: &AssignedInstance) -> Result<(), Failure> {
        let code = self.directories.instance(assigned.id).code();
        host::spawn_blocking(move || std::fs::create_dir_all(code).map_err(disk))
            .await
            .map_err(|error| failure_of(FailureCode::Disk, &error))?
    }

    pub(crate) async fn make_directory(
        &self,
        assigned: &AssignedInstance,
        cancelled: &CancellationToken,
    ) -> Result<(), Failure> {
        // From here on, the assignment keeps the toolchains on this node.
        self.hold_toolchains(Some(&assigned.runtime), cancelled).await?;
        if assigned.package.is_empty() {
            return self.make_empty_directory(assigned).await;
        }

        let owner = self.owner(assigned.home.as_deref(), &assigned.subject)?;
        let release = Release { package: assigned.package.clone(), subject: assigned.subject.clone(), owner };
        let files = self.packages.ensure_release(release, cancelled).await?;
        let _permit = self.copies.acquire().await.expect("the semaphore is never closed");
        if cancelled.is_cancelled() {
            return Err(failure(FailureCode::Aborted, "the instance was not laid out: canceled"));
        }

        let task = LayoutTask {
            executor: self.clone(),
            assigned: assigned.clone(),
            directory: self.directories.instance(assigned.id),
            files,
        };
        host::spawn_blocking(move || task.run()).await.map_err(|error| failure_of(FailureCode::Disk, &error))?
    }
}

/// The work of laying out one instance; blocks.
struct LayoutTask {
    executor: Executor,
    assigned: AssignedInstance,
    directory: WorkDirectory,
    files: ReleaseFiles,
}

impl LayoutTask {
    fn run(&self) -> Result<(), Failure> {
        set_aside_if_marked(&self.executor.directories, &self.directory).map_err(disk)?;
        std::fs::create_dir_all(self.directory.root()).map_err(disk)?;
        // Without the record, the kept files cannot be saved, so they must not be deleted.
        KeepRecord::read(&self.directory).map_err(disk)?;
        if let Err(error) = crate::instances::keep::save_replaced(&self.directory) {
            // The files may be damaged, which is why the instance is laid out again.
            tracing::warn!(instance = %self.assigned.id, %error, "could not save the kept files of an instance");
        }

        for stale in self.directory.files() {
            remove_if_present(&stale).map_err(disk)?;
        }

        self.files.save_config(self.assigned.runtime.image(), &self.directory)?;
        let is_shared = self.executor.planner.has_layers() && self.assigned.home.is_some();
        if is_shared { self.link_shared_tree() } else { self.copy() }
    }

    /// Links the shared tree of the instance's version, and creates a layer for its changes.
    fn link_shared_tree(&self) -> Result<(), Failure> {
        let release = self.files.release();
        let tree = TreeName::of(release, self.assigned.runtime.image());
        self.executor.trees.link(&tree, &self.directory, |path| self.make_tree(path, Sharing::Link), disk)?;
        self.executor.planner.make_layer(&self.directory, release.owner).map_err(disk)?;
        self.executor.crash.at(CrashPoint::AfterLayOut);
        Ok(())
    }

    /// Copies the package for this instance alone.
    fn copy(&self) -> Result<(), Failure> {
        let partial = self.directory.partial_code();
        self.make_tree(&partial, Sharing::Copy)?;
        let bytes = host::directory_size(&partial).to_string();
        std::fs::write(self.directory.package_size(), bytes).map_err(disk)?;
        std::fs::rename(partial, self.directory.code()).map_err(disk)?;
        self.executor.crash.at(CrashPoint::AfterLayOut);
        Ok(())
    }

    fn make_tree(&self, target: &Path, sharing: Sharing) -> Result<(), Failure> {
        self.files.lay_out(self.assigned.runtime.image(), target, sharing)?;
        self.executor.crash.at(CrashPoint::AfterCopy);
        Ok(())
    }
}

#[expect(clippy::needless_pass_by_value, reason = "the signature that `map_err` needs")]
fn disk(error: io::Error) -> Failure {
    let text = format!("could not create the instance's directory: {error}");
    failure(FailureCode::Disk, text)
}
