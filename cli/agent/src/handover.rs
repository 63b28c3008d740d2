//! Keeps the router's ports open while the agent restarts. Meanwhile, the kernel queues new connections.
//!
//! ```text
//! old agent ──listeners──► systemd, or `pm cluster upgrade` ──listeners──► new agent
//! ```
//! An agent stores its listeners in systemd. Older agents and units do not, so an upgrade takes the listeners from the
//! process itself. The upgrade then has a lock on the file `handover`, which contains its process ID.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::net::TcpListener;
use std::os::fd::{AsFd as _, RawFd};
use std::path::Path;

use sd_notify::NotifyState;

const HANDOVER_FILE: &str = "handover";
/// The name of the listeners in systemd.
const LISTENERS_FD_NAME: NotifyState<'_> = NotifyState::FdName("router");

/// The listeners of an agent, which the next agent can take over until this value is dropped.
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
    let mut lock = File::options().create(true).append(true).open(data.join(HANDOVER_FILE))?;
    lock.try_lock()?;
    lock.set_len(0)?;
    write!(lock, "{}", std::process::id())?;
    Ok(HeldListeners { _listeners: listeners, _lock: lock })
}

/// The process that holds the listeners of the previous agent, if there is one.
pub(crate) fn holder(data: &Path) -> Option<u32> {
    let path = data.join(HANDOVER_FILE);
    // Without the lock, the ID belongs to a process that has ended.
    match File::open(&path).ok()?.try_lock_shared() {
        Err(TryLockError::WouldBlock) => fs::read_to_string(path).ok()?.parse().ok(),
        Ok(()) | Err(TryLockError::Error(_)) => None,
    }
}

/// The listeners that systemd has kept for this process.
pub(crate) struct StoredListeners(Vec<RawFd>);

impl StoredListeners {
    /// Hides the listeners from child processes, and makes systemd forget them: if they are in the way of new settings,
    /// the next start succeeds.
    pub(crate) fn claim() -> Self {
        let claimed = sd_notify::listen_fds().and_then(|listeners| {
            sd_notify::notify(&[NotifyState::FdStoreRemove, LISTENERS_FD_NAME])?;
            Ok(listeners.collect())
        });
        Self(
            claimed
                .inspect_err(|error| tracing::warn!(%error, "could not take over the listeners from systemd"))
                .unwrap_or_default(),
        )
    }

    /// The ID of this process, if it has any listeners.
    pub(crate) fn holder(&self) -> Option<u32> {
        if self.0.is_empty() { None } else { Some(std::process::id()) }
    }

    /// Closes the old listeners, and stores the listeners that the router has on these ports now.
    pub(crate) fn replace(self, ports: &[u16]) {
        let store = || {
            self.0.into_iter().try_for_each(nix::unistd::close)?;
            let listeners = host::listeners_of(std::process::id(), |address| ports.contains(&address.port()))?;
            listeners.iter().try_for_each(|listener| {
                sd_notify::notify_with_fds(&[NotifyState::FdStore, LISTENERS_FD_NAME], &[listener.as_fd()])
            })
        };

        if std::env::var_os("NOTIFY_SOCKET").is_some()
            && let Err(error) = store()
        {
            tracing::warn!(
                %error,
                "could not store the router's listeners in systemd: a restart will refuse connections"
            );
        }
    }
}
