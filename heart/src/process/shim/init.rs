//! Process 1 of a run in a sandbox: when it ends, all processes of the run end.
//!
//! The kernel kills all processes in a PID namespace when process 1 ends. Ours, the keeper, only waits for the end of
//! the shim, so no process can outlive the shim, whatever it does. Orphans become its children, and the kernel reaps
//! them.
//!
//! Images expect to be process 1 themselves, and some init programs refuse anything else. Their keeper stays outside,
//! and kills that process when the shim ends.

use std::io;
use std::os::fd::OwnedFd;

use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{
    DumpableBehavior, Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal, set_dumpable_behavior,
};

use super::fork::{self, ForkSide};
use crate::sandbox::Sandbox;

/// The keeper of a PID namespace.
#[derive(Debug)]
pub(super) struct InitProcess {
    process: Pid,
    /// The kernel closes this pipe when the shim ends, which ends the keeper.
    liveness_pipe: OwnedFd,
}

impl InitProcess {
    /// Creates a new PID namespace for all future children of the calling shim.
    pub(super) fn begin(sandbox: &Sandbox, title: &str) -> io::Result<Self> {
        if sandbox.runs_init() {
            let init = Self::fork(title)?;
            sandbox.create_pid_namespace()?;
            return Ok(init);
        }

        sandbox.create_pid_namespace()?;
        Self::fork(title)
    }

    fn fork(title: &str) -> io::Result<Self> {
        let (end, liveness_pipe) = pipe_with(PipeFlags::CLOEXEC)?;
        match fork::fork()? {
            ForkSide::Parent(process) => Ok(Self { process, liveness_pipe }),
            ForkSide::Child => {
                super::title::set(title);
                // On an error, the keeper ends, and the shim's next step fails.
                wait_for_close(&end).ok();
                fork::end()
            }
        }
    }

    /// Tells a keeper outside of the namespace which process is the first in it.
    pub(super) fn guard(&self, first: Pid) -> io::Result<()> {
        rustix::io::write(&self.liveness_pipe, &first.as_raw_nonzero().get().to_ne_bytes())?;
        Ok(())
    }

    /// Kills the keeper. If it is process 1, that kills all processes in the namespace.
    pub(super) fn end(&self) {
        // This fails only if the keeper has ended, and with it all other processes.
        rustix::process::kill_process(self.process, Signal::KILL).ok();
    }
}

/// Waits until the other end of the pipe is closed.
fn wait_for_close(end: &OwnedFd) -> io::Result<()> {
    rustix::stdio::dup2_stdin(end)?;
    // One descriptor is the pipe for the shim's response to the heart, which must close when the shim closes it.
    fork::close_leaked_descriptors();
    fork::let_kernel_reap();
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    rustix::thread::set_name(c"pm-keeper")?;

    let read =
        |bytes: &mut [u8; 4]| rustix::io::retry_on_intr(|| rustix::io::read(rustix::stdio::stdin(), &mut *bytes));
    let mut number = [0; 4];
    read(&mut number)?;
    if let Some(first) = Pid::from_raw(i32::from_ne_bytes(number)) {
        let first = pidfd_open(first, PidfdFlags::empty())?;
        read(&mut number)?;
        pidfd_send_signal(first, Signal::KILL)?;
    }
    Ok(())
}
