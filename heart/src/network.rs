//! The heart's part in the own networks of instances: it plans them, tells their forwarders where peers are now, and
//! keeps the machine masquerading their outgoing connections. `shim/network.rs` has the rest.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use common::assignment::Assignment;
use common::id::InstanceId;
use common::instance::{Failure, FailureCode};
use common::peers::{AssignedNetwork, Peer};
use rustix::process::geteuid;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::directories::{Directories, WorkDirectory};
use crate::execute::{Assignments, Shared};
use crate::failure::failure;
use crate::image::ContainedProcess;
use crate::sandbox::{Mount, Sandbox};
use crate::shim::{INTERFACE_PREFIX, Network, PeerListener, SUBNET, find_tool, run_tool};

/// The address before that of the first peer. Every address that starts with 127 is local.
const PEERS: Ipv4Addr = Ipv4Addr::new(127, 1, 0, 0);

/// The machine's list of name servers.
pub(crate) const NAME_SERVERS: &str = "/etc/resolv.conf";

/// The list of hostnames.
pub(crate) const HOSTS: &str = "/etc/hosts";

/// The time between checks whether a reload of the firewall has removed our table.
const TABLE_LOOK: Duration = Duration::from_secs(2);

/// The interval and the time limit of the wait for the types under `after`.
const AFTER_LOOK: Duration = Duration::from_millis(50);
const AFTER_PATIENCE: Duration = Duration::from_secs(15 * 60);

/// True if this machine has what own networks need.
pub(crate) fn is_possible() -> bool {
    let has = |name| find_tool(name).is_some();
    let has_tun = || {
        fs::File::options()
            .read(true)
            .write(true)
            .open("/dev/net/tun")
            .is_ok()
    };
    has("ip")
        && if geteuid().is_root() {
            has("nft")
        } else {
            has("pasta") && has_tun()
        }
}

/// True for the address of a peer inside of a sandbox.
pub(crate) fn is_peer(address: IpAddr) -> bool {
    matches!(address, IpAddr::V4(address) if address.to_bits() >> 16 == PEERS.to_bits() >> 16)
}

/// The ports of a process in its own network.
#[derive(Debug)]
pub(crate) struct OwnPorts {
    /// The allocated port, and the program's.
    pub(crate) forwarded: Option<(u16, u16)>,
    /// All ports on which the program may listen.
    pub(crate) all: Vec<u16>,
}

impl Shared {
    /// Gives a sandbox its own network. Blocks.
    pub(crate) fn add_network(
        &self,
        sandbox: &mut Sandbox,
        assigned: &AssignedNetwork,
        process: &ContainedProcess<'_>,
        ports: &OwnPorts,
    ) -> io::Result<()> {
        let (instance, directory) = (process.instance, process.directory);
        let listener = |(number, peer): (u32, &Peer)| PeerListener {
            address: Ipv4Addr::from_bits(PEERS.to_bits() + number),
            is_redirected: ports.all.contains(&peer.port)
                || assigned.tcp_ports.contains(&peer.port),
            peer: peer.clone(),
        };
        let peers: Vec<PeerListener> = (1..).zip(&assigned.peers).map(listener).collect();
        let mut hosts = format!(
            "127.0.0.1 localhost {}\n::1 ip6-localhost\n",
            assigned.names.join(" ")
        );
        for PeerListener { address, peer, .. } in &peers {
            writeln!(hosts, "{address} {}", peer.names.join(" ")).map_err(io::Error::other)?;
        }
        if sandbox.image.is_none() {
            hosts.push_str(&fs::read_to_string(HOSTS).unwrap_or_default());
        }
        sandbox
            .mounts
            .retain(|mount| mount.inside != Path::new(HOSTS));
        sandbox.mounts.push(mount_text(directory, HOSTS, &hosts)?);
        let node = *self.address.borrow();
        let listen = match node {
            _ if node.is_loopback() => node,
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        sandbox.network = Some(Network {
            incoming: ports
                .forwarded
                .map(|(allocated, own)| (SocketAddr::new(listen, allocated), own)),
            tcp_ports: assigned.tcp_ports.clone(),
            peers,
            peers_file: self.directories.peers_of(instance),
            name_servers: local_name_servers(),
            node,
            instance_ports: self.instance_ports,
        });
        // From then on, `follow` checks the table.
        if self.masquerades.get().is_none() {
            masquerade()?;
            self.masquerades.get_or_init(|| ());
        }
        Ok(())
    }

    /// Waits until the types under `after` have a ready instance.
    pub(crate) async fn wait_for_peers(
        &self,
        instance: InstanceId,
        network: &AssignedNetwork,
        cancelled: &CancellationToken,
    ) -> Result<(), Failure> {
        let (deadline, mut looks) = (
            Instant::now() + AFTER_PATIENCE,
            tokio::time::interval(AFTER_LOOK),
        );
        while cancelled.run_until_cancelled(looks.tick()).await.is_some() {
            let text = tokio::fs::read(self.directories.peers_of(instance))
                .await
                .unwrap_or_default();
            let peers: Vec<Peer> =
                serde_json::from_slice(&text).unwrap_or_else(|_| network.peers.clone());
            let is_awaited = |name: &&String| {
                network
                    .after
                    .iter()
                    .any(|awaited| awaited.as_str() == *name)
            };
            let absent = peers.iter().filter(|peer| peer.targets.is_empty());
            match absent
                .filter_map(|peer| peer.names.first())
                .find(is_awaited)
            {
                None => return Ok(()),
                Some(name) if Instant::now() > deadline => {
                    let text = format!(
                        "`{name}`, which it must start after, was not ready within 15 minutes"
                    );
                    return Err(failure(FailureCode::LaunchFailed, text));
                }
                Some(_) => {}
            }
        }
        Err(failure(FailureCode::Aborted, "the start was canceled"))
    }
}

/// Writes a text to a file that all users can read, and returns its mount at `inside`.
pub(crate) fn mount_text(directory: &WorkDirectory, inside: &str, text: &str) -> io::Result<Mount> {
    let path = directory
        .root()
        .join(Path::new(inside).file_name().unwrap_or_default());
    // Without root, the last run may have changed its mode.
    host::remove_if_present(&path)?;
    fs::write(&path, text)?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o644))?;
    Ok(Mount::read(path, inside))
}

