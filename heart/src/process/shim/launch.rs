//! Starts an application's process from a specification: fork, set up the process, execute the program.
//!
//! ```text
//! shim  ──fork──┬── reads the pipe ─────────────────────────── it ends: the program runs ──► watches
//!               └─► application: enter ── move in ── execute ──┘ or says what has failed
//! ```
//! Executing the program closes a pipe, so the shim knows exactly when it has succeeded.

use std::ffi::CString;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use common::application::image::container::{VALUE_PREFIX, fill_argument};
use common::protocol::ProtocolVersion;
use nix::errno::Errno;
use nix::sys::signal::SigSet;
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{Signal, WaitOptions};

use super::fork::{self, ForkSide};
use super::init::InitProcess;
use super::lease::LeaseWatcher;
use super::network::WaitingForwarder;
use super::prepare::die_with_parent;
use super::record::ProcessRecord;
use super::specification::{RUN_VARIABLE, Specification, StoredSpecification};
use super::streams::Streams;
use super::title;
use crate::machine::processes::ProcessIdentity;
use crate::sandbox::{Group, PM, Sandbox};

/// The search path if the environment has no `PATH`, as in the C library.
const DEFAULT_PATH: &str = "/bin:/usr/bin";

/// A started application.
#[derive(Debug)]
pub(super) struct LaunchedProcess {
    /// The identities of the processes.
    pub(super) record: ProcessRecord,
    /// The pipe with the application's output.
    pub(super) output: OwnedFd,
    /// The lease, if the instance needs one.
    pub(super) lease: Option<LeaseWatcher>,
    /// The lease of the application's data, if the process sees any.
    pub(super) data_lease: Option<LeaseWatcher>,
    /// The keeper of the PID namespace, if the application has a sandbox.
    pub(super) init: Option<InitProcess>,
}

/// Starts the application of a run. The caller must be a shim. An error is a sentence for the user.
pub(super) fn launch(stored: &StoredSpecification) -> Result<LaunchedProcess, String> {
    let specification = &stored.specification;
    title::set(&title::of("pm-shim", specification));
    let lease = check_lease(specification)?;
    let data_lease = check_data_lease(specification)?;

    let describe = |error: io::Error| {
        let program = specification.arguments.first().map_or("", String::as_str);
        let directory = specification.directory.display();
        format!("could not execute `{program}` in {directory}: {error}")
    };
    let plan = Plan::new(stored).map_err(describe)?;

    let sandbox = specification.sandbox.as_ref();
    let prepared = match sandbox {
        Some(sandbox) => prepare(sandbox, specification),
        None => Ok(Namespaces::default()),
    };
    let started = prepared.and_then(|prepared| Ok((start(&plan, specification, &prepared)?, prepared.init)));
    let ((record, output), init) = started.map_err(|error| {
        if let Some(sandbox) = sandbox {
            sandbox.clean_up();
        }
        describe(error)
    })?;
    Ok(LaunchedProcess { record, output, lease, data_lease, init })
}

/// The parts of a sandbox that exist before its process.
#[derive(Default)]
struct Namespaces {
    init: Option<InitProcess>,
    users: Option<File>,
}

/// Prepares what a sandbox needs before a process enters it.
fn prepare(sandbox: &Sandbox, specification: &Specification) -> io::Result<Namespaces> {
    let users = super::users::namespace(sandbox)?;
    if sandbox.beside.is_some() {
        // This process ends with process 1 of the instance.
        sandbox.join_pid_namespace()?;
        return Ok(Namespaces { init: None, users });
    }

    sandbox.apply_limits()?;
    let forwarder = sandbox
        .network
        .as_ref()
        .map(|network| WaitingForwarder::fork(network, &title::of("pm-forwarder", specification)))
        .transpose()?;
    let init = Some(InitProcess::begin(sandbox, &title::of("pm-keeper", specification))?);
    if let Some(forwarder) = forwarder {
        forwarder.connect()?;
    }

    Ok(Namespaces { init, users })
}

/// Checks the lease of an exclusive instance, without which it must not start.
fn check_lease(specification: &Specification) -> Result<Option<LeaseWatcher>, String> {
    let Some(lease) = &specification.lease else {
        return Ok(None);
    };
    let lease = LeaseWatcher::begin(lease)
        .map_err(|error| format!("could not read the lease of exclusive instances: {error}"))?;
    lease.map(Some).ok_or_else(|| {
        "no pacemaker has responded for too long: the exclusive instance may be running on another node".to_owned()
    })
}

/// Checks the lease of the application's data, if it needs one.
fn check_data_lease(specification: &Specification) -> Result<Option<LeaseWatcher>, String> {
    let Some(lease) = specification.data_lease() else {
        return Ok(None);
    };
    let lease = LeaseWatcher::begin_for_data(lease)
        .map_err(|error| format!("could not read the lease of the application's data: {error}"))?;
    lease.map(Some).ok_or_else(|| {
        "neither the standby of its data nor a pacemaker responds: the standby may have taken over".to_owned()
    })
}

