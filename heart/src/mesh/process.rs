//! Starts the process of the tunnel.
//!
//! Each agent starts its own, so an upgrade replaces it too. The listener passes from one to the next, and the agent
//! keeps a copy, so neither a replacement nor a crash refuses a connection.

use std::net::TcpListener;
use std::ops::RangeInclusive;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use std::{fs, io};

use node::dialer::tunnel_directory;
use tokio::process::{Child, Command};
use tokio::time::{Instant, Interval};

use crate::machine::processes::ProcessIdentity;
use crate::process::shim::{request_stop, tunnel};
use crate::records;

const RECORD_FILE: &str = "process.json";
/// The longest wait for an earlier tunnel to close its listener.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The shortest time between two starts.
const START_INTERVAL: Duration = Duration::from_millis(500);

/// The listener of the tunnel, and the process that serves it.
#[derive(Debug)]
pub(super) struct TunnelProcess {
    pub(super) port: u16,
    listener: TcpListener,
    child: Option<Child>,
    starts: Interval,
}

/// The tunnel that was started last.
pub(super) fn recorded(heart: &Path) -> Option<ProcessIdentity> {
    records::read(&tunnel_directory(heart).join(RECORD_FILE)).ok()
}

impl TunnelProcess {
    /// Takes over the listener of a running tunnel. Otherwise, listens on `previous_port`, or on the last free port.
    pub(super) async fn listen(
        heart: &Path,
        ports: &RangeInclusive<u16>,
        previous_port: Option<u16>,
    ) -> io::Result<Self> {
        let previous_port = previous_port.filter(|port| ports.contains(port));

        let mut listener = None;
        if let Some(earlier) = recorded(heart).filter(ProcessIdentity::is_alive) {
            match host::listeners_of(earlier.pid, |address| ports.contains(&address.port())) {
                Ok(mut listeners) => listener = listeners.pop(),
                // Most systems allow only root to take over a listener.
                Err(_) => {
                    request_stop(&earlier)?;
                    let deadline = Instant::now() + RELEASE_TIMEOUT;
                    let mut ticker = host::ticker(POLL_INTERVAL);
                    while !previous_port.is_none_or(host::port::has_no_listener) && ticker.tick().await < deadline {}
                }
            }
        }

        let mut candidates = previous_port.into_iter().chain(ports.clone().rev());
        let listener = listener
            .or_else(|| candidates.find_map(|port| host::port::listen(port).ok()))
            .ok_or_else(|| io::Error::other("none of its ports for instances is free for the tunnel"))?;
        Ok(Self { port: listener.local_addr()?.port(), listener, child: None, starts: host::ticker(START_INTERVAL) })
    }

    /// Starts the process in place of an earlier one, unless it is running.
    pub(super) async fn start(&mut self, heart: &Path) -> io::Result<()> {
        if self.child.is_none() {
            self.starts.tick().await;
            let mut command = Command::new("/proc/self/exe");
            command.arg0("pm").args(["shim", tunnel::ARGUMENT]).arg(heart).env_clear().current_dir("/");
            command.stdin(OwnedFd::from(self.listener.try_clone()?)).stdout(Stdio::null()).stderr(Stdio::null());
            self.child = Some(command.spawn()?);
        }

        let started = ProcessIdentity::of(self.child.as_ref().and_then(Child::id).unwrap_or_default())?;
        let earlier = recorded(heart);
        if earlier.as_ref() == Some(&started) {
            return Ok(());
        }

        if let Some(earlier) = &earlier {
            request_stop(earlier)?;
        }
        // Overwriting the file works on a full disk, and it need not survive a power cut.
        fs::write(tunnel_directory(heart).join(RECORD_FILE), serde_json::to_vec(&started)?)
    }

    /// Waits until the process has ended; none if it was not started.
    pub(super) async fn ended(&mut self) -> Option<()> {
        let ending = self.child.as_mut()?.wait().await;
        tracing::warn!(?ending, "the tunnel ended: starting it again");
        self.child = None;
        Some(())
    }
}
