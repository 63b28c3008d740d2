//! Builds: the `prepare` commands turn a source into a package.
//!
//! ```text
//! fetch ─► source ─► tools ─► apt ─► commands ─► images ─► pack ─► upload ─► Succeeded
//!                                       └─ output ─► job log
//! ```
//! A build has its own directory, which is removed when it ends. Repeating a build is harmless, so a heart that
//! restarts starts its builds over. A build reports its state with [`Event::BuildChanged`], and never touches an
//! instance.

mod apt;
mod builder;
mod diagnosis;
mod dockerfile;
mod file_locks;
mod files;
mod images;
mod keys;
mod output;
mod packing;
mod pull;
mod release;
mod source;
mod tools;
mod virtual_environments;
mod workspace;

use std::time::SystemTime;

use common::application::{Program, ShellScript};
use common::assignment::{AssignedBuild, BuildState, PackageReference};
use common::fetched_language::FETCH_COMMAND;
use common::id::JobId;
use common::instance::{Failure, FailureCode};
use common::job::waiting_for_builds;
use tokio_util::sync::CancellationToken;

use super::cache::Cache;
use super::queue::Priority;
use crate::failure::{disk_failure, failure, failure_of};
use crate::instances::execute::sandbox::PreparedSandbox;
use crate::instances::execute::{Executor, Shared};
use crate::instances::keep::record::KeepRecord;
use crate::instances::keep::retained::set_aside_damaged;
use crate::instances::local::Event;
use crate::instances::shared_directories;
use crate::machine::directories::{Directories, WorkDirectory};
use crate::machine::removal::discard;
use crate::process::environment::{self, ProcessPaths};
use crate::process::kind::{AssignedProcess, ProcessKind, detached_command, is_attended};
use crate::process::script::{EXECUTE, Scripts, check_and_lists};
use crate::process::shim::Secrets;
use crate::runtimes::{self, NodeRuntime};
use output::Forwarder;
use packing::BuildResult;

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
        if is_attended(assigned) {
            self.attended.follow(assigned.job, cancelled).await?;
            return Ok(assigned.source.clone());
        }
        // One-off and release commands need no permit, because they are not compilers.
        if ProcessKind::of_build(assigned) != ProcessKind::Build {
            return self.run_release_commands(assigned, cancelled).await;
        }

        let job = assigned.job;
        let on_wait = |other_jobs: Vec<JobId>| self.write_to_log(job, 0, waiting_for_builds("its node", &other_jobs));
        let priority = if assigned.preview.is_some() { Priority::Preview } else { Priority::Normal };
        let _permit = tokio::select! {
            turn = self.builds.acquire(job, priority, on_wait) => turn,
            () = cancelled.cancelled() => return Err(aborted()),
        };

        let directory = self.directories.build(assigned.job);
        let outcome = self.work(assigned, &directory, cancelled).await;
        self.keep_for_next_build(assigned, outcome.is_ok()).await;
        remove(&self.directories, assigned.job).await;
        outcome
    }

    /// Gives the first build of a preview a copy of its template's cache. Without one, the build only takes longer.
    async fn copy_first_cache(&self, assigned: &AssignedBuild) {
        let Some(template) = assigned.preview.and_then(|preview| preview.first_cache) else {
            return;
        };
        let own = Cache(self.directories.cache(assigned.subject.application_id));
        let original = Cache(self.directories.cache(template));
        if let Err(error) = host::blocking(move || own.begin_with(&original)).await {
            tracing::warn!(job = %assigned.job, %error, "could not copy the cache of a template: the build is slower");
        }
    }

    async fn work(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
        cancelled: &CancellationToken,
    ) -> Result<PackageReference, Failure> {
        self.lay_out_job(assigned, directory, cancelled).await?;
        let started = SystemTime::now();
        if assigned.is_clean {
            let cache = self.cache(assigned.subject.application_id, None)?;
            blocking(move || cache.clear()).await?;
        } else {
            self.copy_first_cache(assigned).await;
        }

        let (assigned, _toolchains) = &Box::pin(self.add_toolchains(assigned, directory, cancelled)).await?;
        self.install_packages(assigned, directory, cancelled).await?;
        let built_keys = self.restore_keys(assigned, directory).await?;
        let mut log_length = self.run_commands(assigned, directory, cancelled).await.map_err(|mut failure| {
            if let Some(reason) = diagnosis::reason(&failure.output_tail) {
                failure.message = format!("{}: {reason}", failure.message);
            }
            keys::add_restored(&mut failure, &built_keys);
            failure
        })?;
        self.save_keys(assigned, built_keys, log_length).await?;
        if !assigned.images.is_empty() {
            log_length = Box::pin(self.add_images(assigned, directory, cancelled)).await?;
        }

        if self.planner.home(assigned.home.as_deref()).is_none() {
            let code = directory.code();
            blocking(move || virtual_environments::make_relocatable(&code)).await?;
        }

        let result = BuildResult { directory, started, log_length };
        Box::pin(self.store_result(assigned, result, cancelled)).await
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

        let process = AssignedProcess::of_build(assigned, directory);
        let (mut scripts, cache) = self.scripts_of(assigned, &process)?;
        let kept_mounts = self.prepare_kept_paths(&process, cancelled).await?;
        if let Some(sandbox) = &mut scripts.sandbox {
            sandbox.kept = kept_mounts;
        }

        let image = self.containerize(&process, scripts.sandbox.as_mut(), &mut scripts.environment).await?;
        scripts.environment.retain(|name, _| name == "PATH" || !assigned.secrets.contains(name));
        let mut image_command = None;
        if let Some(image) = image {
            scripts.directory = image.directory;
            image_command = Some(image.arguments);
        }
        let (commands, arguments) = with_run(assigned, process.kind, image_command)?;
        let scripts = Scripts { scripts: &commands, arguments, ..scripts };

        if let Some(cache) = cache {
            cache.mark_used();
        }
        if process.kind == ProcessKind::Build && !commands.is_empty() && !directory.has_image() {
            return Box::pin(self.run_in_workspace(assigned, directory, scripts, cancelled)).await;
        }
        self.run_with_job_log(assigned, directory, &scripts, cancelled).await
    }

    /// The environment and the sandbox for a build's commands, which the caller adds, and the build's cache.
    fn scripts_of(
        &self,
        assigned: &AssignedBuild,
        process: &AssignedProcess<'_>,
    ) -> Result<(Scripts<'static>, Option<Cache>), Failure> {
        let directory = process.directory;
        let home = self.planner.home(assigned.home.as_deref());
        let paths = ProcessPaths::of(home, directory);
        let mut environment = environment::for_build(assigned, process.instance_type, &self.node_tags, &paths);
        environment.retain(|name, _| !name.starts_with(common::application::image::REGISTRY_PREFIX));
        if let Some(runtime) = &assigned.runtime {
            NodeRuntime::of(runtime)?.add_to(&mut environment, directory, home.is_some())?;
        } else {
            runtimes::add_python_alias(&mut environment, directory, home.is_some())?;
        }

        let PreparedSandbox { sandbox, cache } = self.prepare_sandbox(process, &mut environment)?;
        let mut working_directory = paths.home;
        working_directory.extend(process.subdirectory);

        let secrets = Secrets::extract_from(&mut environment, &assigned.secrets);
        let scripts = Scripts {
            scripts: &[],
            arguments: Vec::new(),
            instance: process.instance,
            run_directory: directory.run(),
            directory: working_directory,
            environment,
            secrets,
            log_directory: directory.log(),
            log_limits: process.log_limits,
            limit: assigned.timeout,
            code: match process.kind {
                ProcessKind::Build => FailureCode::PrepareFailed,
                ProcessKind::ReleaseCommand => FailureCode::ReleaseFailed,
                _ => FailureCode::Exited,
            },
            lease: None,
            sandbox,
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
}

/// The scripts of a build, then a user's one-off command. The command's arguments are passed to the last script
/// unchanged, so that no shell interprets them. Release commands without a line run the program of their type, or
/// `image_command`.
fn with_run(
    assigned: &AssignedBuild,
    kind: ProcessKind,
    image_command: Option<Vec<String>>,
) -> Result<(Vec<ShellScript>, Vec<String>), Failure> {
    let mut scripts = assigned.scripts.clone();
    // The scripts of a one-off command are startup commands, which run as they do for an instance.
    if kind != ProcessKind::OneOff {
        for script in scripts.iter_mut().filter(|script| !script.commands.is_empty()) {
            let text = script.commands.join("\n");
            script.commands.clear();
            if kind == ProcessKind::Build {
                script.commands.push(super::cache::COMMAND.to_owned());
                if text.starts_with(FETCH_COMMAND) {
                    script.commands.push(runtimes::fetch_command());
                }
            }
            script.commands.push(check_and_lists(&text));
            if kind == ProcessKind::Build {
                script.commands.push(super::cache::LAST_COMMAND.to_owned());
            }
        }
    }

    let words = if let Some(command) = detached_command(assigned) {
        serde_json::from_str(command.reveal()).map_err(|error| failure_of(FailureCode::LaunchFailed, &error))?
    } else {
        // A last release script without commands stands for the program.
        let runs_program =
            kind == ProcessKind::ReleaseCommand && scripts.pop_if(|script| script.commands.is_empty()).is_some();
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

/// Removes a build's directory in the background, because it may have thousands of files. If this fails, the next
/// heart removes it. The build is still successful: its package may already be stored.
async fn remove(directories: &Directories, job: JobId) {
    let directories = directories.clone();
    let removal = move || {
        let directory = directories.build(job);
        if KeepRecord::is_damaged(&directory) {
            set_aside_damaged(&directories, &directory)
        } else {
            discard(directory.root())
        }
    };
    if let Err(failure) = blocking(removal).await {
        tracing::error!(%job, reason = %failure.message, "could not remove a build's directory");
    }
}

fn aborted() -> Failure {
    failure(FailureCode::Aborted, "the build was canceled")
}

async fn blocking(work: impl FnOnce() -> std::io::Result<()> + Send + 'static) -> Result<(), Failure> {
    host::blocking(work).await.map_err(disk_failure("create or remove the build's directory"))
}
