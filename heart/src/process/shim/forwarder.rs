//! Forwards connections between a sandbox's own network and the machine's.
//!
//! A socket stays in the network in which it was created. So one thread enters the sandbox's network and only creates
//! sockets, and the main thread moves the bytes.

use std::fs::{self, File};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use common::peers::Peer;
use common::rules::tcp::PORT_PREAMBLE;
use nix::sched::{CloneFlags, setns};
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::runtime::Runtime;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::interfaces::{self, VISITOR};
use crate::machine::listening::{
    FAST_POLL_INTERVAL, FAST_POLL_PERIOD, SLOW_POLL_INTERVAL, listening_addresses,
};
use crate::sandbox::network::Network;

/// The most connections of one listener at once. The forwarder's memory does not count towards the instance's limit.
const CONNECTIONS_MAX: usize = 16_384;

/// The most DNS queries at once, and the size of one.
const QUERIES_MAX: usize = 256;
const QUERY_MAX_BYTES: usize = 4096;

/// The longest wait for a peer that is starting or moving.
const PEER_TIMEOUT: Duration = Duration::from_secs(60);

/// The time limit for one target to accept a connection, or to answer a query.
const TARGET_TIMEOUT: Duration = Duration::from_secs(5);

/// The wait for a preamble, with time for a lost packet. It delays clients that expect the program to speak first.
const PREAMBLE_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before another attempt to accept or connect.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The time between checks whether the program still listens.
const LISTEN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

const DNS_PORT: u16 = 53;

/// The forwarding of one sandbox, with its listeners inside.
#[derive(Debug)]
pub(super) struct Forwarder(Runtime);

/// The thread in the sandbox's network.
#[derive(Clone, Debug)]
struct NetnsThread(mpsc::Sender<Box<dyn FnOnce() + Send>>);

impl NetnsThread {
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (sender, receiver) = oneshot::channel();
        // If the thread has ended, the receiver says so.
        self.0
            .send(Box::new(move || drop(sender.send(work()))))
            .ok();
        receiver.await.map_err(io::Error::other)?
    }

    async fn socket(&self, address: SocketAddr) -> io::Result<TcpSocket> {
        self.run(move || socket(address)).await
    }
}

impl Forwarder {
    /// Sets up the network `namespace` with the `commands` of `ip`, and listens there.
    pub(super) fn new(network: &Network, namespace: File, commands: String) -> io::Result<Self> {
        let (sender, tasks) = mpsc::channel::<Box<dyn FnOnce() + Send>>();
        std::thread::Builder::new().spawn(move || tasks.into_iter().for_each(|work| work()))?;
        let netns = NetnsThread(sender);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .enable_time()
            .build()?;
        runtime.block_on(async {
            netns
                .run(move || Ok(setns(namespace, CloneFlags::CLONE_NEWNET)?))
                .await?;
            netns.run(move || interfaces::configure(&commands)).await?;
            listen_inside(network, &netns).await
        })?;
        if let Some((outside, port)) = network.incoming {
            runtime.spawn(serve_incoming(
                netns,
                outside,
                port,
                network.tcp_ports.as_slice().into(),
            ));
        }
        Ok(Self(runtime))
    }

    /// Forwards until the process is killed.
    pub(super) fn run(self) {
        self.0.block_on(std::future::pending::<()>());
    }
}

async fn listen_inside(network: &Network, netns: &NetnsThread) -> io::Result<()> {
    for entry in &network.peers {
        let (address, port) = (entry.address, entry.peer.port);
        let at = SocketAddr::from((address, if entry.is_redirected { 0 } else { port }));
        let listener = listen(netns.socket(at).await?, at)?;
        if entry.is_redirected {
            let other = listener.local_addr()?.port();
            netns
                .run(move || interfaces::redirect(address, port, other))
                .await?;
        }
        let (peer, file) = (entry.peer.clone(), network.peers_file.clone());
        if peer.fails_over {
            tokio::spawn(serve_with_failover(listener, peer, file));
        } else {
            tokio::spawn(serve(listener, move |rotation| {
                connect_to_peer(peer.clone(), file.clone(), rotation)
            }));
        }
    }
    for server in network
        .name_servers
        .iter()
        .map(|address| SocketAddr::new(*address, DNS_PORT))
    {
        let listener = listen(netns.socket(server).await?, server)?;
        tokio::spawn(serve(listener, move |_| TcpStream::connect(server)));
        let queries = netns.run(move || std::net::UdpSocket::bind(server)).await?;
        queries.set_nonblocking(true)?;
        tokio::spawn(relay_queries(
            Arc::new(UdpSocket::from_std(queries)?),
            server,
        ));
    }
    Ok(())
}

