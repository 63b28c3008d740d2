//! Builds: the `prepare` commands turn a source into a package.
//!
//! ```text
//! fetch ─► copy ─► tools ─► apt ─► commands ─► images ─► pack ─► upload ─► Succeeded
//!                                     └─ output ─► job log
//! ```
//! A build has its own directory, which is removed when it ends. Repeating a build is harmless, so a heart that
//! restarts starts its builds over. A build reports its state with [`Event::BuildChanged`], and never touches an
//! instance.

mod apt;
mod builder;
mod diagnosis;
mod dockerfile;
mod images;
mod output;
mod pull;
mod release;
mod tools;
mod virtual_environments;

use std::path::PathBuf;
use std::sync::Arc;

use common::application::{Limits, Program, RuntimeSpec, ShellScript};
use common::assignment::{AssignedBuild, BuildState, PackageReference};
use common::fetched_language::FETCH_COMMAND;
use common::id::{ApplicationId, InstanceId, JobId};
use common::instance::{Failure, FailureCode};
use common::job::waiting_for_builds;
use host::remove_if_present;
use package::{Contents, PackError, Packed, SkippedFile};
use tokio_util::sync::CancellationToken;

use super::cache::Cache;
use crate::failure::{disk_failure, failure, failure_of};
use crate::instances::execute::container::ContainedProcess;
use crate::instances::execute::kept_paths::KeepSetup;
use crate::instances::execute::{Executor, Shared};
use crate::instances::local::Event;
use crate::instances::sandbox_planner::SandboxInputs;
use crate::instances::shared_directories;
use crate::machine::directories::WorkDirectory;
use crate::machine::removal::discard;
use crate::process::environment::{self, ProcessPaths};
use crate::process::script::{EXECUTE, Scripts, check_and_lists};
use crate::process::shim::{LogLimits, Secrets};
use crate::runtimes::{self, NodeRuntime};
use crate::sandbox::{DataDirectories, KeptMounts, MemoryRank, Priority};
use output::Forwarder;

/// The instance ID of runs without an instance; real IDs start at 1.
pub(crate) const NO_INSTANCE: InstanceId = InstanceId(0);

/// How much output may wait on disk for a slow pacemaker. Older output is dropped, and a line says so.
const LOG_LIMITS: LogLimits = LogLimits { segment_bytes: 8 << 20, segments: 4 };

/// True if the build has ended.
pub(crate) const fn is_final(state: &BuildState) -> bool {
    match state {
        BuildState::Running => false,
        BuildState::Succeeded { .. } | BuildState::Failed { .. } => true,
    }
}

impl Executor {
    /// Runs a build until it ends or is `cancelled`.
    pub(crate) fn build(&self, assigned: AssignedBuild, cancelled: CancellationToken) {
        let executor = self.clone();
        self.spawn(async move {
            let job = assigned.job;
            tracing::info!(%job, "build started");
            let state = match executor.execute_build(&assigned, &cancelled).await {
                Ok(package) => BuildState::Succeeded { package },
                Err(failure) => {
                    tracing::info!(%job, reason = %failure.message, "build failed");
                    BuildState::Failed { failure }
                }
            };
            executor.send_event(Event::BuildChanged { job, state }).await;
        });
    }
}

impl Shared {
    async fn execute_build(
        &self,
        assigned: &AssignedBuild,
        cancelled: &CancellationToken,
    ) -> Result<PackageReference, Failure> {
        match &assigned.run {
            Some(run) if run.command.is_none() => {
                self.attended.follow(assigned.job, cancelled).await?;
                return Ok(assigned.source.clone());
            }
            // One-off and release commands need no permit, because they are not compilers.
            Some(_) => return self.run_release_commands(assigned, cancelled).await,
            None if assigned.is_release_command => return self.run_release_commands(assigned, cancelled).await,
            None => {}
        }

        let job = assigned.job;
        let on_wait = |other_jobs: Vec<JobId>| self.write_to_log(job, 0, waiting_for_builds("its node", &other_jobs));
        let _permit = tokio::select! {
            turn = self.builds.acquire(job, on_wait) => turn,
            () = cancelled.cancelled() => return Err(aborted()),
        };

        let directory = self.directories.build(assigned.job);
        let outcome = self.work(assigned, &directory, cancelled).await;
        remove(assigned.job, directory.root().to_owned()).await;
        outcome
    }

