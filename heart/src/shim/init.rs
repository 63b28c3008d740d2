//! Process 1 of a run in a sandbox: when it ends, all processes of the run end.
//!
//! The kernel kills all processes in a PID namespace when process 1 ends. This one only waits for the end of the shim,
//! so no process can outlive the shim, whatever it does. Orphans become its children, and the kernel reaps them.

use std::io;
use std::os::fd::OwnedFd;

use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{DumpableBehavior, Pid, Signal, set_dumpable_behavior};

use super::fork::{self, ForkSide};
use crate::sandbox;

/// Process 1 of a PID namespace.
#[derive(Debug)]
pub(super) struct InitProcess {
    process: Pid,
    /// The kernel closes this pipe when the shim ends, which ends the keeper.
    _shim_lives: OwnedFd,
}

impl InitProcess {
    /// Creates a new PID namespace for all future children of the calling shim.
    pub(super) fn begin() -> io::Result<Self> {
        sandbox::begin()?;
        let (end, shim_lives) = pipe_with(PipeFlags::CLOEXEC)?;
        match fork::fork()? {
            ForkSide::Parent(process) => Ok(Self {
                process,
                _shim_lives: shim_lives,
            }),
            ForkSide::Child => {
                // On an error, the keeper ends, and the shim's next fork fails.
                keep(&end).ok();
                fork::end()
            }
        }
    }

    /// Kills all processes in the namespace.
    pub(super) fn end(&self) {
        // This fails only if the keeper has ended, and with it all others.
        rustix::process::kill_process(self.process, Signal::KILL).ok();
    }
}

/// Waits until the other end of the pipe is closed.
fn keep(end: &OwnedFd) -> io::Result<()> {
    rustix::stdio::dup2_stdin(end)?;
    // One of them is the pipe for the shim's response to the heart, which must close when the shim closes it.
    fork::close_leaked_descriptors();
    fork::let_kernel_reap();
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    rustix::thread::set_name(c"pm-keeper")?;
    rustix::io::retry_on_intr(|| rustix::io::read(rustix::stdio::stdin(), &mut [0_u8; 1]))?;
    Ok(())
}
