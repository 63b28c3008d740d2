//! Connections into an own network.
//!
//! The router, the tunnel and the other forwarders of the node get a socket that is already connected inside, to any
//! port, and then spare sockets to connect themselves. The allocated port leads only to the declared ports, through the
//! relay: it serves health checks, older routers, and other machines without encryption.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use common::rules::tcp::PORT_PREAMBLE;
use node::dialer::{Stream, local};
use parking_lot::Mutex;
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpSocket, TcpStream, UnixStream};
use tokio::time::{Instant, timeout};

use super::pace::Activity;
use super::{NetnsThread, listen, socket};
use crate::machine::directories::Directories;
use crate::machine::listening::{
    FAST_POLL_INTERVAL, FAST_POLL_PERIOD, SLOW_POLL_INTERVAL, listening_addresses, ports_with_full_queues,
};
use crate::process::shim::interfaces::VISITOR;
use crate::process::shim::relay;
use crate::sandbox::network::Network;

/// The wait for a preamble, with time for a lost packet. It delays clients that expect the program to speak first.
const PREAMBLE_TIMEOUT: Duration = Duration::from_secs(1);
/// The time between checks whether the program still listens, while it gets connections.
const LISTEN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The ports of the program.
struct ProgramPorts {
    netns: NetnsThread,
    /// The address of the type's port, while the program listens there.
    main: Mutex<Option<SocketAddr>>,
    /// The ports of the program's TCP services.
    declared: Vec<u16>,
    /// The file that tells the heart of a full queue.
    overload_marker: PathBuf,
    /// True if a connection has arrived since the last look at the queue.
    may_be_full: AtomicBool,
    activity: Activity,
}

/// Begins to accept connections. Returns the signal that each connection raises.
pub(super) fn start(network: &Network, netns: &NetnsThread) -> Activity {
    let listener = local::listen(&network.directory, local::FORWARDER_SOCKET);
    // The heart nudges only instances, and not builds or one-off commands.
    let directories = Directories::new(network.heart.clone());
    let instances = directories.instances();
    let activity = Activity::new(listener.is_ok() && network.directory.parent() == Some(&instances));
    let ports = Arc::new(ProgramPorts {
        netns: netns.clone(),
        main: Mutex::default(),
        declared: network.tcp_ports.clone(),
        overload_marker: directories.overload_markers().join(network.directory.file_name().unwrap_or_default()),
        may_be_full: AtomicBool::new(true),
        activity: activity.clone(),
    });

    if let Some((outside, port)) = network.incoming {
        tokio::spawn(Arc::clone(&ports).mirror_listener(outside, port));
    }
    // On a full disk, the allocated port still works.
    if let Ok(listener) = listener {
        tokio::spawn(async move {
            relay::serve(|| listener.accept(), |client| Arc::clone(&ports).hand_over(client)).await;
        });
    }

    activity
}

impl ProgramPorts {
    /// Listens on the allocated port while the program listens on its port, so that the heart's checks see the same as
    /// for any other instance.
    async fn mirror_listener(self: Arc<Self>, outside: SocketAddr, port: u16) {
        let started = Instant::now();
        let mut pace = self.activity.pace();
        let mut serving: Option<tokio::task::JoinHandle<()>> = None;
        loop {
            // If the check itself fails, nothing changes.
            if let Ok(bound) = self.netns.run(move || listening_addresses(port)).await {
                *self.main.lock() = choose_target(&bound).map(|address| SocketAddr::new(address, port));
                if bound.is_empty()
                    && let Some(task) = serving.take()
                {
                    task.abort();
                }
                // If another process has the port, the heart reports that.
                if serving.is_none()
                    && !bound.is_empty()
                    && let Ok(listener) = socket(outside).and_then(|socket| listen(socket, outside))
                {
                    let ports = Arc::clone(&self);
                    serving = Some(tokio::spawn(async move {
                        relay::serve(|| listener.accept(), |client| Arc::clone(&ports).forward(client)).await;
                    }));
                }
            }

            if serving.is_some() {
                if self.may_be_full.swap(false, Ordering::Relaxed) && self.report_overload(port).await {
                    self.note_connection();
                }
                pace.wait(LISTEN_CHECK_INTERVAL).await;
                continue;
            }

            let delay = if started.elapsed() < FAST_POLL_PERIOD { FAST_POLL_INTERVAL } else { SLOW_POLL_INTERVAL };
            host::delay(delay).await;
        }
    }

