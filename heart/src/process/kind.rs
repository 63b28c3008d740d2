//! Derives the kind of a process, and what its sandbox needs, from an assignment or a request.
//!
//! Pacemakers send flags and a command instead of a kind. Only this file interprets them.

use std::collections::BTreeMap;

use common::api::runs::HeartRun;
use common::api::ssh_keys::SESSION_VERB;
use common::application::keep::AssignedKeep;
use common::application::{Limits, Program, RuntimeSpec};
use common::assignment::{AssignedBuild, AssignedInstance, Subject};
use common::id::{InstanceId, InstanceTypeName};
use common::peers::AssignedNetwork;
use common::secret::Secret;
use common::server_copies::CopyAccess;
use common::shared_directory::SharedDirectory;

use super::shim::LogLimits;
use crate::machine::directories::WorkDirectory;

/// The prefix of the runtime's name for managed servers.
pub(crate) const SERVER_PREFIX: &str = "paasmaker.server.";

/// The instance ID of runs without an instance; real IDs start at 1.
pub(crate) const NO_INSTANCE: InstanceId = InstanceId(0);

/// How much of a job's output may wait on disk for a slow pacemaker. Older output is dropped, and a line says so.
const JOB_LOG_LIMITS: LogLimits = LogLimits { segment_bytes: 8 << 20, segments: 4 };

/// The purpose of a process, which determines its sandbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessKind {
    /// An instance of an application, or a managed server.
    Instance,
    /// The commands that turn a source into a package.
    Build,
    /// The commands that run once in a finished package, before its instances start.
    ReleaseCommand,
    /// A command that runs once in an application, for a user or a cron job.
    OneOff,
    /// Work that the leader delegates: `pm` itself, without a package.
    Task,
    /// `pm service client …`, which works on the data of a service, for example to back it up.
    ServiceClient {
        /// True if it runs as a task, and false if it runs as a one-off command in the application's package.
        is_task: bool,
    },
}

impl ProcessKind {
    /// The kind of an entry in an assignment's list of builds.
    pub(crate) const fn of_build(assigned: &AssignedBuild) -> Self {
        if assigned.run.is_some() {
            Self::OneOff
        } else if assigned.is_release_command {
            Self::ReleaseCommand
        } else {
            Self::Build
        }
    }

    /// The kind of a command whose caller waits for it.
    pub(crate) fn of_request(request: &HeartRun) -> Self {
        let is_task = request.is_delegated;
        // The command of a task lacks the first word, `pm`.
        let first_argument = if is_task { 0 } else { 1 };
        let is_client = request.command.iter().skip(first_argument).take(2).eq(["service", "client"]);

        if is_client {
            Self::ServiceClient { is_task }
        } else if is_task {
            Self::Task
        } else {
            Self::OneOff
        }
    }

    /// True if the process has no package, and its command consists of arguments for `pm`.
    pub(crate) const fn is_task(self) -> bool {
        matches!(self, Self::Task | Self::ServiceClient { is_task: true })
    }

    pub(crate) const fn is_service_client(self) -> bool {
        matches!(self, Self::ServiceClient { .. })
    }
}

/// True for the task that serves an SSH session.
pub(crate) fn is_ssh_session(request: &HeartRun) -> bool {
    request.is_delegated && request.command.iter().any(|word| word == SESSION_VERB)
}

/// True for the job of a one-off command that its caller sends in a separate request.
pub(crate) fn is_attended(assigned: &AssignedBuild) -> bool {
    assigned.run.as_ref().is_some_and(|run| run.command.is_none())
}

/// The program and the arguments of a detached one-off command, as a list in JSON.
pub(crate) fn detached_command(assigned: &AssignedBuild) -> Option<&Secret> {
    assigned.run.as_ref()?.command.as_ref()
}

/// A process of any kind that is about to start.
#[derive(Debug)]
pub(crate) struct AssignedProcess<'a> {
    pub(crate) kind: ProcessKind,
    pub(crate) subject: &'a Subject,
    /// [`NO_INSTANCE`] for the commands of a job.
    pub(crate) instance: InstanceId,
    /// None for builds and release commands.
    pub(crate) instance_type: Option<&'a InstanceTypeName>,
    /// A name that no other run of this heart has.
    pub(crate) run_name: String,
    /// The heart's directory for the instance or the job.
    pub(crate) directory: &'a WorkDirectory,
    /// Where the process sees its package, if the node has sandboxes.
    pub(crate) home: Option<&'a str>,
    /// The directory below the package in which the process starts.
    pub(crate) subdirectory: Option<&'a str>,
    pub(crate) runtime: Option<&'a RuntimeSpec>,
    pub(crate) network: Option<&'a AssignedNetwork>,
    /// The port that is allocated to the process.
    pub(crate) port: Option<u16>,
    /// The variables that the application sets.
    pub(crate) env: &'a BTreeMap<String, String>,
    /// The directories of its services.
    pub(crate) directories: &'a [String],
    /// Its access to the copies of its managed server.
    pub(crate) copies: Option<CopyAccess>,
    pub(crate) shared_directories: &'a [SharedDirectory],
    pub(crate) keep: Option<&'a AssignedKeep>,
    /// The limits in the manifest.
    pub(crate) limits: Limits,
    pub(crate) log_limits: LogLimits,
    /// True if its system calls are filtered.
    pub(crate) filters_calls: bool,
    /// True if it belongs to a managed server.
    pub(crate) is_server: bool,
}

