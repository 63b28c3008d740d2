//! The addresses of this machine, and those of the veth pairs that lead from it to own networks.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

/// The start of the names of our interfaces on the machine.
pub(crate) const INTERFACE_PREFIX: &str = "pm-veth";

/// The addresses of all veth pairs, a /16. They are reserved for benchmarks, so no real network has them.
pub(crate) const SUBNET: Ipv4Addr = Ipv4Addr::new(198, 19, 0, 0);

/// The same for IPv6, a /64 of unique local addresses. With such a source, programs prefer IPv4.
pub(crate) const SUBNET_V6: Ipv6Addr = Ipv6Addr::new(0xfd70, 0x6173, 0x6d6b, 0, 0, 0, 0, 0);

/// The most addresses of a machine that the cluster stores. A server with one for each site has some dozens.
const ADDRESSES_MAX: usize = 1024;

/// The addresses at which other machines or own networks could reach this machine, apart from those of the pairs.
pub(crate) fn own_addresses() -> io::Result<BTreeSet<IpAddr>> {
    let interfaces = nix::ifaddrs::getifaddrs()?;
    let addresses = interfaces
        .filter(|interface| !interface.interface_name.starts_with(INTERFACE_PREFIX))
        .filter_map(|interface| {
            let address = interface.address?;
            let v4 = address
                .as_sockaddr_in()
                .map(|address| IpAddr::from(address.ip()));
            let v6 = address
                .as_sockaddr_in6()
                .map(nix::sys::socket::SockaddrIn6::ip);
            v4.or_else(|| {
                v6.filter(|ip| !ip.is_unicast_link_local())
                    .map(IpAddr::from)
            })
        });
    Ok(addresses
        .filter(|ip| !ip.is_loopback())
        .take(ADDRESSES_MAX)
        .collect())
}

/// True if the machine has a default route for IPv6. Looking it up sends nothing.
pub(crate) fn has_ipv6_route() -> bool {
    let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0));
    socket
        .and_then(|socket| socket.connect("[2001:db8::1]:9"))
        .is_ok()
}