    async fn work(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
        cancelled: &CancellationToken,
    ) -> Result<PackageReference, Failure> {
        self.copy_source(assigned, directory, cancelled).await?;
        if assigned.is_clean {
            let cache = self.cache(assigned.subject.application_id, None)?;
            blocking(move || cache.clear()).await?;
        }

        let (assigned, _toolchains) = &Box::pin(self.add_toolchains(assigned, directory, cancelled)).await?;
        self.install_packages(assigned, directory, cancelled).await?;
        let mut log_length = self.run_commands(assigned, directory, cancelled).await.map_err(|mut failure| {
            if let Some(reason) = diagnosis::reason(&failure.output_tail) {
                failure.message = format!("{}: {reason}", failure.message);
            }
            failure
        })?;
        if !assigned.images.is_empty() {
            log_length = Box::pin(self.add_images(assigned, directory, cancelled)).await?;
        }

        if self.planner.home(assigned.home.as_deref()).is_none() {
            let code = directory.code();
            blocking(move || virtual_environments::make_relocatable(&code)).await?;
        }

        let file = directory.root().join("package");
        let packed = pack(directory.code(), file.clone()).await?;
        if let Some(notice) = SkippedFile::notice(&packed.left_out) {
            self.write_to_log(assigned.job, log_length, notice).await;
        }
        tokio::select! {
            uploaded = self.upload(&packed.reference, file) => uploaded?,
            () = cancelled.cancelled() => return Err(aborted()),
        }
        Ok(packed.reference)
    }

    /// Adds a line to a job's log, which has `length` bytes. Not retried, because the line is not important enough.
    async fn write_to_log(&self, job: JobId, length: u64, line: String) {
        let line = bytes::Bytes::from(format!("{line}\n"));
        let append = |offset| self.client.append_job_log(job, offset, line.clone());
        let appended = match append(length).await {
            // The pacemaker has written to the log too, for example while a database started.
            Ok(actual) if actual != length + line.len() as u64 => append(actual).await,
            outcome => outcome,
        };
        if let Err(error) = appended {
            let error = host::error_chain(&error);
            tracing::debug!(%job, error, "could not add a notice to the log of a build");
        }
    }

    async fn copy_source(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
        cancelled: &CancellationToken,
    ) -> Result<(), Failure> {
        // A managed server has no source, only an image.
        let lease = if assigned.source.is_empty() {
            None
        } else {
            Some(self.packages.ensure(&assigned.source, cancelled).await?)
        };

        let target = directory.code();
        let directory = directory.clone();
        let owner = self.owner(assigned.home.as_deref(), &assigned.subject)?;
        let planner = Arc::clone(&self.planner);
        let subject = assigned.subject.clone();
        let image = assigned.runtime.as_ref().and_then(RuntimeSpec::image).cloned();
        let work_dir = directory.clone();
        blocking(move || {
            remove_if_present(work_dir.root())?;
            planner.make_writable(&work_dir, owner)
        })
        .await?;

        host::spawn_blocking(move || {
            let Some(lease) = lease else {
                return std::fs::create_dir_all(&target).map_err(|error| failure_of(FailureCode::Disk, &error));
            };
            lease.save_config(image.as_ref(), &directory)?;
            lease.lay_out(image.as_ref(), &target, &subject, owner)
        })
        .await
        .map_err(|error| failure_of(FailureCode::Disk, &error))?
    }

