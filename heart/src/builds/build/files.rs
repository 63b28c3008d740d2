//! Lays out the files in which the commands of a job run.
//!
//! A build gets files of its own, because its result is packed from there. Release commands and one-off commands get what
//! an instance gets: the shared tree of their release, with a layer for their changes.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use common::application::RuntimeSpec;
use common::assignment::AssignedBuild;
use common::instance::{Failure, FailureCode};
use host::remove_if_present;
use package::Sharing;
use tokio_util::sync::CancellationToken;

use super::source::BuildSource;
use super::{Shared, blocking};
use crate::failure::{disk_failure, failure_of};
use crate::machine::directories::WorkDirectory;
use crate::packages::fetch::{Release, ReleaseFiles};
use crate::packages::trees::TreeName;
use crate::process::kind::ProcessKind;

impl Shared {
    /// Creates the directory of a job. Unless it is a build, the caller must end the job's reservation of a tree.
    pub(super) async fn lay_out_job(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
        cancelled: &CancellationToken,
    ) -> Result<(), Failure> {
        let owner = self.owner(assigned.home.as_deref(), &assigned.subject)?;
        let planner = Arc::clone(&self.planner);
        let work_directory = directory.clone();
        blocking(move || {
            remove_if_present(work_directory.root())?;
            planner.make_writable(&work_directory, owner)
        })
        .await?;

        // A managed server has no source, only an image.
        if assigned.source.is_empty() {
            let code = directory.code();
            return blocking(move || fs::create_dir_all(code)).await;
        }

        let release = Release { package: assigned.source.clone(), subject: assigned.subject.clone(), owner };
        let image = assigned.runtime.as_ref().and_then(RuntimeSpec::image).cloned();
        let is_build = ProcessKind::of_build(assigned) == ProcessKind::Build;
        let is_shared = !is_build && self.planner.has_layers() && assigned.home.is_some();
        let tree = TreeName::of(&release, image.as_ref());
        if is_shared {
            self.trees.reserve(assigned.job, tree.clone());
        }
        let files = self.packages.ensure_release(release, cancelled).await?;
        if is_build && image.is_none() && files.has_parts() {
            return lay_out_source(BuildSource::of(assigned, &self.directories, directory), files).await;
        }

        let planner = Arc::clone(&self.planner);
        let trees = Arc::clone(&self.trees);
        let directory = directory.clone();
        let laying_out = host::spawn_blocking(move || {
            files.save_config(image.as_ref(), &directory)?;
            if !is_shared {
                return files.lay_out(image.as_ref(), &directory.code(), Sharing::Copy);
            }

            let disk = disk_failure("create the directory of the commands");
            trees.link(&tree, &directory, |path: &Path| files.lay_out(image.as_ref(), path, Sharing::Link), disk)?;
            planner.make_layer(&directory, owner).map_err(disk)
        });
        laying_out.await.map_err(|error| failure_of(FailureCode::Disk, &error))?
    }
}

async fn lay_out_source(source: BuildSource, files: ReleaseFiles) -> Result<(), Failure> {
    let laying_out = host::spawn_blocking(move || source.lay_out(&files));
    let usable_from = laying_out.await.map_err(|error| failure_of(FailureCode::Disk, &error))??;

    // The limit applies if the clock has been set back since a file was copied.
    let remaining = usable_from.duration_since(SystemTime::now()).unwrap_or_default();
    host::delay(remaining.min(package::TICK_MAX)).await;
    Ok(())
}
