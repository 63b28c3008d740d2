//! Starts an instance: the startup commands if they are due, then the process.
//!
//! [`Executor::launch`] is the task that the main loop spawns, and [`Shared::start`] lists the steps of a start.
//! A one-off command in its own instance takes the same steps, and runs in place of the application.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use common::application::image::VOLUMES;
use common::application::{Program, StopSignal};
use common::assignment::{AssignedInstance, service_of_directory};
use common::id::{ApplicationId, InstanceId};
use common::instance::{Failure, FailureCode};
use tokio_util::sync::CancellationToken;

use super::container::ContainedProcess;
use super::kept_paths::KeepSetup;
use super::supervise::{Stage, Supervision};
use super::{Executor, Shared};
use crate::builds::cache::Cache;
use crate::crash_point::CrashPoint;
use crate::failure::{disk_failure, failure, failure_of};
use crate::instances::local::journal::Written;
use crate::instances::local::{Event, FENCE_GRACE};
use crate::instances::sandbox_planner::SandboxInputs;
use crate::instances::{keep, shared_directories};
use crate::machine::directories::WorkDirectory;
use crate::packages::image::own_port;
use crate::process::ending;
use crate::process::environment::{self, ProcessPaths};
use crate::process::script::{STARTUP_TIMEOUT, Scripts};
use crate::process::shim::{Lease, ProcessRecord, Secrets, Specification, Streams};
use crate::runtimes::{NodeRuntime, SERVER_PREFIX, Start};
use crate::sandbox::MemoryRank;
use crate::sandbox::{DataDirectories, KeptMounts, Mount, PM, Priority, Sandbox, UserRange};

/// One start of an instance.
#[derive(Debug)]
pub(crate) struct Launch {
    /// The instance to start.
    pub(crate) assigned: AssignedInstance,
    /// The port of the instance, unless the instance is standalone.
    pub(crate) port: Option<u16>,
    /// The number of this run of the instance.
    pub(crate) run: u64,
    /// True if the startup commands are due.
    pub(crate) needs_startup: bool,
    /// True for a restart: the instance has served since it was last told to run.
    pub(crate) has_served: bool,
    /// Resolves once a newly allocated port is in the journal on disk.
    pub(crate) journaled: Option<Written>,
    /// Cancels the start, unless the process already exists.
    pub(crate) cancelled: CancellationToken,
    /// The command to run instead of the application.
    pub(crate) one_off: Option<OneOff>,
}

/// A one-off command, whose caller waits for it.
#[derive(Clone, Debug)]
pub(crate) struct OneOff {
    /// The program and its arguments.
    pub(crate) command: Vec<String>,
    /// The input and output of the command.
    pub(crate) streams: Streams,
    /// True if the command consists of arguments for `pm`.
    pub(crate) is_delegated: bool,
}

impl OneOff {
    /// True for the client of a service: `pm service client …`.
    fn is_client(&self) -> bool {
        // A delegated command lacks the first word, `pm`.
        let first_argument = if self.is_delegated { 0 } else { 1 };
        let prefix = ["service".to_owned(), "client".to_owned()];
        self.command.get(first_argument..).is_some_and(|arguments| arguments.starts_with(&prefix))
    }
}

impl Launch {
    /// True if this launch runs `pm` itself, as a task that the leader delegated.
    fn is_delegated(&self) -> bool {
        matches!(&self.one_off, Some(one_off) if one_off.is_delegated)
    }

    /// True if this launch runs the client of a service.
    fn is_client(&self) -> bool {
        self.one_off.as_ref().is_some_and(OneOff::is_client)
    }

    /// The directory below the package in which the process starts. `pm` itself always starts at the top.
    fn subdirectory(&self) -> Option<&str> {
        let starts_at_top = match &self.one_off {
            Some(one_off) => one_off.is_delegated || one_off.is_client(),
            None => !matches!(self.assigned.runtime.program, Program::Command { .. }),
        };
        if starts_at_top { None } else { self.assigned.directory.as_deref() }
    }