    /// The cache for a build; none for commands that make no package.
    fn cache_of(&self, assigned: &AssignedBuild, user: Option<u32>) -> Result<Option<Cache>, Failure> {
        if assigned.is_release_command || assigned.run.is_some() {
            return Ok(None);
        }
        self.cache(assigned.subject.application_id, user).map(Some)
    }

    /// The application's cache on this node, which can be deleted at any time.
    pub(crate) fn cache(&self, application: ApplicationId, user: Option<u32>) -> Result<Cache, Failure> {
        let cache = Cache(self.directories.cache(application));
        cache.create(user).map_err(disk_failure("create the build cache"))?;
        Ok(cache)
    }

    fn limits_of(&self, assigned: &AssignedBuild) -> Limits {
        match &assigned.run {
            Some(run) => self.planner.limits(run.limits),
            None => Limits {
                pids: self.planner.limits(Limits::default()).pids,
                // A compiler needs more memory than the program that it compiles.
                ..Limits::default()
            },
        }
    }

    /// Prepares the kept paths of release commands or a one-off command, if there are any.
    async fn kept_mounts(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
        cancelled: &CancellationToken,
    ) -> Result<Option<KeptMounts>, Failure> {
        let image = assigned.runtime.as_ref().and_then(RuntimeSpec::image);
        if image.is_some() {
            return Ok(None);
        }
        let Some(keep) = &assigned.keep else {
            return Ok(None);
        };

        let keep_setup = KeepSetup {
            heart: self,
            keep,
            subject: &assigned.subject,
            home: self.planner.home(assigned.home.as_deref()),
            directory,
            instance: NO_INSTANCE,
            log_limits: LOG_LIMITS,
            run: format!("build.{}", assigned.job),
            cancelled,
        };
        keep_setup.prepare().await.map(Some)
    }

    /// Runs the commands of a build or a one-off command. Returns the length of the job's log.
    async fn run_commands(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
        cancelled: &CancellationToken,
    ) -> Result<u64, Failure> {
        shared_directories::check(
            &assigned.shared_directories,
            self.owner(assigned.home.as_deref(), &assigned.subject)?,
        )
        .await?;

        let (mut scripts, cache) = self.scripts_of(assigned, directory)?;
        let kept_mounts = self.kept_mounts(assigned, directory, cancelled).await?;
        if let Some(sandbox) = &mut scripts.sandbox {
            sandbox.kept = kept_mounts;
        }

        let process = contained_process(assigned, directory);
        let image = self.containerize(&process, scripts.sandbox.as_mut(), &mut scripts.environment).await?;
        scripts.environment.retain(|name, _| name == "PATH" || !assigned.secrets.contains(name));
        let mut image_command = None;
        if let Some(image) = image {
            scripts.directory = image.directory;
            image_command = Some(image.arguments);
        }
        let (commands, arguments) = with_run(assigned, image_command)?;
        let scripts = Scripts { scripts: &commands, arguments, ..scripts };

        let outcome = self.run_with_job_log(assigned, directory, &scripts, cancelled).await;
        if let Some(cache) = cache
            && let Err(failure) = blocking(move || cache.prune()).await
        {
            tracing::warn!(
                job = %assigned.job,
                reason = %failure.message,
                "could not check or clear the build cache: it may be too large"
            );
        }
        outcome
    }

