//! Starts an instance: the startup commands if they are due, then the process.
//!
//! [`Executor::launch`] is the task that the main loop spawns, and [`Shared::start`] lists the steps of a start.
//! A one-off command in its own instance takes the same steps, and runs in place of the application.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use common::application::StopSignal;
use common::assignment::AssignedInstance;
use common::id::InstanceId;
use common::instance::{Failure, FailureCode};
use tokio_util::sync::CancellationToken;

use super::asset_collection::AssetCollection;
use super::supervise::{Stage, Supervision};
use super::{Executor, Shared};
use crate::crash_point::CrashPoint;
use crate::failure::{disk_failure, failure, failure_of};
use crate::instances::local::journal::Written;
use crate::instances::local::{Event, FENCE_GRACE};
use crate::instances::shared_directories;
use crate::machine::directories::WorkDirectory;
use crate::packages::image::own_port;
use crate::process::ending;
use crate::process::environment::{self, ProcessPaths};
use crate::process::kind::{AssignedProcess, ProcessKind};
use crate::process::script::{STARTUP_TIMEOUT, Scripts};
use crate::process::shim::{Lease, ProcessRecord, Secrets, Specification, Streams};
use crate::runtimes::{NodeRuntime, Start};
use crate::sandbox::{PM, Sandbox};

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

/// A command that runs once: a one-off command, a cron's command, a task or the client of a service.
#[derive(Clone, Debug)]
pub(crate) struct OneOff {
    /// The program and its arguments.
    pub(crate) command: Vec<String>,
    /// The input and output of the command. Without them, the output goes to the instance's log.
    pub(crate) streams: Option<Streams>,
    /// The purpose of the command.
    pub(crate) kind: ProcessKind,
}

impl OneOff {
    /// The program and its arguments, for a process that finds `pm` at this path.
    fn arguments(&self, pm: &Path) -> Vec<String> {
        let pm_arguments = match self.command.split_first() {
            _ if self.kind.is_task() => self.command.as_slice(),
            // Clients name `pm` by its path in a sandbox, because they do not know whether the node has sandboxes.
            Some((program, arguments)) if program == PM => arguments,
            _ => return self.command.clone(),
        };

        let mut arguments = vec![pm.to_string_lossy().into_owned()];
        arguments.extend_from_slice(pm_arguments);
        arguments
    }
}

impl Launch {
    fn process<'a>(&'a self, directory: &'a WorkDirectory) -> AssignedProcess<'a> {
        let kind = self.one_off.as_ref().map_or(ProcessKind::Instance, |one_off| one_off.kind);
        AssignedProcess { port: self.port, ..AssignedProcess::of_instance(kind, &self.assigned, self.run, directory) }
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
            let assets = AssetCollection::of(&executor, &launch.assigned);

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
                    assets,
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
        let directory = self.directories.instance(assigned.id);
        let process = launch.process(&directory);
        let is_instance = process.kind == ProcessKind::Instance;

        let user = self.owner(process.home, process.subject)?;
        shared_directories::check(&assigned.shared_directories, user).await?;

        // Only the first start waits for the types under `after`: neither a restart nor a one-off command does.
        if let Some(network) = &assigned.network
            && !network.after.is_empty()
            && is_instance
            && !launch.has_served
        {
            self.wait_for_peers(assigned.id, network, &launch.cancelled).await?;
        }
        let _toolchains = self.hold_toolchains(Some(&assigned.runtime), &launch.cancelled).await?;

        let subdirectory = process.subdirectory.map(str::to_owned);
        let mut prepared = self.prepare(&launch, &process, user)?;
        self.add_container(assigned, &process, &mut prepared).await?;
        if is_instance {
            crate::output::instance_logs::describe(&self.directories, assigned);
        }

        let kept_mounts = self.prepare_kept_paths(&process, &launch.cancelled).await?;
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
        if is_instance
            && let Some(image) = assigned.runtime.image()
            && let Some(sandbox) = &mut specification.sandbox
            && let Some(root) = &mut sandbox.image
        {
            root.is_init = !image.has_init;
        }
        specification.streams = launch.one_off.and_then(|one_off| one_off.streams);

        let record = self.runs.launch(specification, run_directory).await?;
        self.metrics.record_spawn(started_at.elapsed());
        Ok(record)
    }

    /// Works out the environment, the arguments and the sandbox of a process, and creates its directories.
    fn prepare(
        &self,
        launch: &Launch,
        process: &AssignedProcess<'_>,
        user: Option<u32>,
    ) -> Result<PreparedLaunch, Failure> {
        let assigned = &launch.assigned;
        let directory = process.directory.clone();
        let home = self.planner.home(assigned.home.as_deref());
        let paths = ProcessPaths::of(home, &directory);

        // In its own network, a program may listen on a port that differs from the allocated port.
        let port = launch.port.map(|allocated| own_port(assigned.network.as_ref(), &directory).unwrap_or(allocated));
        let mut environment = environment::for_instance(assigned, port, &self.node_tags, &paths);
        let runtime = NodeRuntime::of(&assigned.runtime)?;
        let arguments = self.arguments(launch, &runtime, port)?;
        runtime.add_to(&mut environment, &directory, home.is_some())?;

        self.planner.make_writable(&directory, user).map_err(disk_failure("create the instance's directories"))?;
        let sandbox = self.prepare_sandbox(process, &mut environment)?.sandbox;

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
    async fn add_container(
        &self,
        assigned: &AssignedInstance,
        process: &AssignedProcess<'_>,
        prepared: &mut PreparedLaunch,
    ) -> Result<(), Failure> {
        let image = self.containerize(process, prepared.sandbox.as_mut(), &mut prepared.environment).await?;
        let Some(image) = image else {
            return Ok(());
        };

        prepared.environment.retain(|name, _| name == "PATH" || !assigned.secrets.contains(name));
        prepared.paths.home = image.directory;
        if process.kind == ProcessKind::Instance {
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
            return Ok(one_off.arguments(pm));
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
            return Ok(static_site::mount_arguments(pm, assigned));
        }

        let is_local = self.address.borrow().is_loopback();
        runtime.arguments(&Start { assigned, port, code: directory.tree_or_code(), pm, is_local })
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
            task_grace: assigned.task_grace,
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

    #[test]
    fn client_of_a_service_finds_pm_on_a_node_without_sandboxes() {
        let arguments = |kind: ProcessKind, command: &[&str]| {
            let command = command.iter().copied().map(str::to_owned).collect();
            OneOff { command, streams: None, kind }.arguments(Path::new("/usr/bin/pm")).join(" ")
        };

        let import = arguments(ProcessKind::ServiceClient { is_task: false }, &[PM, "service", "client", "import"]);
        let backup = arguments(ProcessKind::ServiceClient { is_task: true }, &["service", "client", "backup"]);
        let other = arguments(ProcessKind::OneOff, &["ls", PM]);

        assert_eq!(import, "/usr/bin/pm service client import");
        assert_eq!(backup, "/usr/bin/pm service client backup");
        assert_eq!(other, format!("ls {PM}"));
    }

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