/// Listens on the allocated port while the program listens on its own, so that the heart's checks see the same as
/// for any other instance.
async fn serve_incoming(netns: NetnsThread, outside: SocketAddr, port: u16, tcp_ports: Arc<[u16]>) {
    let begin = Instant::now();
    let mut serving: Option<(SocketAddr, tokio::task::JoinHandle<()>)> = None;
    loop {
        // If the check itself fails, nothing changes.
        if let Ok(bound) = netns.run(move || listening_addresses(port)).await {
            let target = choose_target(&bound).map(|address| SocketAddr::new(address, port));
            if let Some((_, task)) = serving.take_if(|(known, _)| Some(*known) != target) {
                task.abort();
                drop(task.await);
            }
            // If another process has the port, the heart reports that.
            if let (None, Some(target)) = (&serving, target)
                && let Ok(listener) = socket(outside).and_then(|socket| listen(socket, outside))
            {
                let (netns, tcp_ports) = (netns.clone(), Arc::clone(&tcp_ports));
                let forward = move |client, _| {
                    forward_incoming(client, netns.clone(), target, Arc::clone(&tcp_ports))
                };
                let task =
                    async move { accept(&listener, forward, &CancellationToken::new()).await };
                serving = Some((target, tokio::spawn(task)));
            }
        }
        let delay = match serving {
            Some(_) => LISTEN_CHECK_INTERVAL,
            None if begin.elapsed() < FAST_POLL_PERIOD => FAST_POLL_INTERVAL,
            None => SLOW_POLL_INTERVAL,
        };
        sleep_until(Instant::now() + delay).await;
    }
}

/// Joins a connection with the program at `target`, or at the one of its `tcp_ports` that a router asks for.
async fn forward_incoming(
    mut client: TcpStream,
    netns: NetnsThread,
    mut target: SocketAddr,
    tcp_ports: Arc<[u16]>,
) {
    let requested = if tcp_ports.is_empty() {
        None
    } else {
        requested_port(&mut client).await
    };
    let server = async {
        if let Some(port @ 1..) = requested {
            let bound = netns.run(move || listening_addresses(port)).await?;
            let address = choose_target(&bound).filter(|_| tcp_ports.contains(&port));
            target = SocketAddr::new(address.ok_or(io::ErrorKind::ConnectionRefused)?, port);
        }
        netns.socket(target).await?.connect(target).await
    };
    join(client, server).await;
}

/// Reads the preamble in which a router names a port. Any other data stays unread.
async fn requested_port(client: &mut TcpStream) -> Option<u16> {
    let mut first = [0; PORT_PREAMBLE.len()];
    timeout(PREAMBLE_TIMEOUT, client.peek(&mut first))
        .await
        .ok()?
        .ok()?;
    if first != PORT_PREAMBLE {
        return None;
    }
    client.read_exact(&mut first).await.ok()?;
    client.read_u16().await.ok()
}

/// The address at which to reach a program that has bound these.
fn choose_target(bound: &[IpAddr]) -> Option<IpAddr> {
    let targets = bound.iter().map(|address| match address {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => VISITOR.into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
        address => *address,
    });
    targets.min_by_key(IpAddr::is_loopback)
}

/// Accepts connections, and joins each with the one that `connect` makes. It gets a number to take turns by.
async fn serve<F>(listener: TcpListener, connect: impl Fn(usize) -> F)
where
    F: Future<Output = io::Result<TcpStream>> + Send + 'static,
{
    let forward = move |client, rotation| join(client, connect(rotation));
    accept(&listener, forward, &CancellationToken::new()).await;
}

/// Runs `forward` for each connection, until `close` is canceled.
async fn accept<F>(
    listener: &TcpListener,
    forward: impl Fn(TcpStream, usize) -> F,
    close: &CancellationToken,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut rotation = std::process::id() as usize;
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let Ok((client, _)) = listener.accept().await else {
            sleep_until(Instant::now() + RETRY_DELAY).await;
            continue;
        };
        rotation = rotation.wrapping_add(1);
        let forwarding = forward(client, rotation);
        tokio::spawn(close.clone().run_until_cancelled_owned(async move {
            let _permit = permit;
            forwarding.await;
        }));
    }
}