    const fn priority(&self) -> Priority {
        if self.one_off.is_some() { Priority::Background } else { Priority::Serving }
    }

    fn rank(&self) -> MemoryRank {
        // Older pacemakers do not mark servers, so the name of the plugin counts too.
        let plugin = self.assigned.runtime.plugin.as_str();
        if self.assigned.is_server || plugin.starts_with(SERVER_PREFIX) {
            MemoryRank::Server
        } else {
            MemoryRank::Application
        }
    }

    /// The mounts of the application's directories on shared storage.
    fn shared_mounts(&self) -> impl Iterator<Item = Mount> {
        let directories = &self.assigned.shared_directories;
        let client_directories = if self.is_client() { &directories[..] } else { &[] };
        let client_mounts = shared_directories::client_mounts(client_directories);
        shared_directories::mounts(directories).chain(client_mounts)
    }

    /// Creates the application's directories. Returns the mount that only the client of a service sees.
    fn create_data_dirs(&self, data: &DataDirectories<'_>, user: Option<u32>) -> io::Result<Option<Mount>> {
        data.create(user)?;
        if !self.is_client() || data.names.is_empty() {
            return Ok(None);
        }
        data.mount_for_client(user).map(Some)
    }
}

impl Executor {
    /// Starts an instance, and supervises its process until it has ended.
    pub(crate) fn launch(&self, launch: Launch) {
        let executor = self.clone();
        self.spawn(async move {
            let instance = launch.assigned.id;
            let run = launch.run;
            let port = launch.port;
            let has_served = launch.has_served;
            let check = executor.start_check(&launch.assigned, port);

            // The firewall closes the port to other machines before a process can listen on it.
            if let Some(port) = port {
                let firewall = Arc::clone(&executor.firewall);
                // This fails only while the agent is exiting.
                drop(host::spawn_blocking(move || firewall.close(instance, port)).await);
            }

            let outcome = executor.start(launch).await;
            if let Err(failure) = &outcome
                && failure.code != FailureCode::Aborted
            {
                executor.record_failed_start(instance, failure).await;
            }
            let started_process = outcome.as_ref().ok().cloned();
            executor.send_event(Event::Launched { instance, outcome }).await;

            if let Some(process) = started_process {
                let supervision = Supervision {
                    instance,
                    run,
                    process,
                    port,
                    check: Some(check),
                    stage: Stage::Starting { has_served },
                };
                supervision.watch(&executor).await;
            }
        });
    }

    /// Logs why an instance did not start, also in its own log, and checks whether it has exceeded its disk limit.
    async fn record_failed_start(&self, instance: InstanceId, failure: &Failure) {
        tracing::warn!(%instance, reason = %failure.message, "could not start an instance");

        let directory = self.directories.instance(instance);
        let message = failure.message.clone();
        // `log_failed_start` logs its own errors.
        drop(host::spawn_blocking(move || ending::log_failed_start(&directory, &message)).await);

        self.check_disk_limit(instance).await;
    }
}

/// What the process of an instance and its startup commands need.
struct PreparedLaunch {
    directory: WorkDirectory,
    paths: ProcessPaths,
    environment: BTreeMap<String, String>,
    secrets: Secrets,
    arguments: Vec<String>,
    sandbox: Option<Sandbox>,
    lease: Option<Lease>,
    stop_signal: StopSignal,
}

