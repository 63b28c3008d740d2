//! Runs the steps that prepare kept paths, before a process starts. `keep` has the overview.

use std::path::{Path, PathBuf};
use std::{fs, io};

use common::application::keep::{AssignedKeep, EARLIER_FILES, KeptPath};
use common::application::{Limits, RuntimeSpec, ShellScript, keep};
use common::assignment::service_of_directory;
use common::instance::{Failure, FailureCode};
use common::manifest::service::DIRECTORIES;
use common::time::Span;
use tokio_util::sync::CancellationToken;

use super::Shared;
use crate::failure::failure;
use crate::instances::keep::record::{KeepRecord, save_replaced_of_all};
use crate::instances::keep::recover::{FileWriter, Recovery};
use crate::instances::keep::{blocking, store_failure};
use crate::instances::sandbox_planner::SandboxInputs;
use crate::machine::directories::WorkDirectory;
use crate::process::environment::{ProcessPaths, for_own_script};
use crate::process::kind::{AssignedProcess, ProcessKind};
use crate::process::runs;
use crate::process::script::{EXECUTE, Scripts};
use crate::process::shim::{ProcessRecord, Secrets};
use crate::sandbox::{DataDirectories, KeptMounts, MemoryRank, PM, Priority, Sandbox, chown_all};

/// The time limit of one step: enough to copy a hundred gigabytes.
const STEP_LIMIT: Span = Span::seconds(3600);

impl Shared {
    /// Prepares the kept paths of a process, and returns their mounts. An image has volumes instead.
    pub(crate) async fn prepare_kept_paths(
        &self,
        process: &AssignedProcess<'_>,
        cancelled: &CancellationToken,
    ) -> Result<Option<KeptMounts>, Failure> {
        let Some(keep) = process.keep else {
            return Ok(None);
        };
        if process.runtime.and_then(RuntimeSpec::image).is_some() {
            return Ok(None);
        }

        match process.kind {
            ProcessKind::Instance | ProcessKind::Build | ProcessKind::ReleaseCommand | ProcessKind::OneOff => {
                let setup = KeepSetup { heart: self, process, keep, home: self.planner.home(process.home), cancelled };
                setup.prepare().await.map(Some)
            }
            // `pm` itself uses only the directory that stores the paths.
            ProcessKind::Task | ProcessKind::ServiceClient { .. } => {
                let instances = self.directories.instances();
                let store = self.directories.data(process.subject.application_id).join(&keep.directory);
                blocking(move || save_replaced_of_all(&instances, &store)).await?;
                Ok(None)
            }
        }
    }
}

/// A process with kept paths that is about to start.
#[derive(Debug)]
struct KeepSetup<'a> {
    heart: &'a Shared,
    process: &'a AssignedProcess<'a>,
    keep: &'a AssignedKeep,
    /// The path at which the process sees its package; none without a sandbox.
    home: Option<&'a str>,
    cancelled: &'a CancellationToken,
}

