//! Lets the kernel carry the connections from an own network to managed servers on the same machine.
//!
//! A path exists only while its server listens, and the machine's firewall lets it through. At other times, new
//! connections reach the relay, which waits for the server. Open connections are not affected.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use common::peers::Peer;
use tokio::net::TcpListener;
use tokio::time::{Instant, timeout};

use super::NetnsThread;
use crate::machine::listening::{PEERS, has_listener};
use crate::process::shim::interfaces;

/// The address of the path that tests the firewall. It leads to the forwarder, because servers log empty connections.
const PROBE: SocketAddrV4 = SocketAddrV4::new(PEERS, 1);
/// The time between two tests of the firewall.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The kernel connects within microseconds, unless it drops the packet.
const PROBE_TIMEOUT: Duration = Duration::from_millis(50);

/// The direct paths of one own network.
pub(super) struct DirectPaths {
    netns: NetnsThread,
    /// Each address inside, with its port on the machine.
    installed: Vec<(SocketAddrV4, u16)>,
    probe_listener: Option<TcpListener>,
    next_probe: Instant,
    is_passable: bool,
}

impl DirectPaths {
    pub(super) fn new(netns: NetnsThread) -> Self {
        Self {
            netns,
            installed: Vec::new(),
            probe_listener: None,
            next_probe: Instant::now(),
            is_passable: false,
        }
    }

    /// Opens and closes paths. After a failure, the next call tries again.
    pub(super) async fn update(&mut self, peers: &[(Ipv4Addr, Peer)]) {
        let local = peers.iter().filter_map(|(address, peer)| {
            Some((SocketAddrV4::new(*address, peer.port), peer.local_port?))
        });
        let mut wanted: Vec<_> = local
            .filter(|(_, port)| has_listener(*port).unwrap_or(false))
            .collect();
        if !wanted.is_empty() && self.next_probe <= Instant::now() {
            self.is_passable = self.probe().await.is_ok();
            self.next_probe = Instant::now() + PROBE_INTERVAL;
        }
        wanted.retain(|_| self.is_passable);
        if wanted != self.installed {
            let paths = wanted.clone();
            if self
                .netns
                .run(move || interfaces::set_paths("servers", &paths))
                .await
                .is_ok()
            {
                self.installed = wanted;
            }
        }
    }

    async fn probe(&mut self) -> io::Result<()> {
        let listener = match &mut self.probe_listener {
            Some(listener) => listener,
            empty @ None => {
                let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
                let path = (PROBE, listener.local_addr()?.port());
                self.netns
                    .run(move || interfaces::set_paths("probe", &[path]))
                    .await?;
                empty.insert(listener)
            }
        };
        let socket = self.netns.socket(PROBE.into()).await?;
        // A reset leaves no socket behind for a minute.
        socket2::SockRef::from(&socket).set_linger(Some(Duration::ZERO))?;
        let connected = async { tokio::try_join!(socket.connect(PROBE.into()), listener.accept()) };
        timeout(PROBE_TIMEOUT, connected).await?.map(drop)
    }
}