fn local_name_servers() -> Vec<IpAddr> {
    let text = fs::read_to_string(NAME_SERVERS).unwrap_or_default();
    let servers = text.lines().filter_map(|line| {
        line.strip_prefix("nameserver")?
            .split_whitespace()
            .next()?
            .parse()
            .ok()
    });
    let mut servers: Vec<IpAddr> = servers.filter(IpAddr::is_loopback).collect();
    servers.sort();
    servers.dedup();
    servers
}

/// Makes the machine forward the connections of own networks under its address, and none into them. Blocks.
fn masquerade() -> io::Result<()> {
    const FORWARDING: &str = "/proc/sys/net/ipv4/ip_forward";
    if !geteuid().is_root() {
        return Ok(());
    }
    if run_tool("nft", &["list", "chain", "ip", "paasmaker", "outgoing"], "").is_err() {
        let table = format!(
            "table ip paasmaker\nflush table ip paasmaker\ntable ip paasmaker {{
                chain outgoing {{ type nat hook postrouting priority 100; ip saddr {SUBNET}/16 masquerade; }}
                chain incoming {{ type filter hook forward priority 0; oifname \"{INTERFACE_PREFIX}*\" ct state new drop; }}
            }}\n"
        );
        run_tool("nft", &["-f", "-"], &table)?;
    }
    if fs::read_to_string(FORWARDING)?.trim() == "0" {
        fs::write(FORWARDING, "1")?;
    }
    Ok(())
}

/// Keeps the files of peers and the firewall's table up to date, until the heart shuts down.
pub(crate) async fn follow(
    directories: Directories,
    mut assignments: Assignments,
    shutdown: CancellationToken,
) {
    let mut looks = tokio::time::interval(TABLE_LOOK);
    looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut written, mut last_error) = (None, None);
    loop {
        let is_look_due = tokio::select! {
            () = shutdown.cancelled() => return,
            Ok(()) = assignments.changed() => false,
            _ = looks.tick() => true,
        };
        let Some(wanted) = assignments.borrow_and_update().as_deref().map(peers_of) else {
            continue;
        };
        if wanted.is_empty() && written.as_ref() == Some(&wanted) {
            continue;
        }
        let (directories, before) = (directories.clone(), written.take());
        let update = tokio::task::spawn_blocking(move || {
            write_peers(&directories, &wanted, before.as_ref())?;
            if is_look_due && !wanted.is_empty() {
                masquerade()?;
            }
            Ok(wanted)
        });
        match update.await.map_err(io::Error::other).flatten() {
            Ok(wanted) => (written, last_error) = (Some(wanted), None),
            Err(error) if last_error.replace(error.kind()).is_none() => {
                tracing::warn!(%error, "could not update the networks of instances: trying again");
            }
            Err(_) => {}
        }
    }
}

type AllPeers = BTreeMap<InstanceId, Vec<Peer>>;

fn peers_of(assignment: &Assignment) -> AllPeers {
    let instances = assignment.instances.iter();
    instances
        .filter_map(|one| Some((one.id, one.network.as_ref()?.peers.clone())))
        .collect()
}

/// Writes the files that differ from `before`, and removes those of other instances.
fn write_peers(
    directories: &Directories,
    wanted: &AllPeers,
    before: Option<&AllPeers>,
) -> io::Result<()> {
    if before == Some(wanted) {
        return Ok(());
    }
    for (id, peers) in wanted
        .iter()
        .filter(|(id, peers)| before.and_then(|all| all.get(id)) != Some(peers))
    {
        let file = directories.peers_of(*id);
        fs::create_dir_all(directories.peers())?;
        fs::write(file.with_extension("partial"), serde_json::to_vec(peers)?)?;
        fs::rename(file.with_extension("partial"), file)?;
    }
    for entry in fs::read_dir(directories.peers()).into_iter().flatten() {
        let entry = entry?;
        let id = entry
            .file_name()
            .to_str()
            .and_then(|name| name.parse().ok());
        if id.is_none_or(|id| !wanted.contains_key(&InstanceId(id))) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