impl<'a> AssignedProcess<'a> {
    /// The run with this number of an instance, or a command that has its own instance. It has no port yet.
    pub(crate) fn of_instance(
        kind: ProcessKind,
        assigned: &'a AssignedInstance,
        run: u64,
        directory: &'a WorkDirectory,
    ) -> Self {
        let starts_at_top = match kind {
            ProcessKind::Instance => !matches!(assigned.runtime.program, Program::Command { .. }),
            ProcessKind::OneOff => false,
            ProcessKind::Build
            | ProcessKind::ReleaseCommand
            | ProcessKind::Task
            | ProcessKind::ServiceClient { .. } => true,
        };

        Self {
            kind,
            subject: &assigned.subject,
            instance: assigned.id,
            instance_type: Some(&assigned.instance_type),
            run_name: format!("{}.{run}", assigned.id),
            directory,
            home: assigned.home.as_deref(),
            subdirectory: if starts_at_top { None } else { assigned.directory.as_deref() },
            runtime: Some(&assigned.runtime),
            network: assigned.network.as_ref(),
            port: None,
            env: &assigned.env,
            directories: &assigned.directories,
            shared_directories: &assigned.shared_directories,
            copies: assigned.copies,
            keep: assigned.keep.as_ref(),
            limits: assigned.limits,
            log_limits: assigned.logs.unwrap_or_default().into(),
            filters_calls: assigned.filters_calls,
            // An assignment that was stored before format 5 does not mark servers, so the plugin's name counts too.
            is_server: assigned.is_server || assigned.runtime.plugin.as_str().starts_with(SERVER_PREFIX),
        }
    }

    /// A build, release commands, or a detached one-off command.
    pub(crate) fn of_build(assigned: &'a AssignedBuild, directory: &'a WorkDirectory) -> Self {
        let one_off = assigned.run.as_ref();
        Self {
            kind: ProcessKind::of_build(assigned),
            subject: &assigned.subject,
            instance: NO_INSTANCE,
            instance_type: one_off.map(|one_off| &one_off.instance_type),
            run_name: format!("build.{}", assigned.job),
            directory,
            home: assigned.home.as_deref(),
            subdirectory: one_off.and_then(|one_off| one_off.directory.as_deref()),
            runtime: assigned.runtime.as_ref(),
            network: assigned.network.as_ref(),
            port: None,
            env: &assigned.env,
            directories: &assigned.directories,
            shared_directories: &assigned.shared_directories,
            copies: None,
            keep: assigned.keep.as_ref(),
            limits: one_off.map_or_else(Limits::default, |one_off| one_off.limits),
            log_limits: JOB_LOG_LIMITS,
            filters_calls: assigned.filters_calls,
            is_server: false,
        }
    }

    /// The name of the machine, as an image sees it.
    pub(crate) fn hostname(&self) -> String {
        self.network.and_then(|network| network.names.first()).map_or("localhost", String::as_str).to_owned()
    }
}

#[cfg(test)]
mod tests {
    use common::assignment::AssignedRun;

    use super::*;
    use crate::tests::samples;

    fn request(command: &str) -> HeartRun {
        HeartRun {
            assigned: samples::instance(1),
            command: command.split_whitespace().map(str::to_owned).collect(),
            terminal: None,
            keeps_output: false,
            beside: None,
            job: None,
            is_delegated: false,
        }
    }

    fn task(arguments: &str) -> HeartRun {
        HeartRun { is_delegated: true, ..request(arguments) }
    }

    #[test]
    fn kind_of_a_request_follows_from_its_flag_and_its_command() {
        let cases = [
            (request(""), ProcessKind::OneOff),
            (request("pm service"), ProcessKind::OneOff),
            (request("service client dump"), ProcessKind::OneOff),
            (request("/run/paasmaker/pm service client dump"), ProcessKind::ServiceClient { is_task: false }),
            (task("service client dump"), ProcessKind::ServiceClient { is_task: true }),
            (task("pm service client"), ProcessKind::Task),
            (task(SESSION_VERB), ProcessKind::Task),
        ];

        for (request, kind) in cases {
            assert_eq!(ProcessKind::of_request(&request), kind, "{:?}", request.command);
            assert_eq!(kind.is_task(), request.is_delegated);
        }
    }

    #[test]
    fn only_a_task_can_be_an_ssh_session() {
        assert!(is_ssh_session(&task(SESSION_VERB)));
        assert!(!is_ssh_session(&task("deploy")));
        assert!(!is_ssh_session(&request(SESSION_VERB)));
    }

    #[test]
    fn kind_of_a_job_follows_from_its_flags() {
        let job = |run| AssignedBuild { run, ..samples::build(1) };
        let release = AssignedBuild { is_release_command: true, ..job(None) };
        let attended = AssignedRun { command: None, ..samples::detached_run() };
        let jobs = [job(None), release, job(Some(samples::detached_run())), job(Some(attended))];

        let kinds = jobs.each_ref().map(ProcessKind::of_build);

        assert_eq!(kinds, [ProcessKind::Build, ProcessKind::ReleaseCommand, ProcessKind::OneOff, ProcessKind::OneOff]);
        assert_eq!(jobs.each_ref().map(is_attended), [false, false, false, true]);
    }

    #[test]
    fn pm_itself_ignores_the_subdirectory_of_the_application() {
        let assigned = AssignedInstance { directory: Some("api".to_owned()), ..samples::instance(1) };
        let directory = WorkDirectory::at("unused".into());

        let subdirectory = |kind| AssignedProcess::of_instance(kind, &assigned, 1, &directory).subdirectory;

        assert_eq!(subdirectory(ProcessKind::Instance), Some("api"));
        assert_eq!(subdirectory(ProcessKind::OneOff), Some("api"));
        assert_eq!(subdirectory(ProcessKind::Task), None);
        assert_eq!(subdirectory(ProcessKind::ServiceClient { is_task: false }), None);
    }
}
