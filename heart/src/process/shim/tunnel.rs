//! The tunnel of a node: one process that encrypts and decrypts connections, and outlives the agent like a shim.
//!
//! ```text
//! router, forwarder ────────────────────── TLS ──► tunnel ──► instance
//! any other program ──nftables──► tunnel ── TLS ──┘
//! ```
//! It also keeps a copy of our firewall rules in a table that belongs to its child process, so the kernel lets no
//! other program flush it. After SIGTERM, it leaves its listener to a successor, and ends with its last connection.

use std::fs::{self, File};
use std::io;
use std::net::IpAddr;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use common::id::NodeId;
use common::mesh::Mesh;
use node::dialer::tunnel::{self, TunnelRequest};
use node::dialer::{Dialer, IDLE_LIMIT, Link, Stream, local, tunnel_directory};
use node::tls::HANDSHAKE_TIMEOUT;
use socket2::SockRef;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::relay;
use crate::machine::tools::find_tool;

/// The argument of `pm shim` that runs a tunnel. The heart's directory follows, and the listener is standard input.
pub(crate) const ARGUMENT: &str = "tunnel";

/// The time between two looks at the rules, and at the members for open connections.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time limit for an instance or another machine to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

struct Tunnel {
    heart: PathBuf,
    dialer: Dialer,
    mesh: watch::Sender<Arc<Mesh>>,
    /// Canceled once a successor has the listener.
    replaced: CancellationToken,
}

/// Runs until it has been replaced, or the node's directory is deleted.
pub(super) fn run(heart: PathBuf) -> io::Result<()> {
    super::fork::close_leaked_descriptors();
    rustix::process::setsid()?;
    rustix::thread::set_name(c"pm-tunnel")?;

    let listener = std::net::TcpListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    rustix::stdio::dup2_stdin(File::open("/dev/null")?)?;
    listener.set_nonblocking(true)?;

    let dialer = Dialer::for_role(&heart);
    dialer.tls()?;
    let mesh = watch::Sender::new(dialer.mesh().ok_or(io::ErrorKind::NotFound)?);
    let tunnel = Arc::new(Tunnel { heart, dialer, mesh, replaced: CancellationToken::new() });

    // The instances behind the tunnel need at least as much processor time.
    let threads = std::thread::available_parallelism()?.get().div_ceil(2);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build()?;
    runtime.block_on(runtime.spawn(tunnel.serve(listener)))?
}

impl Tunnel {
    async fn serve(self: Arc<Self>, listener: std::net::TcpListener) -> io::Result<()> {
        let listener = TcpListener::from_std(listener)?;
        let mut terminate = signal(SignalKind::terminate())?;
        let connections = TaskTracker::new();
        let handle = |client| connections.track_future(Arc::clone(&self).handle(client));

        tokio::select! {
            () = relay::serve(|| listener.accept(), handle) => {}
            () = self.follow(Some(HeldRules::default())) => return Ok(()),
            _ = terminate.recv() => {}
        }

        drop(listener);
        self.replaced.cancel();
        connections.close();
        tokio::select! {
            () = connections.wait() => {}
            () = self.follow(None) => {}
        }
        Ok(())
    }

    /// Follows the files of the agent, until they are deleted.
    async fn follow(&self, mut rules: Option<HeldRules>) {
        let directory = tunnel_directory(&self.heart);
        let mut ticker = host::ticker(POLL_INTERVAL);
        while directory.try_exists().unwrap_or(true) {
            self.refresh();
            if let Some(rules) = &mut rules
                && rules.update(&directory).await.is_err()
            {
                // The agent's own tables remain, and the next round tries again.
                *rules = HeldRules::default();
            }
            ticker.tick().await;
        }
    }

    fn refresh(&self) -> Arc<Mesh> {
        self.mesh.send_if_modified(|mesh| {
            let Some(new_mesh) = self.dialer.mesh() else { return false };
            let old_mesh = std::mem::replace(mesh, new_mesh);
            !Arc::ptr_eq(&old_mesh, mesh)
        });
        Arc::clone(&self.mesh.borrow())
    }

    async fn handle(self: Arc<Self>, client: TcpStream) -> io::Result<()> {
        if client.local_addr()?.ip().to_canonical().is_loopback() {
            self.serve_outgoing(client).await
        } else {
            self.serve_incoming(client).await
        }
    }

    /// Continues a connection that a program on this machine has made to an instance on another.
    async fn serve_outgoing(&self, client: TcpStream) -> io::Result<()> {
        let wanted = relay::original_destination(&client)?;
        let server = timeout(CONNECT_TIMEOUT, self.dialer.connect_encrypted(wanted)).await;
        relay::join(Stream::Left(client), server.map_err(io::Error::from).flatten()).await
    }

