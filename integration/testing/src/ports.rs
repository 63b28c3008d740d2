//! Ports that no other test on the machine uses.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::{Range, RangeInclusive};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{self, UnixDatagram};

/// Ports in one range: more than the instances of any test.
const PORTS_PER_RANGE: u16 = 64;
/// The first ports of ranges. They avoid the default range of a real `pm dev`, and Linux's ephemeral range.
const FIRST_PORTS: [Range<u16>; 2] = [10_000..20_000 - PORTS_PER_RANGE, 24_000..32_768 - PORTS_PER_RANGE];

/// A loopback address that belongs to this test until it ends, also while its server is not running.
///
/// # Panics
/// If no port is free.
pub fn reserved_address() -> SocketAddr {
    let reservation = host::port::Reservation::new((Ipv4Addr::LOCALHOST, 0).into()).expect("a port is free");
    Box::leak(Box::new(reservation)).address()
}

/// A reserved range of ports.
#[derive(Debug)]
pub struct PortRange {
    ports: RangeInclusive<u16>,
    /// Unlike a lock file, an abstract socket works for every user, and leaves nothing behind.
    _lock: UnixDatagram,
}

impl PortRange {
    /// Reserves a free range.
    ///
    /// # Errors
    /// If all ranges are in use.
    pub fn take() -> io::Result<Self> {
        let mut first_ports: Vec<u16> =
            FIRST_PORTS.into_iter().flat_map(|ports| ports.step_by(PORTS_PER_RANGE.into())).collect();
        // Start at a range that depends on the process, so that ports are not reused immediately.
        let start = std::process::id() as usize % first_ports.len();
        first_ports.rotate_left(start);

        first_ports
            .into_iter()
            .find_map(Self::starting_at)
            .ok_or_else(|| io::Error::other("all port ranges are in use"))
    }

    /// Reserves the range that begins at a port, for data that was recorded with these ports. None while it is in use.
    pub fn starting_at(first: u16) -> Option<Self> {
        let name = net::SocketAddr::from_abstract_name(format!("paasmaker-test-ports-{first}")).ok()?;
        let range = Self { ports: first..=first + PORTS_PER_RANGE - 1, _lock: UnixDatagram::bind_addr(&name).ok()? };
        range.ports().all(host::port::is_free).then_some(range)
    }

    /// The ports.
    pub fn ports(&self) -> RangeInclusive<u16> {
        self.ports.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_not_given_out_twice() {
        let range = PortRange::take().unwrap();

        assert!(PortRange::starting_at(*range.ports().start()).is_none());
    }
}
