//! The heart's rules in the machine's firewall: they close the ports of instances, and let own networks out.
//!
//! The rules are in place before a process starts, and outlive the agent. The kernel reports each change of nftables,
//! so they return at once if a reload of the machine's firewall removes them. `tables` has our rules, and
//! `other_firewalls` the exceptions that ufw, Docker and firewalld need.

mod forwarding;
mod other_firewalls;
pub(crate) mod removal;
pub(crate) mod tables;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Once;
use std::time::Duration;

use common::assignment::Assignment;
use common::id::InstanceId;
use common::network::Network;
use nix::unistd::geteuid;
use node::dialer::tunnel_directory;
use parking_lot::Mutex;
use rustix::net::netlink;
use tokio::net::UdpSocket;
use tokio::sync::watch;

pub(crate) use self::tables::Family;
use self::tables::Table;
use crate::config::Config;
use crate::machine::addresses::has_ipv6_route;
use crate::machine::directories::Directories;
use crate::machine::kernel;
use crate::machine::tools::find_tool;

/// The bit of `NFNLGRP_NFTABLES`.
const NFTABLES_GROUP: u32 = 1 << 6;
/// The time between two checks without a reported change: the kernel reports none for sysctls and the old iptables.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The rules of one heart. Every method except `failure` blocks.
#[derive(Debug)]
pub(crate) struct Firewall {
    /// The name of the table for ports; none if the node is only for its own machine, as in `pm dev`.
    ports_table: Option<String>,
    /// The file with the boot ID and the machine's interfaces, if this heart has turned forwarding on.
    forwarding_record: PathBuf,
    /// The directory of the tunnel, which keeps a copy of the rules.
    tunnel: PathBuf,
    state: Mutex<FirewallState>,
    /// The families in which own networks are let out. A separate lock, so that a slow `firewall-cmd` does not delay
    /// ordinary instances.
    forwarded: Mutex<Vec<Family>>,
    failure: watch::Sender<Option<String>>,
}

#[derive(Debug, Default)]
struct FirewallState {
    admitted: Vec<Network>,
    /// Only these ports are closed, because other programs, even `sshd`, may listen in the same range.
    ports: BTreeMap<InstanceId, u16>,
    /// The table that was last seen in the kernel.
    installed: Option<Table>,
}

impl Firewall {
    pub(crate) fn new(config: &Config) -> Self {
        // Several agents on one machine have different ranges.
        let name = format!("inet paasmaker-ports-{}", config.ports.start());
        Self {
            ports_table: (!config.instance_address.is_loopback()).then_some(name),
            forwarding_record: Directories::new(config.data_dir.clone()).forwarding_record(),
            tunnel: tunnel_directory(&config.data_dir),
            state: Mutex::default(),
            forwarded: Mutex::default(),
            failure: watch::Sender::default(),
        }
    }

    /// The reason why the ports are not as the cluster wants them. Instances run anyway.
    pub(crate) fn failure(&self) -> watch::Receiver<Option<String>> {
        self.failure.subscribe()
    }

    /// Closes the port of an instance that is about to start.
    pub(crate) fn close(&self, instance: InstanceId, port: u16) {
        let mut state = self.state.lock();
        state.ports.insert(instance, port);
        self.apply_ports(&mut state);
    }

    /// Follows a new assignment, and forgets the ports of removed instances. `instances` lists the present instances.
    /// It is called under the lock, so that it includes every instance that [`close`](Self::close) has seen.
    pub(crate) fn update(
        &self,
        assignment: &Assignment,
        instances: impl FnOnce() -> BTreeMap<InstanceId, Option<u16>>,
    ) {
        let mut state = self.state.lock();
        state.ports = instances()
            .into_iter()
            .filter_map(|(id, reported_port)| {
                let port = state.ports.get(&id).copied().or(reported_port)?;
                Some((id, port))
            })
            .collect();
        state.admitted.clone_from(&assignment.admitted);

        self.apply_ports(&mut state);
    }

    /// Lets own networks out, from now on.
    pub(crate) fn masquerade(&self, family: Family) -> io::Result<()> {
        let mut forwarded = self.forwarded.lock();
        if !forwarded.contains(&family) && geteuid().is_root() {
            forwarding::apply(family, &self.forwarding_record, &self.tunnel)?;
            forwarded.push(family);
        }
        Ok(())
    }

    /// Lets the own networks of sandboxes connect out over IPv6 too, if the machine has IPv6. Returns true if they can
    /// use IPv6.
    pub(crate) fn offer_ipv6(&self) -> bool {
        static WARNING: Once = Once::new();
        let warn = |error: &io::Error| {
            WARNING
                .call_once(|| tracing::warn!(%error, "could not enable outgoing IPv6 for instances with their own network: they use only IPv4"));
        };

        has_ipv6_route() && self.masquerade(Family::V6).inspect_err(warn).is_ok()
    }

    /// Restores the rules that another program has removed.
    pub(crate) fn repair(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        // Forgetting the table makes `apply_ports` look for it in the kernel again.
        state.installed.take_if(|table| !table.is_empty());
        self.apply_ports(&mut state);
        drop(state);

        let forwarded = self.forwarded.lock().clone();
        forwarded.into_iter().try_for_each(|family| forwarding::apply(family, &self.forwarding_record, &self.tunnel))
    }

    fn apply_ports(&self, state: &mut FirewallState) {
        let Some(name) = &self.ports_table else {
            return;
        };

        let table = Table::ports(name, state.ports.values().copied().collect(), &state.admitted);
        table.save(&self.tunnel.join("ports.nft"));

        let failure = match obstacle() {
            Some(obstacle) if !geteuid().is_root() => {
                Some(format!("{obstacle}: close them with another firewall, and run `pm cluster firewall open`"))
            }
            Some(obstacle) => Some(obstacle.to_owned()),
            None if state.installed.as_ref() == Some(&table) => None,
            None => table.install().err().map(|error| error.to_string()),
        };

        state.installed = failure.is_none().then_some(table);
        let is_closing_wanted = !state.admitted.is_empty();
        self.failure.send_replace(if is_closing_wanted { failure } else { None });
    }
}

/// The reason why this process cannot change the firewall.
pub(crate) fn obstacle() -> Option<&'static str> {
    if geteuid().is_root() {
        find_tool("nft").is_none().then_some("it lacks nftables: run `pm runtime add network`")
    } else {
        Some("its agent is not root")
    }
}

/// The kernel's reports of changes in nftables. Without root, there are none.
pub(crate) struct RuleChanges(Option<UdpSocket>);

impl RuleChanges {
    pub(crate) fn subscribe() -> Self {
        let open = || {
            let socket = kernel::subscribe(Some(netlink::NETFILTER), NFTABLES_GROUP)?;
            // To the runtime, a netlink socket is a datagram socket like any other.
            UdpSocket::from_std(socket.into())
        };

        Self(
            open()
                .inspect_err(|error| tracing::debug!(%error, "could not watch the firewall: checking it at intervals"))
                .ok(),
        )
    }

    /// Waits for a change, and discards all reports so far.
    pub(crate) async fn next(&self) {
        let Some(socket) = &self.0 else {
            return std::future::pending().await;
        };

        // An error means that reports were lost, which is a change too.
        socket.recv(&mut [0]).await.ok();
        while socket.try_recv(&mut [0]).is_ok() {}
    }
}