/// Serves a database with a standby. After a failover, connections to the old primary are closed: if its machine is
/// dead, clients would wait for many minutes.
async fn serve_with_failover(listener: TcpListener, mut peer: Peer, file: PathBuf) {
    loop {
        let close = CancellationToken::new();
        let forward = |client, rotation| {
            join(
                client,
                connect_to_peer(peer.clone(), file.clone(), rotation),
            )
        };
        let changed = async {
            loop {
                if let Some(targets) =
                    current_targets(&peer, &file).filter(|targets| *targets != peer.targets)
                {
                    return targets;
                }
                sleep_until(Instant::now() + RETRY_DELAY).await;
            }
        };
        let targets = tokio::select! {
            () = accept(&listener, forward, &close) => return,
            targets = changed => targets,
        };
        close.cancel();
        peer.targets = targets;
    }
}

/// The targets of a peer in the heart's file.
fn current_targets(peer: &Peer, file: &Path) -> Option<Vec<String>> {
    let peers: Vec<Peer> = serde_json::from_slice(&fs::read(file).ok()?).ok()?;
    peers
        .into_iter()
        .find(|one| one.names == peer.names)
        .map(|one| one.targets)
}

/// Copies in both directions. A failure resets both connections, so that neither side mistakes it for the end.
async fn join(mut client: TcpStream, server: impl Future<Output = io::Result<TcpStream>>) {
    let reset = |stream: &TcpStream| {
        socket2::SockRef::from(stream)
            .set_linger(Some(Duration::ZERO))
            .unwrap_or_default();
    };
    let Ok(mut server) = server.await else {
        return reset(&client);
    };
    for stream in [&client, &server] {
        // These fail only for a connection that has ended, which the copy notices.
        stream.set_nodelay(true).ok();
        let probes = socket2::TcpKeepalive::new()
            .with_time(PEER_TIMEOUT)
            .with_interval(TARGET_TIMEOUT);
        socket2::SockRef::from(stream)
            .set_tcp_keepalive(&probes)
            .ok();
    }
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (client.split(), server.split());
    let sending = async {
        // A server may respond and close without reading everything. Its response must still arrive.
        let sent = tokio::io::copy(&mut from_client, &mut to_server).await;
        tokio::io::AsyncWriteExt::shutdown(&mut to_server)
            .await
            .ok();
        sent
    };
    let receiving = async {
        tokio::io::copy(&mut from_server, &mut to_client).await?;
        tokio::io::AsyncWriteExt::shutdown(&mut to_client).await
    };
    let outcome = tokio::try_join!(async { Ok(sending.await) }, receiving);
    if outcome.is_err() {
        reset(&client);
        reset(&server);
    }
}

/// Connects to one of a peer's current targets, and waits if there is none.
async fn connect_to_peer(peer: Peer, file: PathBuf, rotation: usize) -> io::Result<TcpStream> {
    let deadline = Instant::now() + PEER_TIMEOUT;
    while Instant::now() < deadline {
        let targets = current_targets(&peer, &file).unwrap_or_else(|| peer.targets.clone());
        for target in targets
            .iter()
            .cycle()
            .skip(rotation % targets.len().max(1))
            .take(targets.len())
        {
            if let Ok(Ok(stream)) = timeout(TARGET_TIMEOUT, TcpStream::connect(target)).await {
                return Ok(stream);
            }
        }
        sleep_until(Instant::now() + RETRY_DELAY).await;
    }
    Err(io::ErrorKind::TimedOut.into())
}

/// Passes DNS queries on to the name server that has the same address on the machine. Clients repeat lost ones.
async fn relay_queries(listener: Arc<UdpSocket>, server: SocketAddr) {
    let permits = Arc::new(Semaphore::new(QUERIES_MAX));
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let mut message = Vec::with_capacity(QUERY_MAX_BYTES);
        let Ok((_, client)) = listener.recv_buf_from(&mut message).await else {
            continue;
        };
        let listener = Arc::clone(&listener);
        tokio::spawn(timeout(TARGET_TIMEOUT, async move {
            let _permit = permit;
            let outside = UdpSocket::bind((server.ip(), 0)).await?;
            outside.connect(server).await?;
            outside.send(&message).await?;
            message.clear();
            outside.recv_buf(&mut message).await?;
            listener.send_to(&message, client).await
        }));
    }
}

fn socket(address: SocketAddr) -> io::Result<TcpSocket> {
    if address.is_ipv4() {
        TcpSocket::new_v4()
    } else {
        TcpSocket::new_v6()
    }
}

fn listen(socket: TcpSocket, address: SocketAddr) -> io::Result<TcpListener> {
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(libc::SOMAXCONN.unsigned_abs())
}
