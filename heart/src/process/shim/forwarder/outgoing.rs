//! Connections from an own network to the names of its peers.
//!
//! Each peer has an address that stays the same. A rule leads all its ports to one listener, which looks up the
//! current instances for each connection.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use common::application::renewal;
use common::peers::Peer;
use node::CachedFile;
use node::dialer::{Destination, Dialer, Stream};
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::watch;
use tokio::time::timeout;

use super::NetnsThread;
use super::boundary::BoundaryKeeper;
use super::direct::DirectPaths;
use super::pace::{Activity, Pace};
use crate::machine::listening::{RELAY, peer_addresses};
use crate::process::shim::{interfaces, relay};
use crate::sandbox::network::Network;

/// The longest wait for a peer that is starting or moving.
const PEER_TIMEOUT: Duration = Duration::from_secs(60);
/// The time limit for one target to accept a connection.
const TARGET_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait for a heart that should wake an instance. Its agent may be frozen while the instance runs.
const WAKE_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before another attempt to connect, and the shortest between two looks at databases that can fail over or restart.
const SHORT_DELAY: Duration = Duration::from_millis(100);
/// The shortest pause between two looks at other peers.
const LONG_DELAY: Duration = Duration::from_secs(1);
/// The line after which `/etc/hosts` has the peers that appeared after the start.
const ADDED_HOSTS: &str = "\n# Other applications\n";

/// The peers of an own network.
struct Peers {
    /// In the order of their addresses. One that is no longer allowed keeps only its names.
    all: watch::Sender<Vec<Peer>>,
    file: CachedFile<Vec<Peer>>,
    dialer: Dialer,
    /// A number by which connections take turns among the instances.
    rotation: AtomicUsize,
    /// The boundary of a confined network.
    boundary: Option<Arc<BoundaryKeeper>>,
}

pub(super) async fn start(network: &Network, netns: &NetnsThread, activity: Activity) -> io::Result<()> {
    let pace = activity.pace();
    let boundary = match &network.confined {
        Some(confined) => Some(BoundaryKeeper::start(confined, netns, activity.pace()).await?),
        None => None,
    };
    let peers = Arc::new(Peers {
        boundary,
        all: watch::Sender::new(network.peers.iter().map(|one| one.peer.clone()).collect()),
        file: CachedFile::new(network.peers_file.clone()),
        dialer: Dialer::for_role(&network.heart),
        rotation: AtomicUsize::new(std::process::id() as usize),
    });
    let addresses: Vec<SocketAddr> = match netns.run(interfaces::install_rules).await {
        Ok(()) => vec![RELAY.into()],
        Err(error) if network.has_veth || network.peers.iter().any(|one| one.is_redirected) => {
            return Err(error);
        }
        // Without root, nftables is optional. Then each peer has only its usual port.
        Err(_) => network.peers.iter().map(|one| (one.address, one.peer.port).into()).collect(),
    };
    for address in addresses {
        let (listener, peers) = (netns.listen(address).await?, Arc::clone(&peers));
        tokio::spawn(async move {
            relay::serve(|| listener.accept(), |client| Arc::clone(&peers).forward(client)).await;
        });
    }
    let mut direct = network.has_veth.then(|| DirectPaths::new(netns.clone(), network.node));
    // The first connections of a program often last as long as it does.
    if let Some(direct) = &mut direct {
        direct.update(&peers.current()).await;
    }
    tokio::spawn(peers.follow(direct, (network.directory.join("hosts"), network.peers.len()), pace));
    Ok(())
}

impl Peers {
    /// Takes over the changes in the heart's file.
    fn refresh(&self) {
        let Some(listed) = self.file.get() else {
            return;
        };
        self.all.send_if_modified(|all| {
            let merged = merge(all, &listed);
            std::mem::replace(all, merged) != *all
        });
    }

    fn current(&self) -> Vec<(Ipv4Addr, Peer)> {
        self.refresh();
        peer_addresses().zip(self.all.borrow().iter().cloned()).collect()
    }

    /// Keeps the direct paths up to date, and the names of all peers after the first `named` ones.
    async fn follow(
        self: Arc<Self>,
        mut direct: Option<DirectPaths>,
        (hosts, named): (PathBuf, usize),
        mut pace: Pace,
    ) {
        let mut written = named;
        loop {
            let all = self.current();
            // After a failure, the next round tries again.
            if all.len() > written && add_hosts(&hosts, &all[named..]).is_ok() {
                written = all.len();
            }
            if let Some(direct) = &mut direct
                && !direct.update(&all).await
            {
                pace.repeat();
            }
            let is_urgent = all.iter().any(|(_, peer)| peer.fails_over || peer.local_port.is_some());
            pace.wait(if is_urgent { SHORT_DELAY } else { LONG_DELAY }).await;
        }
    }

