//! The heart's own tables of nftables. Each is replaced as a whole, in one transaction.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use common::digest::Digest;
use common::id::NodeId;
use common::mesh::{Mesh, RemoteTunnel, TunnelPorts};
use common::network::{self, Network};

use crate::machine::addresses::{INTERFACE_PREFIX, SUBNET, SUBNET_V6};
use crate::machine::tools::run_tool;

/// A version of IP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    V4,
    V6,
}

impl Family {
    /// The name of the family in nftables.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::V4 => "ip",
            Self::V6 => "ip6",
        }
    }
}

/// A table as it should be.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Table {
    /// The family and the name of the table.
    name: String,
    /// The chains of the table; empty if the table should not exist.
    chains: String,
}

impl Table {
    /// Closes the ports of instances.
    pub(super) fn ports(name: &str, ports: BTreeSet<u16>, admitted: &[Network]) -> Self {
        Self { name: name.to_owned(), chains: closing_chains("instances", ports, admitted) }
    }

    /// The table of a node without a tunnel.
    pub(crate) fn no_tunnel() -> Self {
        Self { name: "inet paasmaker-tunnel".to_owned(), chains: String::new() }
    }

    /// Closes the port of a node's tunnel to unknown machines. In an encrypted cluster, also redirects new connections
    /// to the instances of other machines into the tunnel.
    pub(crate) fn tunnel(mesh: &Mesh, node: NodeId, port: u16) -> Self {
        let mut rules = Vec::new();
        for RemoteTunnel { address, ports: TunnelPorts { tunnel, instances }, .. } in mesh.remote_tunnels(node) {
            let destination = format!("{} daddr {address} tcp dport", if address.is_ipv4() { "ip" } else { "ip6" });
            rules.push(format!(
                "{destination} {}-{} tcp dport != {tunnel} redirect to :{port}\n",
                instances.start(),
                instances.end()
            ));
        }

        let mut chains = vec![closing_chains("tunnel", [port].into(), &mesh.admitted)];
        // Open connections still need NAT, so turning encryption off skips the rules instead of removing them.
        let skipped = if mesh.is_encrypted { "tcp flags & (syn | ack) != syn" } else { "" };
        if !rules.is_empty()
            && (mesh.is_encrypted || run_tool("nft", &["list chain inet paasmaker-tunnel encrypt"], "").is_ok())
        {
            chains.push(format!(
                "chain encrypt {{ type nat hook output priority -100\n{skipped} return\n{}}}",
                rules.concat()
            ));
        }

        Self { chains: chains.concat(), ..Self::no_tunnel() }
    }

    /// Saves the chains in a file from which the tunnel loads its copy. A failure leaves no outdated file.
    pub(crate) fn save(&self, file: &Path) {
        let text = format!("{}\n", self.chains);
        if fs::read_to_string(file).is_ok_and(|saved| saved == text) {
            return;
        }

        let partial = file.with_extension("partial");
        let saved = fs::write(&partial, text).and_then(|()| fs::rename(&partial, file));
        // A node without a tunnel has no directory for the file.
        if let Err(error) = saved
            && error.kind() != io::ErrorKind::NotFound
        {
            let removed = host::remove_if_present(file);
            tracing::warn!(%error, ?removed, "could not protect the firewall's rules from a flush");
        }
    }

    /// Forwards the connections of own networks under the machine's address, and none into them.
    pub(super) fn own_networks(family: Family) -> Self {
        // The tunnel's copy has the chains of both families in one table.
        let (suffix, subnet) = match family {
            Family::V4 => ("", format!("{SUBNET}/16")),
            Family::V6 => ("6", format!("{SUBNET_V6}/64")),
        };

        let ip = family.name();
        let chains = format!(
            "chain outgoing{suffix} {{ type nat hook postrouting priority 100; {ip} saddr {subnet} masquerade; }}
             chain incoming{suffix} {{ type filter hook forward priority 0; \
             oifname \"{INTERFACE_PREFIX}*\" ct state new drop; }}"
        );
        Self { name: format!("{ip} paasmaker"), chains }
    }

    /// Keeps the machine from routing between these interfaces.
    pub(super) fn no_transit(family: Family, interfaces: &[&str]) -> Self {
        let quoted: Vec<String> = interfaces.iter().map(|name| format!("\"{name}\"")).collect();
        let interface_list = quoted.join(", ");

        // Packets within a bridge may pass this hook too.
        let rule = |name| format!("iifname {name} oifname != {name} oifname {{ {interface_list} }} drop\n");
        let rules: String = quoted.iter().map(rule).collect();

        Self {
            name: format!("{} paasmaker-transit", family.name()),
            chains: format!("chain forward {{ type filter hook forward priority 0\n{rules}}}"),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chains.is_empty()
    }

    /// Replaces or deletes the table, unless the kernel has this version. A firewall may have restored an older one.
    pub(crate) fn install(&self) -> io::Result<()> {
        let Self { name, chains } = self;
        let version = Digest::of(chains.as_bytes());
        let delete = format!("table {name}\ndelete table {name}\n");

        let script = match run_tool("nft", &[&format!("list chain {name} version")], "") {
            Ok(listing) if listing.contains(version.as_str()) => return Ok(()),
            Err(_) if self.is_empty() => return Ok(()),
            _ if self.is_empty() => delete,
            _ => format!("{delete}table {name} {{\n{chains}\nchain version {{ return comment \"{version}\"; }}\n}}\n"),
        };

        run_tool("nft", &["-f", "-"], &script).map(drop)
    }
}

/// Chains that drop new connections to these ports, except from this machine and the admitted networks.
///
/// They recognize connections by their first packet, so the machine need not track them.
fn closing_chains(name: &str, ports: BTreeSet<u16>, admitted: &[Network]) -> String {
    if ports.is_empty() || admitted.is_empty() {
        return String::new();
    }

    let accept =
        |source: String| format!("{} saddr {source} accept\n", if source.contains(':') { "ip6" } else { "ip" });
    let accepted: String = admitted.iter().map(ToString::to_string).map(accept).collect();
    let ports = network::list(&Vec::from_iter(ports));

    format!(
        "chain {name}-sources {{
            iifname lo accept
            iifname \"{INTERFACE_PREFIX}*\" ip daddr 127.0.0.1 accept
            {accepted}drop
        }}
        chain {name}-input {{
            type filter hook input priority -1
            tcp flags & (syn | ack) == syn tcp dport {{ {ports} }} jump {name}-sources
        }}\n"
    )
}
