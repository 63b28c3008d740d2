//! A socket in LISTEN, and which connections it accepts.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

/// A socket in LISTEN.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Socket {
    /// The inode, as in the links in `/proc/<pid>/fd`.
    pub(super) inode: u64,
    /// The address that it has bound.
    pub(super) address: IpAddr,
    /// True for a socket on `::` that does not accept IPv4.
    pub(super) is_v6_only: bool,
}

impl Socket {
    /// True if the socket accepts connections to `target`. `is_local` says whether this machine has that address.
    ///
    /// If the machine lacks the address, it is translated on the way, for example by a cloud's gateway, to an unknown
    /// address, but never to loopback.
    pub(super) fn accepts(&self, target: IpAddr, is_local: bool) -> bool {
        let address = self.address.to_canonical();
        let target = target.to_canonical();
        match address {
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => target.is_ipv6() || !self.is_v6_only,
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => target.is_ipv4(),
            _ if is_local => address == target,
            _ => address.is_ipv4() == target.is_ipv4() && !address.is_loopback(),
        }
    }

    /// An address at which this machine itself reaches the socket; `target` if possible.
    pub(super) fn local_address(&self, target: IpAddr, is_local: bool) -> IpAddr {
        match self.address.to_canonical() {
            _ if is_local && self.accepts(target, is_local) => target,
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) if self.is_v6_only => Ipv6Addr::LOCALHOST.into(),
            address if address.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
            address => address,
        }
    }
}

/// True if this machine has the address.
pub fn is_local(address: IpAddr) -> bool {
    // This sends nothing, and takes no port that an application might need.
    UdpSocket::bind((address, 0)).is_ok() && !is_foreign(address)
}

/// True if the kernel does not list the address as this machine's. With `ip_nonlocal_bind`, which keepalived needs,
/// programs can bind other addresses too.
fn is_foreign(address: IpAddr) -> bool {
    if address.is_loopback() || address.is_unspecified() {
        return false;
    }
    // If the table is unreadable, trust the successful bind.
    match address.to_canonical() {
        IpAddr::V4(address) => fs::read_to_string("/proc/net/fib_trie").is_ok_and(|routes| !has_ipv4(&routes, address)),
        IpAddr::V6(address) => {
            fs::read_to_string("/proc/net/if_inet6").is_ok_and(|addresses| !has_ipv6(&addresses, address))
        }
    }
}

/// Looks for the local route of one of the machine's own addresses.
fn has_ipv4(routes: &str, address: Ipv4Addr) -> bool {
    let address = address.to_string();
    let mut is_in_leaf = false;
    routes.lines().map(str::trim).any(|line| {
        if let Some(leaf) = line.strip_prefix("|-- ") {
            is_in_leaf = leaf == address;
        }
        is_in_leaf && line == "/32 host LOCAL"
    })
}

fn has_ipv6(addresses: &str, address: Ipv6Addr) -> bool {
    let digits = format!("{:032x}", address.to_bits());
    addresses.lines().any(|line| line.starts_with(&digits))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(bound: &str, target: &str, is_local: bool, expected: bool) {
        let (text, is_v6_only) = match bound.strip_suffix(" only") {
            Some(text) => (text, true),
            None => (bound, false),
        };
        let socket = Socket { inode: 1, address: text.parse().unwrap(), is_v6_only };
        let accepts = socket.accepts(target.parse().unwrap(), is_local);
        assert_eq!(accepts, expected, "{bound} from {target}, local: {is_local}");
    }

    #[test]
    fn connections_reach_sockets_bound_to_their_address_or_a_wildcard() {
        for (bound, target, expected) in [
            ("0.0.0.0", "10.0.0.5", true),
            ("0.0.0.0", "fd00::5", false),
            ("::", "10.0.0.5", true),
            ("::", "fd00::5", true),
            (":: only", "10.0.0.5", false),
            (":: only", "fd00::5", true),
            ("10.0.0.5", "10.0.0.5", true),
            ("10.0.0.6", "10.0.0.5", false),
            // How Java binds an IPv4 address.
            ("::ffff:10.0.0.5", "10.0.0.5", true),
            ("127.0.0.1", "127.0.0.1", true),
            ("127.0.0.1", "10.0.0.5", false),
            ("::1", "127.0.0.1", false),
        ] {
            check(bound, target, true, expected);
        }
    }

    #[test]
    fn gateway_address_reaches_any_socket_except_loopback() {
        for (bound, expected) in [
            ("0.0.0.0", true),
            ("::", true),
            ("10.0.0.6", true),
            ("127.0.0.1", false),
            ("::ffff:127.0.0.1", false),
            ("fd00::6", false),
            (":: only", false),
        ] {
            check(bound, "203.0.113.5", false, expected);
        }
    }

    #[test]
    fn only_addresses_of_this_machine_count_as_local() {
        assert!(is_local(Ipv4Addr::LOCALHOST.into()));
        assert!(!is_local("192.0.2.1".parse().unwrap()));
    }

    #[test]
    fn addresses_are_found_in_the_tables_of_the_kernel() {
        let routes = "Main:
  +-- 0.0.0.0/0 3 0 5
     |-- 0.0.0.0
        /0 universe UNICAST
     +-- 10.0.0.0/30 2 0 2
        |-- 10.0.0.0
           /24 link UNICAST
        |-- 10.0.0.2
           /32 host LOCAL
     |-- 10.0.0.255
        /32 link BROADCAST
";
        for (address, expected) in
            [("10.0.0.2", true), ("10.0.0.0", false), ("10.0.0.20", false), ("10.0.0.255", false)]
        {
            assert_eq!(has_ipv4(routes, address.parse().unwrap()), expected);
        }
        let addresses = "fd000000000000000000000000000002 04 40 00 82     eth0\n";
        assert!(has_ipv6(addresses, "fd00::2".parse().unwrap()));
        assert!(!has_ipv6(addresses, "fd00::3".parse().unwrap()));
    }
}