impl Shared {
    /// Starts the process of an instance that is laid out.
    pub(crate) async fn start(&self, launch: Launch) -> Result<ProcessRecord, Failure> {
        let assigned = &launch.assigned;
        let user = self.owner(assigned.home.as_deref(), &assigned.subject)?;
        shared_directories::check(&assigned.shared_directories, user).await?;

        // Only the first start waits for the types under `after`: neither a restart nor a one-off command does.
        if let Some(network) = &assigned.network
            && !network.after.is_empty()
            && launch.one_off.is_none()
            && !launch.has_served
        {
            self.wait_for_peers(assigned.id, network, &launch.cancelled).await?;
        }
        let _toolchains = self.hold_toolchains(Some(&assigned.runtime), &launch.cancelled).await?;

        let subdirectory = launch.subdirectory().map(str::to_owned);
        let mut prepared = self.prepare(&launch)?;
        self.add_container(&launch, &mut prepared).await?;
        if launch.one_off.is_none() {
            crate::output::instance_logs::describe(&self.directories, assigned);
        }

        let kept_mounts = self.prepare_kept_paths(&launch, &prepared.directory).await?;
        if let Some(sandbox) = &mut prepared.sandbox {
            sandbox.kept = kept_mounts;
        }

        if launch.needs_startup && !assigned.startup.is_empty() {
            prepared.startup_scripts(assigned).run(&self.runs, &launch.cancelled).await?;
            self.crash.at(CrashPoint::AfterStartup);
        }

        // A new port must be in the journal before a process uses it. While the disk is full, the journal cannot be
        // written, so the start can be canceled during this wait.
        if let Some(journaled) = launch.journaled {
            tokio::select! {
                written = journaled => {
                    written.map_err(|error| failure_of(FailureCode::Disk, &error))?;
                }
                () = launch.cancelled.cancelled() => return Err(aborted_failure()),
            }
        }

        let _permit = self.spawns.acquire().await.expect("the semaphore is never closed");
        if launch.cancelled.is_cancelled() {
            return Err(aborted_failure());
        }

        let started_at = std::time::Instant::now();
        let run_directory = prepared.directory.run();
        let mut specification = prepared.into_specification(assigned);
        specification.directory.extend(subdirectory);
        if launch.one_off.is_none()
            && let Some(image) = assigned.runtime.image()
            && let Some(sandbox) = &mut specification.sandbox
            && let Some(root) = &mut sandbox.image
        {
            root.is_init = !image.has_init;
        }
        specification.streams = launch.one_off.map(|one_off| one_off.streams);

        let process = self.runs.launch(specification, run_directory).await?;
        self.metrics.record_spawn(started_at.elapsed());
        Ok(process)
    }

    /// Works out the environment, the arguments and the sandbox of a process, and creates its directories.
    fn prepare(&self, launch: &Launch) -> Result<PreparedLaunch, Failure> {
        let assigned = &launch.assigned;
        let directory = self.directories.instance(assigned.id);
        let home = self.planner.home(assigned.home.as_deref());
        let paths = ProcessPaths::of(home, &directory);

        // In its own network, a program may listen on a port that differs from the allocated port.
        let port = launch.port.map(|allocated| own_port(assigned.network.as_ref(), &directory).unwrap_or(allocated));
        let mut environment = environment::for_instance(assigned, port, &self.node_tags, &paths);
        let runtime = NodeRuntime::of(&assigned.runtime)?;
        let arguments = self.arguments(launch, &runtime, port)?;
        runtime.add_to(&mut environment, &directory, home.is_some())?;

        let user = self.owner(home, &assigned.subject)?;
        let data = DataDirectories {
            directory: self.directories.data(assigned.subject.application_id),
            names: &assigned.directories,
        };
        let client_mount = self
            .planner
            .make_writable(&directory, user)
            .and_then(|()| launch.create_data_dirs(&data, user))
            .map_err(disk_failure("create the instance's directories"))?;
        if home.is_none() {
            data.use_host_paths(&mut environment);
            shared_directories::use_host_paths(&assigned.shared_directories, &mut environment);
        }

        let cache = self.delegated_task_cache(launch, user)?;
        if let Some(cache) = &cache {
            cache.set_variables(&mut environment, home.is_some());
        }

        let other_mounts = cache
            .iter()
            .map(Cache::mounts)
            .chain(launch.shared_mounts())
            .chain(self.toolchain_mounts(Some(&assigned.runtime)));
        let mut limits = self.planner.limits(assigned.limits);
        if launch.is_client() {
            // A backup copies databases to `/tmp`, so the disk limit must not apply.
            limits.disk = None;
        }
        let sandbox = home.map(|home| {
            self.planner.plan(SandboxInputs {
                application: assigned.subject.application_id,
                home,
                directory: &directory,
                run: format!("{}.{}", assigned.id, launch.run),
                limits,
                priority: launch.priority(),
                rank: launch.rank(),
                filters_calls: assigned.filters_calls,
                mounts: data.mounts().chain(client_mount).chain(other_mounts).collect(),
            })
        });
        let sandbox = sandbox.transpose()?;

        Ok(PreparedLaunch {
            directory,
            paths,
            secrets: Secrets::extract_from(&mut environment, &assigned.secrets),
            environment,
            arguments,
            sandbox,
            lease: self.lease_of(assigned),
            stop_signal: assigned.stop.signal,
        })
    }

