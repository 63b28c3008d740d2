//! The shim: a small process beside each instance that outlives the heart.
//!
//! ```text
//! heart ──Spawner──► shim ─────► application (own session) ──► descendants
//!   ▲                 │  ▲ output pipe ◄──────┘
//!   │                 │  └ sub-reaper of everything below
//!   └─ pidfd, files ──┘ process.json, exit.json, rotated log
//! ```
//! The shim starts the application's process, writes its output to a rotated log, and writes `exit.json` when the main
//! process has ended and everything that it left behind has been killed. The heart may be killed or upgraded
//! meanwhile: it finds the run again by the files in the run directory, and adopts the shim by its
//! [`ProcessIdentity`].
//!
//! To read how an application starts, read `spawner`, `server`, `supervise::run`, `launch` and
//! [`sandbox`](crate::sandbox), in this order.
//!
//! SIGTERM to the shim ([`request_stop`]) starts the stop: the application gets the stop signal (`stop` says which
//! processes, and when), and after the grace period, the whole tree gets SIGKILL. If a shim is killed, the kernel also
//! kills the main process: without its shim, an application would run unsupervised, and fail at its next output
//! anyway. [`kill_tree`] then removes what the main process left behind.
//!
//! The shim of an exclusive instance also stops the instance when its [`Lease`] expires. So does the shim of a process
//! that sees data whose standby takes over by itself.
//!
//! This is plain synchronous code with one thread and `poll`, because a node runs a thousand shims. The shim never
//! restarts anything: that is the heart's task. If the sandbox has its own network, a child of the shim forwards its
//! connections (`network`).

pub(crate) mod diagnosis;
pub mod log;
pub(crate) mod relay;
pub(crate) mod tunnel;

mod binary;
mod fork;
mod forwarder;
mod frozen;
mod init;
mod interfaces;
mod launch;
mod lease;
mod network;
mod orphans;
mod prepare;
mod record;
mod secrets;
mod server;
mod spawner;
mod specification;
mod start_request;
mod stop;
mod streams;
mod supervise;
mod title;
mod tree;
mod users;

use std::io;
use std::path::Path;
use std::process::ExitCode;

use common::grace::ShorteningReason;
use rustix::process::Signal;

use crate::machine::processes::ProcessIdentity;

pub use crate::machine::clock::BootTime;
pub(crate) use fork::close_leaked_descriptors;
pub(crate) use frozen::FrozenProcesses;
pub(crate) use lease::{ENDLESS_LEASE, lease_end};
pub use lease::{Lease, LeaseFile};
pub use log::LogLimits;
pub use orphans::{cancel, kill_tree, kill_tree_of};
pub(crate) use record::StopRecord;
pub use record::{Ending, ExitRecord, ProcessRecord, Started, shorten_grace};
pub use secrets::Secrets;
pub use spawner::{SpawnError, Spawner};
pub use specification::Specification;
pub(crate) use specification::{METADATA_VARIABLE, RunOwner, StoredSpecification};
pub use start_request::LaunchRequest;
pub use streams::Streams;
pub(crate) use tree::EXIT_TIMEOUT;

/// The body of `pm shim`: the server that starts shims for a [`Spawner`], over standard input, and each shim that is
/// forked from it.
///
/// Returns when the spawner has exited; in a shim, when everything in the application has ended. Fails if no record
/// could be written, or if standard input is not a spawner's.
pub fn main() -> ExitCode {
    if std::env::args_os().nth(2).is_some_and(|word| word == frozen::GUARD_ARGUMENT) {
        frozen::guard();
        return ExitCode::SUCCESS;
    }

    let mut arguments = std::env::args_os().skip(2);
    let ended = match (arguments.next(), arguments.next()) {
        (Some(word), Some(heart)) if word == tunnel::ARGUMENT => tunnel::run(heart.into()),
        _ => server::serve(rustix::stdio::stdin()),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

/// Asks a shim to stop its application. Returns immediately.
///
/// The shim sends the stop signal, waits for the grace period, kills the whole tree, writes `exit.json` and exits:
/// wait for its pidfd. A repeated request changes nothing. If the shim has already exited, this succeeds.
///
/// # Errors
/// If the shim cannot be signalled.
pub fn request_stop(shim: &ProcessIdentity) -> io::Result<()> {
    orphans::signal_process(shim, Signal::TERM)
}

/// Like [`shorten_grace`], but only for a worker with the default grace period. A user's `stop.grace` stays. Blocks.
///
/// # Errors
/// If the run's specification cannot be read, or the request cannot be written.
pub fn shorten_default_grace(run_directory: &Path, reason: ShorteningReason) -> io::Result<()> {
    if StoredSpecification::read(run_directory)?.specification.task_grace.is_none() {
        return Ok(());
    }
    shorten_grace(run_directory, reason)
}

/// Makes a shim read its leases again, because its data may need one from now on. If the shim has already exited, this
/// succeeds.
pub(crate) fn request_lease_check(shim: &ProcessIdentity) -> io::Result<()> {
    orphans::signal_process(shim, Signal::HUP)
}
