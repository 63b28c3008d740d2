//! How a command enters the sandbox of a running instance.
//!
//! The command sees the instance's processes, and the instance's files with all changes. It has the instance's user,
//! shares its limits, and ends with the instance at the latest. Nothing has to be built or removed.

use std::fs::File;
use std::io;

use nix::sched::{CloneFlags, setns};
use rustix::process::geteuid;

use super::{Sandbox, with_context};
use crate::machine::processes::ProcessIdentity;

impl Sandbox {
    /// Puts future children of the calling process into the instance's PID namespace.
    pub(crate) fn join_pid_namespace(&self) -> io::Result<()> {
        // Without root, the instance's user exists only in the user namespace that the heart's user owns.
        let user_namespace = if geteuid().is_root() { CloneFlags::empty() } else { CloneFlags::CLONE_NEWUSER };
        let not_running = || io::Error::new(io::ErrorKind::NotFound, "the instance has just ended");
        let pidfd =
            self.beside.as_ref().map(ProcessIdentity::open_pidfd).transpose()?.flatten().ok_or_else(not_running)?;

        setns(pidfd, user_namespace | CloneFlags::CLONE_NEWPID).map_err(with_context("the instance's processes"))
    }

    /// Moves the calling process into the instance's sandbox. It is already in the PID namespace, where the instance
    /// has another PID. That does not matter, because `/proc` is still the node's.
    pub(super) fn join_sandbox(&self) -> io::Result<()> {
        let pid = self.beside.as_ref().map_or(0, |instance| instance.pid);
        let namespaces = [
            ("cgroup", CloneFlags::CLONE_NEWCGROUP, true),
            ("ipc", CloneFlags::CLONE_NEWIPC, true),
            ("net", CloneFlags::CLONE_NEWNET, self.network.is_some()),
            ("uts", CloneFlags::CLONE_NEWUTS, self.image.is_some()),
            ("mnt", CloneFlags::CLONE_NEWNS, true),
        ];

        for (name, kind, _) in namespaces.into_iter().filter(|(_, _, is_own)| *is_own) {
            let joined = File::open(format!("/proc/{pid}/ns/{name}")).and_then(|namespace| Ok(setns(namespace, kind)?));
            joined.map_err(with_context("the instance's sandbox"))?;
        }
        Ok(())
    }
}
