//! The links to tunnels that wait for their next connection.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::{self, ThreadId};
use std::time::Duration;

use common::id::NodeId;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::Link;

/// The time after which an idle link is closed. Firewalls forget a silent connection only after minutes.
pub const IDLE_LIMIT: Duration = Duration::from_secs(30);
/// The most idle links of one thread to one tunnel. Any more are left over from a burst.
const IDLE_MAX: usize = 128;
/// The time that an instance has to close a connection after its client has closed it.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A node, and the address of its tunnel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct TunnelAddress {
    pub(crate) node: NodeId,
    pub(crate) address: SocketAddr,
}

/// The idle links of a process. Each thread has its own, because each worker of a router has its own runtime.
#[derive(Clone, Debug, Default)]
pub(crate) struct IdleLinks(Arc<Mutex<LinksByThread>>);

type LinksByThread = HashMap<(ThreadId, TunnelAddress), Vec<IdleLink>>;

/// A link, and a channel that is closed by the end of its wait.
type IdleLink = (Link, oneshot::Sender<()>);

/// The pool and the tunnel to which a link returns after its connection has ended.
#[derive(Debug)]
pub(crate) struct ReturnAddress {
    pub(crate) pool: IdleLinks,
    pub(crate) tunnel: TunnelAddress,
}

impl IdleLinks {
    /// Takes the link that was used last.
    pub(crate) fn take(&self, tunnel: TunnelAddress) -> Option<Link> {
        let mut links_by_thread = self.0.lock();
        let (link, _) = links_by_thread.get_mut(&(thread::current().id(), tunnel))?.pop()?;
        Some(link)
    }

    /// Closes the links to a tunnel, because one of them has failed.
    pub(crate) fn forget(&self, tunnel: TunnelAddress) {
        self.0.lock().remove(&(thread::current().id(), tunnel));
    }

    /// Offers a link until it is taken, or has been idle for too long.
    async fn offer(&self, tunnel: TunnelAddress, link: Link) {
        let key = (thread::current().id(), tunnel);
        let (waiting, taken) = oneshot::channel();
        match self.0.lock().entry(key).or_default() {
            links if links.len() < IDLE_MAX => links.push((link, waiting)),
            _ => return,
        }

        if timeout(IDLE_LIMIT, taken).await.is_err()
            && let Some(links) = self.0.lock().get_mut(&key)
        {
            links.retain(|(_, waiting)| !waiting.is_closed());
        }
    }
}

impl ReturnAddress {
    /// Ends the connection that a link carries, and keeps the link if nothing is left unread.
    pub(crate) fn recycle(self, mut link: Link) {
        let Ok(runtime) = Handle::try_current() else {
            return;
        };

        runtime.spawn(async move {
            let closed = timeout(CLOSE_TIMEOUT, close(&mut link)).await;
            if matches!(closed, Ok(Ok(()))) && link.end_frames() {
                self.pool.offer(self.tunnel, link).await;
            }
        });
    }
}

/// Ends this direction, and waits for the next frame of the other direction.
async fn close(link: &mut Link) -> io::Result<()> {
    link.shutdown().await?;
    link.read(&mut [0]).await.map(drop)
}