    async fn forward(self: Arc<Self>, client: TcpStream) -> io::Result<()> {
        let wanted = relay::original_destination(&client)?;
        if self.boundary.as_ref().is_some_and(|boundary| boundary.leads_to_node(wanted)) {
            let server = TcpStream::connect(wanted).await.map(Stream::Left);
            return relay::join(Stream::Left(client), server).await;
        }
        self.refresh();
        let mut changes = self.all.subscribe();
        let index = peer_addresses().take(changes.borrow().len()).position(|address| address == wanted.ip());
        let index = index.ok_or(io::ErrorKind::NotFound)?;
        let peer = changes.borrow().get(index).cloned().unwrap_or_default();
        // If the machine of an old primary is dead, its clients would wait for many minutes.
        let is_outdated =
            |all: &Vec<Peer>| all[index].port == 0 || peer.fails_over && all[index].targets != peer.targets;
        let forwarding = async {
            let connected =
                timeout(PEER_TIMEOUT, self.connect(index, wanted.port())).await.map_err(io::Error::from).flatten();
            let target = connected.as_ref().ok().map(|(_, target)| *target);
            tokio::select! {
                ended = relay::join(Stream::Left(client), connected.map(|(server, _)| server)) => ended,
                Some(()) = self.keep_awake(&peer, target) => Ok(()),
            }
        };
        tokio::select! {
            ended = forwarding => ended,
            _ = changes.wait_for(is_outdated) => Ok(()),
        }
    }

    /// Connects to a port of one of a peer's current targets, and waits if none accepts.
    async fn connect(&self, index: usize, port: u16) -> io::Result<(Stream, Destination)> {
        let rotation = self.rotation.fetch_add(1, Ordering::Relaxed);
        loop {
            let peer = self.all.borrow()[index].clone();
            if port != peer.port && !peer.has_all_ports {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            let mut targets = destinations(&peer, port).await;
            if !peer.instances.is_empty() {
                targets.rotate_left(rotation % peer.instances.len());
            }
            for target in targets {
                self.wake(&peer, target).await;
                if let Ok(Ok(stream)) = timeout(TARGET_TIMEOUT, self.dialer.connect(target)).await {
                    return Ok((stream, target));
                }
            }
            host::delay(SHORT_DELAY).await;
            self.refresh();
        }
    }

    async fn wake(&self, peer: &Peer, target: Destination) {
        if let Some(instance) = peer.sleep.and(target.instance) {
            // An instance stays awake while its agent is dead, so a connection is tried in any case.
            drop(timeout(WAKE_TIMEOUT, self.dialer.wake(instance, target.address.ip())).await);
        }
    }

    /// Keeps the target of an open connection awake. Returns only if it never sleeps.
    async fn keep_awake(&self, peer: &Peer, target: Option<Destination>) -> Option<()> {
        loop {
            host::delay(renewal(peer.sleep?).duration()).await;
            self.wake(peer, target?).await;
        }
    }
}

/// The `listed` peers, each at the position that it has among the `known` ones. A service and a type can have the
/// same names, so each is matched only once.
fn merge(known: &[Peer], listed: &[Peer]) -> Vec<Peer> {
    let mut rest = listed.to_vec();
    let mut merged: Vec<Peer> = known
        .iter()
        .map(|old| match rest.iter().position(|new| new.names == old.names) {
            Some(index) => rest.remove(index),
            None => Peer { names: old.names.clone(), ..Peer::default() },
        })
        .collect();
    merged.append(&mut rest);
    merged
}

async fn destinations(peer: &Peer, port: u16) -> Vec<Destination> {
    let mut all: Vec<Destination> = peer
        .instances
        .iter()
        .map(|one| Destination {
            address: SocketAddr::new(one.node, one.port.unwrap_or(0)),
            instance: Some(one.id),
            inner_port: (port != peer.port || one.port.is_none()).then_some(port),
        })
        .collect();
    if all.is_empty() {
        for target in &peer.targets {
            all.extend(lookup_host(target).await.into_iter().flatten().map(Destination::from));
        }
    }
    all
}

/// Adds names to the sandbox's `/etc/hosts`. It is mounted and in use, so it is neither replaced nor emptied.
fn add_hosts(path: &std::path::Path, added: &[(Ipv4Addr, Peer)]) -> io::Result<()> {
    let old = fs::read_to_string(path)?;
    let lines: Vec<String> =
        added.iter().map(|(address, peer)| format!("{address} {}\n", peer.names.join(" "))).collect();
    let text = [old.split(ADDED_HOSTS).next().unwrap_or_default(), ADDED_HOSTS, &lines.concat()].concat();
    let mut file = File::options().write(true).open(path)?;
    file.write_all(text.as_bytes())?;
    file.set_len(text.len() as u64)
}
