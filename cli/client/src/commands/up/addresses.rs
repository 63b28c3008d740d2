//! Finds the public addresses of the servers of `pm up`, and tells the cluster.

use std::io::{self, IsTerminal as _};
use std::net::IpAddr;
use std::time::Duration;

use common::api::network::{PublicAddresses, SET_ADDRESSES};
use common::network::is_private;
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::server::Server;
use super::{ACTION, UpArguments};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::progress::write_stderr;

/// The longest wait for the DNS.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Finds an IPv4 and an IPv6 address for each server: from the arguments, the address that `ssh` uses, or a public
/// address of the server itself.
pub(super) async fn find(servers: &mut [Server<'_>], arguments: &UpArguments) -> CommandResult {
    if servers.len() > 1 && !arguments.public_address.is_empty() {
        return Err(CommandError::usage(ACTION, "--public-address is for a single server")
            .next("leave it out, and correct the addresses afterwards with `pm node address`"));
    }

    for server in servers {
        let mut candidates = resolve(server.host()).await;
        // A forwarded port, as to a virtual machine, says nothing about the server.
        candidates.retain(|address| !address.is_loopback());
        let is_guess = candidates.is_empty() || server.destination().is_none();
        if candidates.is_empty() {
            candidates = resolve(&server.facts.address).await;
        }
        candidates.extend(server.facts.outgoing.iter().filter(|address| !is_private(**address)));
        server.public_addresses = choose(&arguments.public_address, candidates);

        let may_ask = is_guess && server.facts.node.is_none() && arguments.public_address.is_empty();
        if may_ask
            && let Some(&address) = server.public_addresses.first()
            && is_private(address)
        {
            server.public_addresses = choose(&[ask(address)?], server.public_addresses.clone());
        }
    }
    Ok(())
}

/// The best address of each family, IPv4 first. Given addresses are best, and then public addresses, because `ssh` may
/// use a VPN.
fn choose(given: &[IpAddr], mut candidates: Vec<IpAddr>) -> Vec<IpAddr> {
    candidates.extend(given);
    candidates.sort_by_key(|address| (address.is_ipv6(), !given.contains(address), is_private(*address)));
    candidates.dedup_by_key(|address| address.is_ipv6());
    candidates
}

/// Asks for the public address of a machine that may be behind NAT.
fn ask(private_address: IpAddr) -> CommandResult<IpAddr> {
    if !io::stdin().is_terminal() {
        return Ok(private_address);
    }

    write_stderr(&format!(
        "The server's address {private_address} is private. If visitors reach it at another one, type that; \
         otherwise, press Enter:"
    ));
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(|error| CommandError::file(ACTION, &error))?;
    match answer.trim() {
        "" => Ok(private_address),
        text => text.parse().map_err(|_| CommandError::usage(ACTION, format!("`{text}` is not an IP address"))),
    }
}

/// Records the public addresses of nodes. Existing addresses are only replaced if `--public-address` is given.
pub(super) async fn record(
    connection: &Connection,
    servers: &mut [Server<'_>],
    arguments: &UpArguments,
) -> CommandResult {
    let nodes = connection.nodes(ACTION).await?;

    for server in servers {
        let facts = server.facts.node.as_ref();
        let Some(node) = nodes.iter().find(|node| facts.is_some_and(|facts| facts.id == node.id)) else {
            continue;
        };
        if node.public_addresses.is_empty() || !arguments.public_address.is_empty() {
            let body = PublicAddresses { addresses: server.public_addresses.clone() };
            connection.change(&SET_ADDRESSES, node.id, &body, SET_ADDRESSES.action).await?;
        } else {
            server.public_addresses.clone_from(&node.public_addresses);
        }
    }
    Ok(())
}

/// The addresses of a host; none if the lookup fails or times out.
pub(super) async fn resolve(host: &str) -> Vec<IpAddr> {
    let lookup = timeout(LOOKUP_TIMEOUT, lookup_host((host, 0))).await;
    lookup.into_iter().flatten().flatten().map(|address| address.ip()).collect()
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
