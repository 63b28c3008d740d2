//! Keeps a confined network away from the nodes and from the cloud's metadata.
//!
//! The rules are inside of the network, where the program cannot change them, and where neither the agent's death nor a
//! reload of the machine's firewall affects them. An open port on the node's loopback interface leads to the relay.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use common::isolation::Boundary;
use futures_util::future::join_all;
use node::CachedFile;
use parking_lot::Mutex;
use tokio::net::lookup_host;
use tokio::time::{Instant, timeout};

use super::NetnsThread;
use super::pace::Pace;
use crate::machine::addresses::{SUBNET, SUBNET_V6};
use crate::machine::listening::RELAY;
use crate::machine::tools::run_tool;
use crate::sandbox::network::Confined;

/// The shortest time between two looks at the node's file.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two lookups of the names of offered servers.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);
/// How long a DNS lookup may delay a start. A name matters only if it resolves to a node.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Link-local addresses with the metadata of most clouds, the metadata of Alibaba and Azure, and multicast addresses.
const CLOSED_V4: &str = "169.254.0.0/16, 100.100.100.200, 168.63.129.16, 0.0.0.0/8, 224.0.0.0/3";
/// The link-local and multicast addresses of IPv6, and the metadata of AWS, Google, Oracle, Scaleway and Linode.
const CLOSED_V6: &str =
    "fe80::/10, ff00::/8, fd00:ec2::254, fd20:ce::254, fd00:c1::a9fe:a9fe, fd00:42::42, fd00:a9fe:a9fe::1";

/// The addresses of each offered server.
type ServerAddresses = BTreeMap<String, Vec<SocketAddr>>;

/// The boundary of one network.
pub(super) struct BoundaryKeeper {
    confined: Confined,
    netns: NetnsThread,
    file: CachedFile<Boundary>,
    /// The boundary that the kernel has.
    installed: Mutex<Option<Boundary>>,
}

impl BoundaryKeeper {
    /// Installs the rules, and keeps them up to date. The program must not start if this fails.
    pub(super) async fn start(confined: &Confined, netns: &NetnsThread, pace: Pace) -> io::Result<Arc<Self>> {
        let keeper = Arc::new(Self {
            confined: confined.clone(),
            netns: netns.clone(),
            file: CachedFile::new(confined.boundary_file.clone()),
            installed: Mutex::default(),
        });

        let mut servers = ServerAddresses::new();
        keeper.look_up(&mut servers).await;
        keeper.update(&servers).await?;
        tokio::spawn(Arc::clone(&keeper).follow(servers, pace));
        Ok(keeper)
    }

    /// True if the program may reach this address on the node's loopback interface.
    pub(super) fn leads_to_node(&self, address: SocketAddr) -> bool {
        let installed = self.installed.lock();
        address.ip().is_loopback() && installed.as_ref().is_some_and(|boundary| boundary.open.contains(&address))
    }

    async fn follow(self: Arc<Self>, mut servers: ServerAddresses, mut pace: Pace) {
        let mut next_lookup = Instant::now() + LOOKUP_INTERVAL;
        loop {
            pace.wait(POLL_INTERVAL).await;
            if next_lookup <= Instant::now() {
                self.look_up(&mut servers).await;
                next_lookup = Instant::now() + LOOKUP_INTERVAL;
            }
            // After a failure, the last rules stay, and the next round tries again.
            if self.update(&servers).await.is_err() {
                pace.repeat();
            }
        }
    }

    /// Looks up the offered servers. A name keeps its last addresses if that fails.
    async fn look_up(&self, servers: &mut ServerAddresses) {
        let lookups = self.confined.offered_servers.iter().cloned().map(|name| async move {
            let addresses = timeout(LOOKUP_TIMEOUT, lookup_host(name.clone())).await;
            Some((name, addresses.ok()?.ok()?.collect()))
        });
        servers.extend(join_all(lookups).await.into_iter().flatten());
    }

    async fn update(&self, servers: &ServerAddresses) -> io::Result<()> {
        let node_boundary =
            self.file.get().ok_or_else(|| io::Error::other("the addresses of the cluster are unknown"))?;
        let mut wanted = Boundary::clone(&node_boundary);
        wanted.open.extend(servers.values().flatten());
        wanted.open.retain(|open| !open.ip().is_loopback() || !self.confined.own_ports.contains(&open.port()));

        if self.installed.lock().as_ref() != Some(&wanted) {
            let rules = rules(&wanted);
            self.netns.run(move || run_tool("nft", &["-f", "-"], &rules)).await?;
            *self.installed.lock() = Some(wanted);
        }
        Ok(())
    }
}

/// The commands of `nft` that replace the table. Connections to peers have been redirected before the filter.
///
/// Established connections get no shortcut, because a new boundary must also cut the connections that it forbids.
fn rules(boundary: &Boundary) -> String {
    let open = |is_wanted: fn(&IpAddr) -> bool| -> Vec<String> {
        boundary
            .open
            .iter()
            .filter(|open| is_wanted(&open.ip()))
            .map(|open| format!("{} . {}", open.ip(), open.port()))
            .collect()
    };
    let closed = |is_wanted: fn(&IpAddr) -> bool| -> Vec<String> {
        boundary.closed.iter().copied().filter(is_wanted).map(|ip| ip.to_string()).collect()
    };
    // An empty set is a syntax error.
    let rule = |key: &str, elements: Vec<String>, action: &str| match elements.as_slice() {
        [] => String::new(),
        elements => format!("{key} {{ {} }} {action}", elements.join(", ")),
    };

    let to_node =
        rule("ip daddr . tcp dport", open(|ip| ip.is_ipv4() && ip.is_loopback()), &format!("dnat ip to {RELAY}"));
    let open_v4 = rule("meta l4proto { 6, 17 } ip daddr . th dport", open(IpAddr::is_ipv4), "accept");
    let open_v6 = rule("meta l4proto { 6, 17 } ip6 daddr . th dport", open(IpAddr::is_ipv6), "accept");
    let nodes_v4 = rule("ip daddr", closed(IpAddr::is_ipv4), "goto closed");
    let nodes_v6 = rule("ip6 daddr", closed(IpAddr::is_ipv6), "goto closed");

    format!(
        "table inet paasmaker-boundary
        delete table inet paasmaker-boundary
        table inet paasmaker-boundary {{
            chain closed {{
                {open_v4}
                {open_v6}
                meta l4proto 6 reject with tcp reset
                drop
            }}
            chain loopback {{
                type nat hook output priority -100
                {to_node}
            }}
            chain output {{
                type filter hook output priority 0
                oif lo accept
                ct status dnat accept
                ip daddr {{ {SUBNET}/16, {CLOSED_V4} }} goto closed
                ip6 daddr {{ {SUBNET_V6}/64, {CLOSED_V6} }} goto closed
                {nodes_v4}
                {nodes_v6}
            }}
            chain input {{
                type filter hook input priority 0
                iif != lo meta nfproto ipv6 ct state new,invalid drop
            }}
        }}\n"
    )
}