/// Forks the application's process and waits until it has executed the program.
fn start(plan: &Plan, specification: &Specification, namespaces: &Namespaces) -> io::Result<(ProcessRecord, OwnedFd)> {
    let sandbox = specification.sandbox.as_ref();
    let streams = specification.streams.as_ref();
    let shim = ProcessIdentity::current()?;
    let (output, application_output) = pipe_with(PipeFlags::CLOEXEC)?;
    let output_pipe = rustix::fs::fstat(&output)?.st_ino;
    let (failure_receiver, failure_sender) = pipe_with(PipeFlags::CLOEXEC)?;
    let group = sandbox.and_then(|sandbox| sandbox.group.as_ref());
    let clone_target = group.map(Group::clone_target).transpose()?.flatten();

    let child = match fork::fork_into(clone_target.as_ref())? {
        ForkSide::Parent(child) => child,
        ForkSide::Child => {
            let entered = match sandbox {
                Some(sandbox) => {
                    set_up_child(&application_output, streams).and_then(|()| sandbox.enter(namespaces.users.as_ref()))
                }
                None => set_up_child(&application_output, streams).and_then(|()| die_with_parent(shim.pid)),
            };
            let entered = entered.and_then(|()| Ok(rustix::process::chdir(&plan.directory)?));
            let error = match entered {
                Ok(()) => plan.execute(),
                Err(error) => error,
            };
            // If the shim cannot read the message, it has died, and this process ends too.
            File::from(failure_sender).write_all(error.to_string().as_bytes()).ok();
            fork::end()
        }
    };

    drop((application_output, failure_sender));
    let kill_and_fail = |error| {
        // The process may be running, or have ended already.
        rustix::process::kill_process(child, Signal::KILL).ok();
        rustix::process::waitpid(Some(child), WaitOptions::empty()).ok();
        Err(error)
    };
    if sandbox.is_some_and(Sandbox::runs_init)
        && let Some(init) = &namespaces.init
        && let Err(error) = init.guard(child)
    {
        return kill_and_fail(error);
    }

    let mut reason = String::new();
    if let Err(error) = File::from(failure_receiver).read_to_string(&mut reason) {
        return kill_and_fail(error);
    }
    if !reason.is_empty() {
        return kill_and_fail(io::Error::other(reason));
    }

    let watches_data_lease = specification.data_lease().is_some();
    let protocol = Some(ProtocolVersion::CURRENT);
    match ProcessIdentity::of(child.as_raw_nonzero().get().unsigned_abs()) {
        Ok(application) => Ok((ProcessRecord { shim, application, output_pipe, watches_data_lease, protocol }, output)),
        Err(error) => kill_and_fail(error),
    }
}

/// Sets up the calling process, a child of the shim, as applications expect: it leads a session, no signal is blocked,
/// and its output goes to the shim.
fn set_up_child(output: &OwnedFd, streams: Option<&Streams>) -> io::Result<()> {
    rustix::process::setsid()?;
    match streams {
        Some(streams) => streams.attach()?,
        None => {
            rustix::stdio::dup2_stdout(output)?;
            rustix::stdio::dup2_stderr(output)?;
        }
    }
    Ok(SigSet::empty().thread_set_mask()?)
}

/// The arguments of `execve`.
struct Plan {
    directory: PathBuf,
    /// The possible paths of the program, in the order of attempts.
    programs: Vec<CString>,
    arguments: Vec<CString>,
    environment: Vec<CString>,
}

impl Plan {
    fn new(stored: &StoredSpecification) -> io::Result<Self> {
        let specification = &stored.specification;
        let mut variables = specification.environment.clone();
        variables.extend(specification.secrets.variables.clone());
        let mut arguments: Vec<String> =
            specification.arguments.iter().flat_map(|argument| fill_argument(argument, &variables)).collect();
        let Some(program) = arguments.first().cloned() else {
            let message = "the command is empty";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
        };

        // A command with a caller keeps its name, which its messages show.
        if program == PM && specification.streams.is_none() {
            arguments[0] = title::of("pm", specification);
        }
        let environment = variables
            .iter()
            .filter(|(name, _)| *name != RUN_VARIABLE && !name.starts_with(VALUE_PREFIX))
            .map(|(name, value)| format!("{name}={value}"))
            .chain([format!("{RUN_VARIABLE}={}", stored.marker)]);

        Ok(Self {
            directory: specification.directory.clone(),
            programs: c_strings(programs(&program, specification))?,
            arguments: c_strings(arguments)?,
            environment: c_strings(environment)?,
        })
    }

    /// Tries the possible paths of the program, and returns only if all fail. Like `execvp`, it skips files that are
    /// not executable, and reports that reason if there is no other. Unlike `execvp`, it never tries a shell.
    fn execute(&self) -> io::Error {
        let mut reason = Errno::ENOENT;
        for program in &self.programs {
            let Err(errno) = nix::unistd::execve(program, &self.arguments, &self.environment);
            match errno {
                Errno::ENOENT | Errno::ENOTDIR => {}
                Errno::EACCES => reason = Errno::EACCES,
                errno => return errno.into(),
            }
        }
        reason.into()
    }
}

fn c_strings(list: impl IntoIterator<Item = String>) -> io::Result<Vec<CString>> {
    Ok(list.into_iter().map(CString::new).collect::<Result<_, _>>()?)
}

/// The possible paths of a program, in the order of attempts.
pub(super) fn programs(program: &str, specification: &Specification) -> Vec<String> {
    if program.contains('/') {
        return vec![program.to_owned()];
    }
    let directories = path(specification).split(':').map(|dir| if dir.is_empty() { "." } else { dir });
    directories.map(|dir| format!("{dir}/{program}")).collect()
}

/// The search path for programs.
pub(super) fn path(specification: &Specification) -> &str {
    specification.environment.get("PATH").map_or(DEFAULT_PATH, String::as_str)
}