    /// Tells the heart whether the program's queue is full, which the heart cannot see at the allocated port, because
    /// that port accepts all connections. Returns true if the queue is full.
    async fn report_overload(&self, port: u16) -> bool {
        let full_ports = self.netns.run(ports_with_full_queues).await;
        let is_full = full_ports.is_ok_and(|ports| ports.contains(&port));
        // Errors are ignored: on a full disk, routers still notice the slow responses.
        if is_full {
            self.overload_marker.parent().map(std::fs::create_dir_all);
            std::fs::write(&self.overload_marker, "").ok();
        } else {
            std::fs::remove_file(&self.overload_marker).ok();
        }
        is_full
    }

    fn note_connection(&self) {
        self.may_be_full.store(true, Ordering::Relaxed);
        self.activity.note();
    }

    async fn hand_over(self: Arc<Self>, mut client: UnixStream) -> io::Result<()> {
        // A nudge of the heart names no port.
        let port = client.read_u16().await.inspect_err(|_| self.activity.note())?;
        self.note_connection();

        let target = self.find(port).await?;
        let socket = self.netns.socket(target).await?;
        // If the program's queue is full, the client waits and gives up as it would for a direct connection.
        tokio::select! {
            connected = socket.connect(target) => local::hand_over(&client, &[connected?])?,
            closed = client.read_u8() => return closed.map(drop),
        }

        self.supply_spares(client, target).await
    }

    /// Hands over batches of unconnected sockets, until the client closes its connection.
    async fn supply_spares(&self, mut client: UnixStream, target: SocketAddr) -> io::Result<()> {
        let mut request = client.read_u8().await;
        while let Ok(count) = request {
            let batch = (0..count.min(local::BATCH_MAX)).map(move |_| socket(target));
            let sockets: Vec<TcpSocket> = self.netns.run(move || batch.collect()).await?;
            local::hand_over(&client, &sockets)?;
            // These copies would keep the client's connections open.
            drop(sockets);
            request = client.read_u8().await;
            // The client has used the batch by now, which may have filled the program's queue.
            self.note_connection();
        }
        Ok(())
    }

    async fn forward(self: Arc<Self>, mut client: TcpStream) -> io::Result<()> {
        self.note_connection();
        let port = if self.declared.is_empty() { 0 } else { requested_port(&mut client).await.unwrap_or(0) };
        let server = async {
            if port != 0 && !self.declared.contains(&port) {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            let target = self.find(port).await?;
            self.netns.socket(target).await?.connect(target).await
        };
        relay::join(Stream::Left(client), server.await.map(Stream::Left)).await
    }

    /// The address of a port; 0 means the type's port. An undeclared port on the loopback interface stays private.
    async fn find(&self, port: u16) -> io::Result<SocketAddr> {
        let main = *self.main.lock();
        let target = if port == 0 || main.is_some_and(|main| main.port() == port) {
            main
        } else {
            let mut bound = self.netns.run(move || listening_addresses(port)).await?;
            bound.retain(|address| !address.is_loopback() || self.declared.contains(&port));
            choose_target(&bound).map(|address| SocketAddr::new(address, port))
        };
        Ok(target.ok_or(io::ErrorKind::ConnectionRefused)?)
    }
}

/// Reads the preamble in which a router names a port. Any other data stays unread.
async fn requested_port(client: &mut TcpStream) -> Option<u16> {
    let mut first = [0; PORT_PREAMBLE.len()];
    timeout(PREAMBLE_TIMEOUT, client.peek(&mut first)).await.ok()?.ok()?;
    if first != PORT_PREAMBLE {
        return None;
    }
    client.read_exact(&mut first).await.ok()?;
    client.read_u16().await.ok()
}

/// The address at which to reach a program that has bound these addresses.
fn choose_target(bound: &[IpAddr]) -> Option<IpAddr> {
    let targets = bound.iter().map(|address| match address {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => VISITOR.into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
        address => *address,
    });
    targets.min_by_key(IpAddr::is_loopback)
}
