//! Keeps the router's ports open while the agent restarts.
//!
//! ```text
//! old agent ──listeners──► the process that restarts it ──listeners──► new agent
//! ```
//! Meanwhile, the kernel queues new connections. The old agent need not know about this, so it works from every
//! release. The holder has a lock on the file `handover`, which contains its process ID.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::net::TcpListener;
use std::path::Path;

const FILE: &str = "handover";

/// The listeners of an agent, which the next one can take over until this is dropped.
#[derive(Debug)]
pub struct HeldListeners {
    _listeners: Vec<TcpListener>,
    _lock: File,
}

/// Shares the listeners that the running agent has on these ports.
///
/// # Errors
/// If the system does not allow it, or another process already holds them.
pub fn hold(data: &Path, agent: u32, ports: &[u16]) -> io::Result<HeldListeners> {
    let listeners = host::listeners_of(agent, |address| ports.contains(&address.port()))?;
    let mut lock = File::options()
        .create(true)
        .append(true)
        .open(data.join(FILE))?;
    lock.try_lock()?;
    lock.set_len(0)?;
    write!(lock, "{}", std::process::id())?;
    Ok(HeldListeners {
        _listeners: listeners,
        _lock: lock,
    })
}

/// The process that holds the listeners of the previous agent, if there is one.
pub(crate) fn holder(data: &Path) -> Option<u32> {
    let path = data.join(FILE);
    // Without the lock, the ID is that of a process that has ended.
    match File::open(&path).ok()?.try_lock_shared() {
        Err(TryLockError::WouldBlock) => fs::read_to_string(path).ok()?.parse().ok(),
        Ok(()) | Err(TryLockError::Error(_)) => None,
    }
}