    /// The environment and the sandbox for a build's commands, which the caller adds, and the build's cache.
    fn scripts_of(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
    ) -> Result<(Scripts<'static>, Option<Cache>), Failure> {
        let home = self.planner.home(assigned.home.as_deref());
        let paths = ProcessPaths::of(home, directory);
        let mut environment = environment::for_build(assigned, &self.node_tags, &paths);
        environment.retain(|name, _| !name.starts_with(common::application::image::REGISTRY_PREFIX));
        if let Some(runtime) = &assigned.runtime {
            NodeRuntime::of(runtime)?.add_to(&mut environment, directory, home.is_some())?;
        } else {
            runtimes::add_python_alias(&mut environment, directory, home.is_some())?;
        }

        let user = self.owner(home, &assigned.subject)?;
        let shared = &assigned.shared_directories;
        let data = DataDirectories {
            directory: self.directories.data(assigned.subject.application_id),
            names: &assigned.directories,
        };
        data.create(user).map_err(disk_failure("create the application's directories"))?;
        if home.is_none() {
            data.use_host_paths(&mut environment);
            shared_directories::use_host_paths(shared, &mut environment);
        }

        let cache = self.cache_of(assigned, user)?;
        if let Some(cache) = &cache {
            cache.set_variables(&mut environment, home.is_some());
        }

        let other_mounts = shared_directories::mounts(shared)
            .chain(cache.iter().map(Cache::mounts))
            .chain(self.toolchain_mounts(assigned.runtime.as_ref()));
        let sandbox = home.map(|home| {
            self.planner.plan(SandboxInputs {
                application: assigned.subject.application_id,
                home,
                directory,
                run: format!("build.{}", assigned.job),
                limits: self.limits_of(assigned),
                priority: Priority::Background,
                rank: rank_of(assigned),
                filters_calls: assigned.filters_calls,
                mounts: data.mounts().chain(other_mounts).collect(),
            })
        });

        let secrets = Secrets::extract_from(&mut environment, &assigned.secrets);
        let scripts = Scripts {
            scripts: &[],
            arguments: Vec::new(),
            instance: NO_INSTANCE,
            run_directory: directory.run(),
            directory: assigned
                .run
                .iter()
                .flat_map(|run| &run.directory)
                .fold(paths.home, |home, below| home.join(below)),
            environment,
            secrets,
            log_directory: directory.log(),
            log_limits: LOG_LIMITS,
            limit: assigned.timeout,
            code: match (&assigned.run, assigned.is_release_command) {
                (Some(_), _) => FailureCode::Exited,
                (None, true) => FailureCode::ReleaseFailed,
                (None, false) => FailureCode::PrepareFailed,
            },
            lease: None,
            sandbox: sandbox.transpose()?,
        };
        Ok((scripts, cache))
    }

    /// Runs scripts while forwarding their output to the job's log. Returns the length of the log.
    async fn run_with_job_log(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
        scripts: &Scripts<'_>,
        cancelled: &CancellationToken,
    ) -> Result<u64, Failure> {
        let finished = CancellationToken::new();
        let forwarder = Forwarder::new(self.client.clone(), assigned.job, directory.log()).skipping_earlier();
        // Append, because the log may already have output of the build, or say that the build waited.
        let forwarding = async { forwarder.appending().await.run(finished.clone()).await };
        let running = async {
            let outcome = scripts.run(&self.runs, cancelled).await;
            finished.cancel();
            outcome
        };

        let (log_length, outcome) = tokio::join!(forwarding, running);
        outcome.map(|()| log_length)
    }

    /// Retries until the upload succeeds or is refused, because an unreachable pacemaker comes back.
    async fn upload(&self, package: &PackageReference, file: PathBuf) -> Result<(), Failure> {
        /// The pause between two attempts, in addition to the client's own retries.
        const RETRY_DELAY: std::time::Duration = std::time::Duration::from_secs(1);
        let mut retries = tokio::time::interval(RETRY_DELAY);
        loop {
            retries.tick().await;
            match self.client.upload_package(package, &file, &|_| {}).await {
                Ok(()) => return Ok(()),
                Err(error) if error.is_unreachable() => {}
                Err(error) => {
                    let reason = host::error_chain(&error);
                    let text = format!("could not upload the package: {reason}");
                    return Err(failure(FailureCode::FetchFailed, text));
                }
            }
        }
    }
}

const fn rank_of(assigned: &AssignedBuild) -> MemoryRank {
    if assigned.is_release_command || assigned.run.is_some() { MemoryRank::Application } else { MemoryRank::Build }
}

