//! The heart's own tables of nftables. Each is replaced as a whole, in one transaction.

use std::collections::BTreeSet;
use std::io;

use common::digest::Digest;
use common::network::{self, Network};

use crate::machine::tools::run_tool;
use crate::process::shim::{INTERFACE_PREFIX, SUBNET};

/// A table as it should be.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Table {
    /// Its family and name.
    name: String,
    /// Its chains; empty if the table should not exist.
    chains: String,
}

impl Table {
    /// Drops new connections to these ports, except from this machine and the admitted networks.
    ///
    /// It recognizes them by their first packet, so the machine need not track connections.
    pub(super) fn ports(name: &str, ports: BTreeSet<u16>, admitted: &[Network]) -> Self {
        let accept = |source: String| {
            format!(
                "{} saddr {source} accept\n",
                if source.contains(':') { "ip6" } else { "ip" }
            )
        };
        let accepted: String = admitted
            .iter()
            .map(ToString::to_string)
            .map(accept)
            .collect();
        let ports = network::list(&Vec::from_iter(ports));
        let chains = format!(
            "chain sources {{ iifname lo accept\n{accepted}drop; }}
             chain input {{ type filter hook input priority -1; tcp flags & (syn | ack) == syn tcp dport {{ {ports} }} jump sources; }}"
        );
        Self {
            name: name.to_owned(),
            chains: if ports.is_empty() || admitted.is_empty() {
                String::new()
            } else {
                chains
            },
        }
    }

    /// Forwards the connections of own networks under the machine's address, and none into them.
    pub(super) fn own_networks() -> Self {
        let chains = format!(
            "chain outgoing {{ type nat hook postrouting priority 100; ip saddr {SUBNET}/16 masquerade; }}
             chain incoming {{ type filter hook forward priority 0; oifname \"{INTERFACE_PREFIX}*\" ct state new drop; }}"
        );
        Self {
            name: "ip paasmaker".to_owned(),
            chains,
        }
    }

    /// Keeps the machine from routing between these interfaces.
    pub(super) fn no_transit(interfaces: &[&str]) -> Self {
        let quoted: Vec<String> = interfaces
            .iter()
            .map(|name| format!("\"{name}\""))
            .collect();
        let all = quoted.join(", ");
        // Packets within a bridge may pass this hook too.
        let rule = |name| format!("iifname {name} oifname != {name} oifname {{ {all} }} drop\n");
        let rules: String = quoted.iter().map(rule).collect();
        Self {
            name: "ip paasmaker-transit".to_owned(),
            chains: format!("chain forward {{ type filter hook forward priority 0\n{rules}}}"),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chains.is_empty()
    }

    /// Replaces or deletes the table, unless the kernel has this version. A firewall may have restored an older one.
    pub(super) fn install(&self) -> io::Result<()> {
        let Self { name, chains } = self;
        let version = Digest::of(chains.as_bytes());
        let delete = format!("table {name}\ndelete table {name}\n");
        let script = match run_tool("nft", &[&format!("list chain {name} version")], "") {
            Ok(found) if found.contains(version.as_str()) => return Ok(()),
            Err(_) if self.is_empty() => return Ok(()),
            _ if self.is_empty() => delete,
            _ => format!(
                "{delete}table {name} {{\n{chains}\nchain version {{ return comment \"{version}\"; }}\n}}\n"
            ),
        };
        run_tool("nft", &["-f", "-"], &script).map(drop)
    }
}
