//! Connects to instances by the shortest safe way. Routers, crons, forwarders and tunnels all use it.
//!
//! ```text
//! own network on this node   its forwarder hands over sockets that were created inside     `local`, `spares`
//! another machine            TLS to that node's tunnel, which dials there                  `tunnel`
//! otherwise                  TCP to the allocated port
//! ```
//! The dialer depends only on files in the node's data directory, so it works while the agent is dead.

mod link;
pub mod local;
mod spares;
mod transfer;
pub mod tunnel;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use common::id::InstanceId;
use common::mesh::Mesh;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::time::error::Elapsed;
use tokio::time::timeout;
use tokio_util::either::Either;

pub use self::link::Link;
pub use self::link::idle::IDLE_LIMIT;
use self::link::idle::{IdleLinks, ReturnAddress, TunnelAddress};
use self::spares::SpareSockets;
pub use self::transfer::copy;
use self::tunnel::TunnelRequest;
use crate::cached_file::CachedFile;
use crate::tls::{NodeIdentity, Tls};

/// The name of the mesh in the [`tunnel_directory`].
pub const MESH_FILE: &str = "mesh.json";

/// The time for the handshake of a tunnel whose machine responds. When encryption begins, all connections make their
/// handshakes at once.
const BUSY_TUNNEL_TIMEOUT: Duration = Duration::from_secs(10);

/// The wait for a reply on an idle link. After that, a new connection shows whether the machine is busy or dead.
const REUSE_TIMEOUT: Duration = Duration::from_millis(250);

/// A connection: `Left` without TLS, `Right` with TLS.
pub type Stream = Either<TcpStream, Box<Link>>;

/// The other end of a connection.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Destination {
    /// The address of the node, with the allocated port.
    pub address: SocketAddr,
    /// The instance, if the connection may bypass its forwarder.
    pub instance: Option<InstanceId>,
    /// A port in the instance's own network, for which the allocated port is no substitute. 0 means the port of the
    /// instance's type.
    pub inner_port: Option<u16>,
}

impl From<SocketAddr> for Destination {
    fn from(address: SocketAddr) -> Self {
        Self { address, instance: None, inner_port: None }
    }
}

/// Makes the connections of one node; cheap to clone. The default knows only plain TCP.
#[derive(Clone, Debug, Default)]
pub struct Dialer(Option<Arc<NodeFiles>>);

#[derive(Debug)]
struct NodeFiles {
    heart: PathBuf,
    mesh: CachedFile<Mesh>,
    /// Read once, because tunnels need no renewed certificate.
    tls: OnceLock<Tls>,
    links: IdleLinks,
    spares: SpareSockets,
}

/// The directory of the tunnel, next to the directory of any role.
pub fn tunnel_directory(role: &Path) -> PathBuf {
    role.with_file_name("tunnel")
}

impl Dialer {
    /// The dialer of the node that has a role in this directory.
    pub fn for_role(role: &Path) -> Self {
        Self(Some(Arc::new(NodeFiles {
            heart: role.with_file_name("heart"),
            mesh: CachedFile::new(tunnel_directory(role).join(MESH_FILE)),
            tls: OnceLock::new(),
            links: IdleLinks::default(),
            spares: SpareSockets::default(),
        })))
    }

    /// The current mesh, if the node has one.
    pub fn mesh(&self) -> Option<Arc<Mesh>> {
        self.0.as_ref()?.mesh.get()
    }

    /// The identity of the node.
    ///
    /// # Errors
    /// If the identity cannot be read.
    pub fn tls(&self) -> io::Result<&Tls> {
        let files = self.files()?;
        if let Some(tls) = files.tls.get() {
            return Ok(tls);
        }

        let identity = NodeIdentity::load(&files.heart.with_file_name("tls")).map_err(io::Error::other)?;
        let tls = Tls::new(identity.ok_or(io::ErrorKind::NotFound)?).map_err(io::Error::other)?;
        Ok(files.tls.get_or_init(|| tls))
    }

    /// Connects to an instance on any node. The caller limits the time.
    ///
    /// # Errors
    /// As for TCP: through a tunnel too, a connection is refused if the instance does not listen.
    pub async fn connect(&self, to: Destination) -> io::Result<Stream> {
        match self.find_tunnel(to)? {
            Some(tunnel) => Box::pin(self.ask(tunnel, TunnelRequest::connect(to))).await,
            None => self.connect_plainly(to).await.map(Either::Left),
        }
    }

    /// Like [`Self::connect`], within a time limit. A kernel accepts connections however busy its machine is, but a
    /// tunnel's handshake needs the processors of both machines. So the handshake gets more time once the other machine
    /// has responded.
    ///
    /// # Errors
    /// [`Elapsed`] if the time is up.
    pub async fn connect_within(&self, to: Destination, limit: Duration) -> Result<io::Result<Stream>, Elapsed> {
        let tunnel = match self.find_tunnel(to) {
            Ok(Some(tunnel)) => tunnel,
            Ok(None) => {
                return timeout(limit, async { self.connect_plainly(to).await.map(Either::Left) }).await;
            }
            Err(error) => return Ok(Err(error)),
        };

        Box::pin(async {
            let request = TunnelRequest::connect(to);
            if let Some(outcome) = self.ask_on_idle_link(tunnel, request).await {
                return Ok(outcome);
            }

            let socket = timeout(limit, TcpStream::connect(tunnel.address)).await?;
            timeout(BUSY_TUNNEL_TIMEOUT, async { self.ask_on_new_link(tunnel, request, socket?).await }).await
        })
        .await
    }

