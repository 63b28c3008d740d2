//! Notices within seconds that a new application serves HTTP on a port of its own instead of the assigned one.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use common::assignment::AssignedInstance;
use common::instance::{Failure, FailureCode};
use common::time::Span;
use nix::sched::{CloneFlags, setns};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::probe::Probe;
use crate::failure::failure;
use crate::machine::listening::ports_of;
use crate::machine::processes::ProcessIdentity;

/// The time between two checks of the instance's ports, and the longest time that a port may take to respond.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The checks in a row that must find the same port. A program may open a port for its metrics just before the right
/// port.
const CHECKS_IN_A_ROW: u32 = 4;
/// The `start_timeout` of a recognized project. A longer timeout says that the right port opens late.
const USUAL_TIMEOUT: Span = Span::seconds(60);

/// True if an instance fails as soon as it is found on another port. Other instances get their whole `start_timeout`.
pub(super) fn is_watched(assigned: &AssignedInstance) -> bool {
    assigned.is_observed
        && assigned.start_timeout <= USUAL_TIMEOUT
        && assigned.network.as_ref().is_none_or(|network| network.uses_allocated_port)
}

/// Returns once the instance has kept serving HTTP on exactly one port that is not `assigned`.
pub(super) async fn detect(shim: &ProcessIdentity, assigned: u16) -> Failure {
    let mut previous_port = None;
    let mut checks = 0;
    loop {
        host::delay(CHECK_INTERVAL).await;
        let other_port = only_other_http_port(shim, assigned).await;
        checks = if other_port == previous_port { checks + 1 } else { 1 };
        previous_port = other_port;

        if let Some(port) = other_port
            && checks >= CHECKS_IN_A_ROW
        {
            let text = format!(
                "the process did not listen on port {assigned}, and serves HTTP on port {port} instead: read the port \
                 from the variable PORT, or set `port: {port}`. If it opens the right one later, set a \
                 `start_timeout` above {USUAL_TIMEOUT}"
            );
            let mut failure = failure(FailureCode::NotListening, text);
            failure.fields.other_port = Some(port);
            return failure;
        }
    }
}

/// The only port on which the instance serves HTTP; none if there are several, or if it listens on `assigned`.
async fn only_other_http_port(shim: &ProcessIdentity, assigned: u16) -> Option<u16> {
    let ports = ports_of(shim);
    if ports.contains(&assigned) {
        return None;
    }

    let mut http_ports = Vec::new();
    for port in ports {
        if serves_http_beside(shim, port).await {
            http_ports.push(port);
        }
    }
    if http_ports.len() == 1 { http_ports.pop() } else { None }
}

/// Runs [`serves_http`] in the network of a shim, on a thread that ends afterwards.
async fn serves_http_beside(shim: &ProcessIdentity, port: u16) -> bool {
    let (sender, receiver) = oneshot::channel();
    let network = format!("/proc/{}/ns/net", shim.pid);
    let probe = move || -> io::Result<bool> {
        // Without root, entering even the same network is refused.
        if fs::read_link(&network)? != fs::read_link("/proc/self/ns/net")? {
            setns(File::open(network)?, CloneFlags::CLONE_NEWNET)?;
        }
        let runtime = host::single_threaded_runtime()?;
        Ok(runtime.block_on(serves_http(port)))
    };

    // If the probe fails, the start check continues until its timeout.
    std::thread::Builder::new().spawn(move || sender.send(probe())).is_ok() && matches!(receiver.await, Ok(Ok(true)))
}

/// True if a port responds with any status. The front page might be slow, or wait for a database.
async fn serves_http(port: u16) -> bool {
    for address in [SocketAddr::from((Ipv4Addr::LOCALHOST, port)), SocketAddr::from((Ipv6Addr::LOCALHOST, port))] {
        let probe = Probe { address, hostname: None, path: "/favicon.ico" };
        if matches!(timeout(CHECK_INTERVAL, probe.send()).await, Ok(Ok(_))) {
            return true;
        }
    }
    false
}
