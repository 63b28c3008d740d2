//! The addresses of this machine, and of the veth pairs that connect it to the own networks of sandboxes.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::os::fd::OwnedFd;

use parking_lot::Mutex;
use rustix::io::Errno;
use rustix::net::AddressFamily;

/// The start of the names of our interfaces on the machine.
pub(crate) const INTERFACE_PREFIX: &str = "pm-veth";

/// The addresses of all veth pairs, a /16. They are reserved for benchmarks, so no real network has them.
pub(crate) const SUBNET: Ipv4Addr = Ipv4Addr::new(198, 19, 0, 0);

/// Their IPv6 addresses, a /64 of unique local addresses. With such a source, programs prefer IPv4.
pub(crate) const SUBNET_V6: Ipv6Addr = Ipv6Addr::new(0xfd70, 0x6173, 0x6d6b, 0, 0, 0, 0, 0);

/// The most addresses of a machine that the cluster stores. A server with an address for each site has some dozens.
const ADDRESSES_MAX: usize = 1024;

/// `RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR` of `linux/rtnetlink.h`.
const ADDRESS_GROUPS: u32 = 0x110;
/// The offsets of the family and of the first attribute's value in the kernel's report about an address.
const FAMILY_OFFSET: usize = 16;
const ADDRESS_OFFSET: usize = 28;

/// The addresses at which other machines or own networks could reach this machine, apart from those of the pairs.
///
/// Listing the interfaces takes long with hundreds of pairs, so the list is kept until the kernel reports a change.
pub(crate) fn own_addresses() -> io::Result<BTreeSet<IpAddr>> {
    static CACHE: Mutex<Option<(OwnedFd, BTreeSet<IpAddr>)>> = Mutex::new(None);
    let mut cache = CACHE.lock();
    cache.take_if(|(reports, _)| has_news(reports));
    if let Some((_, addresses)) = &*cache {
        return Ok(addresses.clone());
    }

    let reports = super::kernel::subscribe(None, ADDRESS_GROUPS);
    let addresses = list_addresses()?;
    *cache = reports.ok().map(|reports| (reports, addresses.clone()));
    Ok(addresses)
}

/// Reads the kernel's reports. Returns true if a report is not about a veth pair, or if reports were lost.
fn has_news(reports: &OwnedFd) -> bool {
    let mut report = [0; ADDRESS_OFFSET + size_of::<Ipv6Addr>()];
    loop {
        match rustix::io::read(reports, &mut report) {
            Err(Errno::AGAIN) => return false,
            Ok(_) if is_about_pair(&report) => {}
            Ok(_) | Err(_) => return true,
        }
    }
}

fn is_about_pair(report: &[u8]) -> bool {
    let address = &report[ADDRESS_OFFSET..];
    if u16::from(report[FAMILY_OFFSET]) == AddressFamily::INET.as_raw() {
        return address.starts_with(&SUBNET.octets()[..2]);
    }
    // Each pair also gets a link-local address.
    address.starts_with(&SUBNET_V6.octets()[..8]) || address.starts_with(&[0xfe, 0x80])
}

fn list_addresses() -> io::Result<BTreeSet<IpAddr>> {
    let addresses = nix::ifaddrs::getifaddrs()?
        .filter(|interface| !interface.interface_name.starts_with(INTERFACE_PREFIX))
        .filter_map(|interface| {
            let address = interface.address?;
            let v4 = address.as_sockaddr_in().map(|address| IpAddr::from(address.ip()));
            let v6 = address.as_sockaddr_in6().map(nix::sys::socket::SockaddrIn6::ip);
            v4.or_else(|| v6.filter(|ip| !ip.is_unicast_link_local()).map(IpAddr::from))
        })
        .filter(|ip| !ip.is_loopback())
        .take(ADDRESSES_MAX)
        .collect();
    Ok(addresses)
}

/// True if the machine has a default route for IPv6. Looking it up sends nothing.
pub(crate) fn has_ipv6_route() -> bool {
    UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).and_then(|socket| socket.connect("[2001:db8::1]:9")).is_ok()
}

#[cfg(test)]
mod tests {
    use nix::sched::{CloneFlags, unshare};
    use testing::{need, require};

    use super::*;
    use crate::machine::tools::run_tool;

    #[test]
    fn only_addresses_outside_of_the_pairs_are_news() {
        require(&[need::ROOT, need::IPROUTE]);
        unshare(CloneFlags::CLONE_NEWNET).unwrap();
        let reports = crate::machine::kernel::subscribe(None, ADDRESS_GROUPS).unwrap();
        let is_news = |address| {
            run_tool("ip", &["address", "add", address, "dev", "lo", "nodad"], "").unwrap();
            has_news(&reports)
        };

        assert!(!is_news("198.19.3.1/32") && !is_news("fd70:6173:6d6b::7/128"));
        assert!(is_news("192.0.2.1/32") && is_news("2001:db8::1/128"));
    }
}