/// Describes a build or a command for the setup of its image and its network.
fn contained_process<'a>(assigned: &'a AssignedBuild, directory: &'a WorkDirectory) -> ContainedProcess<'a> {
    ContainedProcess {
        runtime: assigned.runtime.as_ref(),
        network: assigned.network.as_ref(),
        subject: &assigned.subject,
        env: &assigned.env,
        directories: &assigned.directories,
        keep: assigned.keep.as_ref(),
        instance_type: assigned.run.as_ref().map(|run| &run.instance_type),
        instance: NO_INSTANCE,
        directory,
        port: None,
    }
}

/// The scripts of a build, then a user's one-off command. The command's arguments are passed to the last script
/// unchanged, so that no shell interprets them. Release commands without a line run the program of their type, or
/// `image_command`.
fn with_run(
    assigned: &AssignedBuild,
    image_command: Option<Vec<String>>,
) -> Result<(Vec<ShellScript>, Vec<String>), Failure> {
    let mut scripts = assigned.scripts.clone();
    // The scripts of a one-off command are startup commands, which run as they do for an instance.
    if assigned.run.is_none() {
        for script in scripts.iter_mut().filter(|script| !script.commands.is_empty()) {
            let text = script.commands.join("\n");
            script.commands.clear();
            if !assigned.is_release_command {
                script.commands.push(super::cache::COMMAND.to_owned());
                if text.starts_with(FETCH_COMMAND) {
                    script.commands.push(runtimes::fetch_command());
                }
            }
            script.commands.push(check_and_lists(&text));
        }
    }

    let command = assigned.run.as_ref().and_then(|run| run.command.as_ref());
    let words = if let Some(command) = command {
        serde_json::from_str(command.reveal()).map_err(|error| failure_of(FailureCode::LaunchFailed, &error))?
    } else {
        // A last release script without commands stands for the program.
        let runs_program = assigned.is_release_command && scripts.pop_if(|script| script.commands.is_empty()).is_some();
        if !runs_program {
            return Ok((scripts, Vec::new()));
        }

        match assigned.runtime.as_ref().map(|runtime| &runtime.program) {
            Some(Program::Command { launch_command }) => common::launch::arguments(launch_command, None)
                .map_err(|error| failure_of(FailureCode::LaunchFailed, &error))?,
            _ => image_command
                .ok_or_else(|| failure(FailureCode::LaunchFailed, "the type under `release` has no program"))?,
        }
    };

    scripts.push(ShellScript::single(EXECUTE));
    Ok((scripts, words))
}

/// Packs the result of the commands, with modes and times, because compiled files contain the times of their sources.
async fn pack(code: PathBuf, file: PathBuf) -> Result<Packed, Failure> {
    let packing = host::spawn_blocking(move || {
        let contents = Contents::from_build(&code)?;
        contents.pack(&file, &|_| {})
    });
    let packed = packing.await.map_err(|error| failure_of(FailureCode::Disk, &error))?;
    packed.map_err(|error| {
        let code = if PackError::exceeds_limit(&error) { FailureCode::PackageRefused } else { FailureCode::Disk };
        failure_of(code, &error)
    })
}

/// Removes a build's directory in the background, because it may have thousands of files. If this fails, the next
/// heart removes it. The build is still successful: its package may already be stored.
async fn remove(job: JobId, root: PathBuf) {
    if let Err(failure) = blocking(move || discard(&root)).await {
        tracing::error!(%job, reason = %failure.message, "could not remove a build's directory");
    }
}

fn aborted() -> Failure {
    failure(FailureCode::Aborted, "the build was canceled")
}

async fn blocking(work: impl FnOnce() -> std::io::Result<()> + Send + 'static) -> Result<(), Failure> {
    host::blocking(work).await.map_err(disk_failure("create or remove the build's directory"))
}