    /// Serves the requests of another node, for as long as that node is a member of the cluster.
    async fn serve_incoming(&self, socket: TcpStream) -> io::Result<()> {
        let tls = self.dialer.tls()?;
        let local_address = socket.local_addr()?.ip().to_canonical();
        relay::configure(&SockRef::from(&socket));
        let (node, link) = timeout(HANDSHAKE_TIMEOUT, tunnel::accept(tls, socket)).await??;
        self.refresh();

        let serving = async {
            let ends = LinkEnds { node, local_address };
            let mut link = Box::new(link);
            let mut request = timeout(HANDSHAKE_TIMEOUT, TunnelRequest::receive(&mut link)).await??;
            while let Some(free_link) = self.answer(request, link, ends).await? {
                link = free_link;
                // The client closes an idle link first, unless its machine has died.
                let next = timeout(2 * IDLE_LIMIT, TunnelRequest::receive(&mut link));
                match self.replaced.run_until_cancelled(next).await {
                    Some(next) => request = next??,
                    None => break,
                }
            }
            Ok(())
        };

        let mut meshes = self.mesh.subscribe();
        let removed = meshes.wait_for(|mesh| !mesh.nodes.contains_key(&node));
        tokio::select! {
            biased;
            _ = removed => Err(io::ErrorKind::PermissionDenied.into()),
            ended = serving => ended,
        }
    }

    /// Carries out the request that a node has sent to an address of this machine. Returns the link if it is free
    /// again.
    async fn answer(
        &self,
        request: TunnelRequest,
        mut link: Box<Link>,
        LinkEnds { node, local_address }: LinkEnds,
    ) -> io::Result<Option<Box<Link>>> {
        let mesh = self.refresh();
        if !mesh.nodes.contains_key(&node) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }

        let mut destination = match request {
            TunnelRequest::Connect { to: destination, .. } => destination,
            TunnelRequest::Wake(instance) => {
                let woken = local::wake(&self.heart, instance).await;
                request.respond(&mut link, woken).await?;
                return Ok(None);
            }
        };

        let ports = mesh.ports_of(self.dialer.tls()?.identity().node);
        if destination.inner_port.is_none() && !ports.is_some_and(|ports| ports.leads_to(destination.address.port())) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }

        destination.address.set_ip(local_address);
        let server = timeout(CONNECT_TIMEOUT, self.dialer.connect_plainly(destination)).await?;
        let server = request.respond(&mut link, server).await?;

        let mut client = Stream::Right(link);
        // The instance is on this machine, so its connection needs no probes.
        relay::carry(&mut client, Stream::Left(server)).await?;
        Ok(match client {
            Stream::Right(mut link) => link.end_frames().then_some(link),
            Stream::Left(_) => None,
        })
    }
}

/// The two ends of a link from another node.
#[derive(Clone, Copy)]
struct LinkEnds {
    /// The node that has connected.
    node: NodeId,
    /// The address of this machine to which it has connected.
    local_address: IpAddr,
}

/// The copy of the firewall rules. It ends with the input of `nft`.
#[derive(Default)]
struct HeldRules {
    nft: Option<Child>,
    /// The time at which the directory had last changed when it was loaded.
    loaded: Option<SystemTime>,
}

impl HeldRules {
    /// Loads the chains in the files of a directory, if they have changed.
    async fn update(&mut self, directory: &Path) -> io::Result<()> {
        if !rustix::process::geteuid().is_root() {
            return Ok(());
        }

        let nft = match &mut self.nft {
            Some(nft) => nft,
            empty @ None => {
                let nft = Command::new(find_tool("nft").ok_or(io::ErrorKind::NotFound)?)
                    .arg("--interactive")
                    .env("HOME", "/nonexistent")
                    .current_dir(directory)
                    .stdin(Stdio::piped())
                    .spawn()?;
                empty.insert(nft)
            }
        };

        let changed = fs::metadata(directory)?.modified()?;
        if self.loaded == Some(changed) && nft.try_wait()?.is_none() {
            return Ok(());
        }

        // Another change within the same tick of the clock would have the same time.
        let is_recent = changed.elapsed().is_ok_and(|age| age < POLL_INTERVAL / 10);
        self.loaded = if is_recent { None } else { Some(changed) };

        let table = format!("table inet paasmaker-held-{}", nft.id().unwrap_or_default());
        let line =
            format!("{table} {{ flags owner; }}; delete {table}; {table} {{ flags owner; include \"./*.nft\"; }}\n");
        nft.stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?.write_all(line.as_bytes()).await
    }
}