    /// Adds the image and the own network of a process, if it has them.
    async fn add_container(&self, launch: &Launch, prepared: &mut PreparedLaunch) -> Result<(), Failure> {
        let assigned = &launch.assigned;
        if launch.is_client() {
            // The files of volumes belong to many users, which backups must read and restore.
            let has_volumes = assigned.directories.iter().any(|name| service_of_directory(name) == VOLUMES);
            if has_volumes
                && let Some(sandbox) = &mut prepared.sandbox
                && sandbox.user.is_some()
            {
                sandbox.users = Some(UserRange::of(assigned.subject.application_id, sandbox.user));
            }
        }

        let process = ContainedProcess {
            runtime: Some(&assigned.runtime),
            network: assigned.network.as_ref(),
            subject: &assigned.subject,
            env: &assigned.env,
            directories: &assigned.directories,
            keep: assigned.keep.as_ref(),
            instance_type: Some(&assigned.instance_type),
            instance: assigned.id,
            directory: &prepared.directory,
            port: launch.port,
        };
        let image = self.containerize(&process, prepared.sandbox.as_mut(), &mut prepared.environment).await?;
        let Some(image) = image else {
            return Ok(());
        };

        prepared.environment.retain(|name, _| name == "PATH" || !assigned.secrets.contains(name));
        prepared.paths.home = image.directory;
        if launch.one_off.is_none() {
            prepared.arguments = image.arguments;
        }
        // The image's stop signal, if it has one, replaces SIGTERM.
        if prepared.stop_signal == StopSignal::Term {
            prepared.stop_signal = image.stop_signal.unwrap_or(StopSignal::Term);
        }
        Ok(())
    }

    /// The program to start, and its arguments.
    fn arguments(&self, launch: &Launch, runtime: &NodeRuntime<'_>, port: Option<u16>) -> Result<Vec<String>, Failure> {
        let assigned = &launch.assigned;
        let directory = self.directories.instance(assigned.id);
        let pm = match self.planner.home(assigned.home.as_deref()) {
            Some(_) => Path::new(PM),
            None => &self.shim_program,
        };

        if let Some(one_off) = &launch.one_off {
            let program = one_off.is_delegated.then(|| pm.to_string_lossy().into_owned());
            return Ok(program.into_iter().chain(one_off.command.iter().cloned()).collect());
        }

        let has_sandbox = pm == Path::new(PM);
        let serves_service_directory = assigned.static_files.values().any(|path| path.starts_with('/'));
        if serves_service_directory && !has_sandbox {
            return Err(failure(
                FailureCode::Unsupported,
                "this node has no sandboxes, so `static` cannot name the directory of a service",
            ));
        }
        if !assigned.static_files.is_empty() {
            return Ok(static_site::mount_arguments(pm, &assigned.static_files));
        }

        let is_local = self.address.borrow().is_loopback();
        runtime.arguments(&Start { assigned, port, code: directory.tree_or_code(), pm, is_local })
    }