impl KeepSetup<'_> {
    /// Prepares the paths, and returns the mounts for the sandbox. The directory that stores the paths must exist.
    async fn prepare(&self) -> Result<KeptMounts, Failure> {
        let lock = self.heart.keep_locks.of(self.process.subject.application_id);
        let _guard = self.unless_cancelled(lock.lock()).await?;

        let directory = self.process.directory.clone();
        let paths = self.keep.paths.clone();
        blocking(move || KeepRecord::check_nothing_unsaved(&directory, &paths)).await?;

        let store = self.data().join(&self.keep.directory);
        let instances = self.heart.directories.instances();
        let store_path = store.clone();
        blocking(move || save_replaced_of_all(&instances, &store_path)).await?;
        self.carry_over().await?;

        let mode = if self.home.is_some() { "mount" } else { "link" };
        self.run_step(mode, self.process.directory, &self.keep.paths).await?;

        let directory = self.process.directory.clone();
        let paths = self.keep.paths.clone();
        blocking(move || KeepRecord::record_placed(&directory, store, paths)).await
    }

    /// Copies what instances wrote before the paths were kept, once they have stopped. Their own files stay.
    async fn carry_over(&self) -> Result<(), Failure> {
        let mut carried = Vec::new();
        for id in &self.keep.writers {
            let writer = self.heart.directories.instance(*id);
            let record = KeepRecord::read(&writer).map_err(|error| store_failure(&error))?;
            let paths: Vec<KeptPath> =
                self.keep.carried.iter().filter(|path| !path.is_in(&record.paths)).cloned().collect();
            if paths.is_empty() {
                continue;
            }
            let may_have_layer = self.home.is_some() && self.heart.planner.has_layers();
            let has_files = writer.code().is_dir() || (may_have_layer && writer.layer().is_dir());
            if !has_files {
                continue;
            }

            if let Some(process) = ProcessRecord::read(&writer.run()).map_err(|error| store_failure(&error))? {
                self.unless_cancelled(runs::wait(&process.shim)).await?;
            }

            let step = if carried.is_empty() { "first" } else { "collect" };
            // With a preferred instance, the recovery copies the files, because it sets the other versions aside.
            let collected: &[KeptPath] = if self.keep.preferred.is_some() { &[] } else { &paths };
            self.run_step(step, &writer, collected).await?;
            carried.push((writer, paths));
        }

        let recovery = self.stage_earlier_files().await?;
        if recovery.is_some() {
            if carried.is_empty() {
                self.run_step("first", self.process.directory, &[]).await?;
            }
            self.run_step("recover", self.process.directory, &self.keep.paths).await?;
        } else if carried.is_empty() {
            return Ok(());
        }

        self.run_step("store", self.process.directory, &[]).await?;
        let application = self.process.subject.application_id;
        tracing::info!(%application, "carried written files over to the kept paths");
        blocking(move || {
            recovery.iter().try_for_each(Recovery::finish)?;
            carried.into_iter().try_for_each(|(writer, paths)| KeepRecord::record_carried(&writer, paths))
        })
        .await
    }

    /// Puts what earlier instances wrote to newly kept paths into [`EARLIER_FILES`]; none if they wrote nothing.
    async fn stage_earlier_files(&self) -> Result<Option<Recovery>, Failure> {
        let directories = self.heart.directories.clone();
        let keep = self.keep.clone();
        let application = self.process.subject.application_id;
        let store = self.data().join(&keep.directory);
        let user = self.heart.owner(self.home, self.process.subject)?;

        blocking(move || {
            let writers = FileWriter::list(&directories, application, &keep.writers)?;
            let mut recovery = Recovery::begin(&store, user)?;
            recovery.preferred = keep.preferred;
            for path in &keep.paths {
                if path.is_in(&keep.carried) || store.join(path.path()).symlink_metadata().is_err() {
                    recovery.merge(&writers, path)?;
                }
            }

            if !recovery.result().exists() {
                return Ok(None);
            }

            chown_all(&recovery.result(), user)?;
            host::remove_if_present(&store.join(EARLIER_FILES))?;
            fs::rename(recovery.result(), store.join(EARLIER_FILES))?;
            Ok(Some(recovery))
        })
        .await
    }

    /// Runs a step of `pm kept-paths` with the files of an instance or build.
    async fn run_step(&self, step: &str, files: &WorkDirectory, paths: &[KeptPath]) -> Result<(), Failure> {
        let planner = &self.heart.planner;
        let name = &self.keep.directory;
        let user = self.heart.owner(self.home, self.process.subject)?;
        let names = planner
            .make_writable(files, user)
            .and_then(|()| self.directory_names())
            .map_err(|error| store_failure(&error))?;

        let data = DataDirectories { directory: self.data(), names: &names };
        let sandbox = self.home.map(|home| {
            planner.plan(SandboxInputs {
                application: self.process.subject.application_id,
                home,
                directory: files,
                run: format!("{}.keep", self.process.run_name),
                limits: Limits::default(),
                priority: Priority::Serving,
                rank: MemoryRank::Application,
                filters_calls: false,
                mounts: data.mounts().collect(),
            })
        });

        let (pm, store) = match self.home {
            Some(_) => (Path::new(PM), Path::new(DIRECTORIES).join(keep::SERVICE)),
            None => (self.heart.shim_program.as_ref(), self.data().join(name)),
        };
        let command = [&*pm.to_string_lossy(), "kept-paths", step, &store.to_string_lossy()].map(str::to_owned);

        let scripts = Scripts {
            scripts: &[ShellScript::single(EXECUTE)],
            arguments: command.into_iter().chain(to_arguments(paths)).collect(),
            instance: self.process.instance,
            run_directory: self.process.directory.keep_run(),
            directory: ProcessPaths::of(self.home, files).home,
            environment: for_own_script(self.process.subject, "/usr/bin:/bin"),
            secrets: Secrets::default(),
            log_directory: self.process.directory.log(),
            log_limits: self.process.log_limits,
            limit: STEP_LIMIT,
            code: FailureCode::Disk,
            lease: None,
            // This step is not confined, so a package must not replace its programs.
            sandbox: sandbox.transpose()?.map(|sandbox| Sandbox { ignores_apt_layer: true, ..sandbox }),
        };

        scripts.run(&self.heart.runs, self.cancelled).await.map_err(|failure| {
            // A one-off command shows only the message.
            let reason = failure.output_tail.lines().next().unwrap_or(&failure.message);
            let message = format!("could not prepare the kept paths: {reason}");
            Failure { message, ..failure }
        })
    }

    /// All directories of the application, because a path may have been a link into one that this version lacks.
    fn directory_names(&self) -> io::Result<Vec<String>> {
        let mut names = vec![self.keep.directory.clone()];
        for entry in fs::read_dir(self.data())? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if !["", keep::SERVICE, common::application::image::VOLUMES].contains(&service_of_directory(&name)) {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn data(&self) -> PathBuf {
        self.heart.directories.data(self.process.subject.application_id)
    }

    async fn unless_cancelled<T>(&self, work: impl Future<Output = T>) -> Result<T, Failure> {
        self.cancelled
            .run_until_cancelled(work)
            .await
            .ok_or_else(|| failure(FailureCode::Aborted, "the start was canceled"))
    }
}

/// The paths as arguments of a step: paths that are created as directories end with a slash.
fn to_arguments(paths: &[KeptPath]) -> impl Iterator<Item = String> {
    paths.iter().map(|path| {
        let slash = if path.is_directory() { "/" } else { "" };
        format!("{}{slash}", path.path().display())
    })
}