    /// Sends a request to a tunnel.
    async fn ask(&self, tunnel: TunnelAddress, request: TunnelRequest) -> io::Result<Stream> {
        if let Some(outcome) = self.ask_on_idle_link(tunnel, request).await {
            return outcome;
        }

        let socket = TcpStream::connect(tunnel.address).await?;
        self.ask_on_new_link(tunnel, request, socket).await
    }

    /// The outcome of a request; none if no idle link works.
    async fn ask_on_idle_link(&self, tunnel: TunnelAddress, request: TunnelRequest) -> Option<io::Result<Stream>> {
        // Starting an instance takes longer than the wait for a reply on an idle link.
        if matches!(request, TunnelRequest::Wake(_)) {
            return None;
        }

        let links = &self.files().ok()?.links;
        let sent = request.send(links.take(tunnel)?, ReturnAddress { pool: links.clone(), tunnel });
        let Ok(Ok(reply)) = timeout(REUSE_TIMEOUT, sent).await else {
            links.forget(tunnel);
            return None;
        };

        Some(reply.ok_or_else(|| io::ErrorKind::ConnectionRefused.into()))
    }

    async fn ask_on_new_link(
        &self,
        tunnel: TunnelAddress,
        request: TunnelRequest,
        socket: TcpStream,
    ) -> io::Result<Stream> {
        let link = tunnel::open(self.tls()?, tunnel.node, socket).await?;
        let return_address = ReturnAddress { pool: self.files()?.links.clone(), tunnel };
        let reply = request.send(link, return_address).await?;
        Ok(reply.ok_or(io::ErrorKind::ConnectionRefused)?)
    }

    /// The tunnel to a destination. `None` means that the destination is reached directly.
    fn find_tunnel(&self, to: Destination) -> io::Result<Option<TunnelAddress>> {
        let mesh = self.mesh().filter(|mesh| match (to.instance, to.inner_port) {
            (_, Some(_)) => true,
            (Some(_), None) => mesh.is_encrypted && !to.address.ip().is_loopback(),
            // An offered database may be on a node's machine, but not behind its tunnel.
            (None, None) => mesh.is_encrypted && mesh.leads_to(to.address),
        });

        // Routes can name a node a moment before the mesh does.
        if mesh.as_ref().is_some_and(|mesh| mesh.nodes.values().all(|node| node.address != to.address.ip())) {
            return Err(rustix::io::Errno::HOSTUNREACH.into());
        }

        self.tunnel_to(mesh.as_deref(), to.address)
    }

    /// Connects through a tunnel, whether or not the cluster demands that.
    ///
    /// # Errors
    /// As for TCP, and if no other machine has a tunnel at this address.
    pub async fn connect_encrypted(&self, to: SocketAddr) -> io::Result<Stream> {
        let tunnel = self.tunnel_to(self.mesh().as_deref(), to)?.ok_or(io::ErrorKind::HostUnreachable)?;
        self.ask(tunnel, TunnelRequest::connect(to.into())).await
    }

    /// Connects without a tunnel.
    ///
    /// # Errors
    /// As for TCP.
    pub async fn connect_plainly(&self, to: Destination) -> io::Result<TcpStream> {
        let inner_stream = match (&self.0, to.instance) {
            (Some(files), Some(instance)) => {
                let heart = &files.heart;
                let port = to.inner_port.unwrap_or(0);
                files.spares.connect(heart, instance, port).await.ok()
            }
            _ => None,
        };

        let stream = match inner_stream {
            Some(stream) => stream,
            None if to.inner_port.is_some() => return Err(io::ErrorKind::ConnectionRefused.into()),
            None => TcpStream::connect(to.address).await?,
        };
        stream.set_nodelay(true)?;
        Ok(stream)
    }

    /// Waits until an instance that may sleep is running, and postpones its sleep.
    ///
    /// # Errors
    /// If its agent is unreachable, or cannot start it.
    pub async fn wake(&self, instance: InstanceId, node: IpAddr) -> io::Result<()> {
        match self.tunnel_to(self.mesh().as_deref(), (node, 0).into())? {
            Some(tunnel) => Box::pin(self.ask(tunnel, TunnelRequest::Wake(instance))).await.map(drop),
            None => local::wake(&self.files()?.heart, instance).await,
        }
    }

    fn files(&self) -> io::Result<&NodeFiles> {
        Ok(self.0.as_deref().ok_or(io::ErrorKind::NotFound)?)
    }

    /// The tunnel for an address on another machine. If several nodes have had the address, the newest node is chosen.
    fn tunnel_to(&self, mesh: Option<&Mesh>, to: SocketAddr) -> io::Result<Option<TunnelAddress>> {
        let Some(mesh) = mesh else { return Ok(None) };

        let chosen = mesh
            .remote_tunnels(self.tls()?.identity().node)
            .filter(|remote| remote.address == to.ip())
            .max_by_key(|remote| (remote.ports.leads_to(to.port()), remote.node));
        Ok(chosen
            .map(|remote| TunnelAddress { node: remote.node, address: (remote.address, remote.ports.tunnel).into() }))
    }
}
