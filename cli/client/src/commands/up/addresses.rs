//! Finds the public addresses of the servers of `pm up`, and tells the cluster.

use std::io::{self, IsTerminal as _};
use std::net::IpAddr;
use std::time::Duration;

use common::api::network::{PublicAddresses, SET_ADDRESSES};
use common::network::is_private;
use common::protocol::Feature;
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::server::Server;
use super::{ACTION, UpArguments};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::progress::write_stderr;

/// The longest wait for the DNS.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Finds an address of each family for each server: a given one, the one that `ssh` uses, or a public one of its own.
pub(super) async fn find(servers: &mut [Server<'_>], arguments: &UpArguments) -> CommandResult {
    if servers.len() > 1 && !arguments.public_address.is_empty() {
        return Err(CommandError::usage(ACTION, "--public-address is for a single server")
            .next("leave it out, and correct the addresses afterwards with `pm node address`"));
    }
    for server in servers {
        let mut found = resolve(server.host()).await;
        // A forwarded port, as to a virtual machine, says nothing about the server.
        found.retain(|address| !address.is_loopback());
        let is_guess = found.is_empty() || server.destination().is_none();
        if found.is_empty() {
            found = resolve(&server.facts.address).await;
        }
        found.extend(server.facts.outgoing.iter().filter(|address| !is_private(**address)));
        server.public = choose(&arguments.public_address, found);
        let may_ask = is_guess && server.facts.node.is_none() && arguments.public_address.is_empty();
        if let Some(own) = server.public.first().filter(|own| may_ask && is_private(**own)) {
            server.public = choose(&[ask(*own)?], server.public.clone());
        }
    }
    Ok(())
}

/// The best address of each family, IPv4 first: a given one, or else a public one. `ssh` may use a VPN.
fn choose(given: &[IpAddr], mut found: Vec<IpAddr>) -> Vec<IpAddr> {
    found.extend(given);
    found.sort_by_key(|address| (address.is_ipv6(), !given.contains(address), is_private(*address)));
    found.dedup_by_key(|address| address.is_ipv6());
    found
}

/// Asks for the public address of a machine that may be behind NAT.
fn ask(own: IpAddr) -> CommandResult<IpAddr> {
    if !io::stdin().is_terminal() {
        return Ok(own);
    }
    write_stderr(&format!(
        "The server's address {own} is private. If visitors reach it at another one, type that; otherwise, press Enter:"
    ));
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(|error| CommandError::file(ACTION, &error))?;
    match answer.trim() {
        "" => Ok(own),
        text => text.parse().map_err(|_| CommandError::usage(ACTION, format!("`{text}` is not an IP address"))),
    }
}

/// Records the addresses of nodes that have none, or were given some. The others keep theirs.
pub(super) async fn record(
    connection: &Connection,
    servers: &mut [Server<'_>],
    arguments: &UpArguments,
) -> CommandResult {
    let client = &connection.client;
    let (nodes, status) =
        tokio::try_join!(client.nodes(), client.cluster_status()).map_err(connection.failed(ACTION))?;
    for server in servers.iter_mut().filter(|_| status.protocol.supports(Feature::PublicAddresses)) {
        let facts = server.facts.node.as_ref();
        let Some(node) = nodes.iter().find(|node| facts.is_some_and(|facts| facts.id == node.id)) else {
            continue;
        };
        if node.public_addresses.is_empty() || !arguments.public_address.is_empty() {
            let body = PublicAddresses { addresses: server.public.clone() };
            connection.change(&SET_ADDRESSES, node.id, &body, SET_ADDRESSES.action).await?;
        } else {
            server.public.clone_from(&node.public_addresses);
        }
    }
    Ok(())
}

pub(super) async fn resolve(host: &str) -> Vec<IpAddr> {
    let found = timeout(LOOKUP_TIMEOUT, lookup_host((host, 0))).await;
    found.into_iter().flatten().flatten().map(|address| address.ip()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn given_addresses_come_before_public_ones_and_those_before_a_vpn() {
        let [vpn, ipv6, public, given] =
            ["100.64.0.1", "2001:db8::7", "203.0.113.7", "10.0.0.1"].map(|text| text.parse().unwrap());
        assert_eq!(choose(&[], vec![vpn, ipv6, public]), [public, ipv6]);
        assert_eq!(choose(&[given], vec![vpn, ipv6, public]), [given, ipv6]);
    }
}
