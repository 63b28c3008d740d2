//! Creates or opens the user namespace of a sandbox, which its process enters after it has built the rest.

use std::fs::File;
use std::io;

use nix::sched::{CloneFlags, unshare};
use rustix::process::{Signal, WaitOptions, getpid, kill_process, set_parent_process_death_signal, waitpid};

use super::fork::{self, ForkSide};
use crate::sandbox::Sandbox;

/// The namespace; none if the sandbox has no range of users on the node.
pub(super) fn namespace(sandbox: &Sandbox) -> io::Result<Option<File>> {
    let Some(range) = sandbox.users.as_ref().filter(|range| range.on_node.is_some()) else {
        return Ok(None);
    };
    let open = |pid: u32| File::open(format!("/proc/{pid}/ns/user")).map(Some);
    if let Some(instance) = &sandbox.beside {
        return open(instance.pid);
    }

    // Only a process outside of a namespace can give it a range, so a child creates it, and stops.
    let ForkSide::Parent(child) = fork::fork()? else {
        if unshare(CloneFlags::CLONE_NEWUSER).is_ok() && set_parent_process_death_signal(Some(Signal::KILL)).is_ok() {
            // If this fails, the child exits instead of stopping, and the parent reports that.
            kill_process(getpid(), Signal::STOP).ok();
        }
        fork::end()
    };
    if !waitpid(Some(child), WaitOptions::UNTRACED)?.is_some_and(|(_, status)| status.stopped()) {
        return Err(io::Error::other("could not create a user namespace: check the sysctl user.max_user_namespaces"));
    }

    let pid = child.as_raw_nonzero().get().unsigned_abs();
    let namespace = range.map(pid).and_then(|()| open(pid));
    kill_process(child, Signal::KILL)?;
    waitpid(Some(child), WaitOptions::empty())?;
    namespace
}
