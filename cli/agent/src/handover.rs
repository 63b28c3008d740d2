//! Keeps the router's ports open while the agent restarts. Meanwhile, the kernel queues new connections.
//!
//! ```text
//! old agent ──listeners──► systemd ──listeners──► new agent
//! ```

use std::os::fd::{AsFd as _, RawFd};

use sd_notify::NotifyState;

/// The name of the listeners in systemd.
const LISTENERS_FD_NAME: NotifyState<'_> = NotifyState::FdName("router");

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