    /// Prepares the kept paths, if there are any. The client of a service uses only the directory that stores them.
    async fn prepare_kept_paths(
        &self,
        launch: &Launch,
        directory: &WorkDirectory,
    ) -> Result<Option<KeptMounts>, Failure> {
        let assigned = &launch.assigned;
        let Some(keep) = &assigned.keep else {
            return Ok(None);
        };
        if assigned.runtime.image().is_some() {
            return Ok(None);
        }

        if launch.is_delegated() || launch.is_client() {
            let instances = self.directories.instances();
            let store = self.directories.data(assigned.subject.application_id).join(&keep.directory);
            keep::blocking(move || keep::save_replaced_of_all(&instances, &store)).await?;
            return Ok(None);
        }

        let keep_setup = KeepSetup {
            heart: self,
            keep,
            subject: &assigned.subject,
            home: self.planner.home(assigned.home.as_deref()),
            directory,
            instance: assigned.id,
            log_limits: assigned.logs.unwrap_or_default().into(),
            run: format!("{}.{}", assigned.id, launch.run),
            cancelled: &launch.cancelled,
        };
        keep_setup.prepare().await.map(Some)
    }

    /// The cache that delegated tasks of an application share; none without an application.
    fn delegated_task_cache(&self, launch: &Launch, user: Option<u32>) -> Result<Option<Cache>, Failure> {
        let application = launch.assigned.subject.application_id;
        if !launch.is_delegated() || application == ApplicationId(0) {
            return Ok(None);
        }
        self.cache(application, user).map(Some)
    }

    /// The lease that an exclusive instance needs to run, if another node could start it.
    fn lease_of(&self, assigned: &AssignedInstance) -> Option<Lease> {
        let is_fenced = self.fence_exclusive && assigned.exclusive;
        is_fenced.then(|| Lease { file: self.directories.lease(), grace: assigned.stop.grace.min(FENCE_GRACE) })
    }
}

impl PreparedLaunch {
    /// The startup commands, with the same environment and sandbox as the process.
    fn startup_scripts<'a>(&self, assigned: &'a AssignedInstance) -> Scripts<'a> {
        Scripts {
            scripts: &assigned.startup,
            arguments: Vec::new(),
            instance: assigned.id,
            run_directory: self.directory.startup(),
            directory: self.paths.home.clone(),
            environment: self.environment.clone(),
            secrets: self.secrets.clone(),
            log_directory: self.directory.log(),
            log_limits: assigned.logs.unwrap_or_default().into(),
            limit: STARTUP_TIMEOUT,
            code: FailureCode::StartupFailed,
            lease: self.lease.clone(),
            sandbox: self.sandbox.clone(),
        }
    }

    /// What the shim needs to start the process.
    fn into_specification(self, assigned: &AssignedInstance) -> Specification {
        Specification {
            instance: assigned.id,
            arguments: self.arguments,
            environment: self.environment,
            secrets: self.secrets,
            streams: None,
            directory: self.paths.home,
            stop_signal: self.stop_signal,
            grace: assigned.stop.grace,
            log_directory: self.directory.log(),
            log_limits: assigned.logs.unwrap_or_default().into(),
            lease: self.lease,
            sandbox: self.sandbox,
        }
    }
}

fn aborted_failure() -> Failure {
    failure(FailureCode::Aborted, "the start was canceled")
}

#[cfg(test)]
mod tests {
    use super::*;

    use std::time::Duration;

    use crate::tests::samples;

    #[tokio::test]
    async fn start_that_waits_for_the_journal_can_be_cancelled() {
        let temp_dir = tempfile::tempdir().unwrap();
        let (executor, _events) = samples::executor(temp_dir.path());
        // The disk is full, so the journal is never written.
        let (_unwritten, journaled) = tokio::sync::oneshot::channel();
        let launch = Launch {
            one_off: None,
            assigned: samples::instance(1),
            port: Some(20_000),
            run: 1,
            needs_startup: false,
            has_served: false,
            journaled: Some(journaled),
            cancelled: CancellationToken::new(),
        };
        launch.cancelled.cancel();

        let result = tokio::time::timeout(Duration::from_secs(10), executor.start(launch)).await;

        assert_eq!(result.unwrap().unwrap_err().code, FailureCode::Aborted);
    }
}
