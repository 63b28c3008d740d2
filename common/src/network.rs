//! Address ranges in CIDR form.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A range of addresses such as `10.0.0.0/8` or `fd00::/8`, or a single address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
pub struct Network {
    /// The first address. IPv4 addresses are mapped to IPv6, so that one comparison works for both.
    prefix: u128,
    /// The length of the prefix, out of 128 bits.
    length: u32,
}

/// The text is not an address range.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{found}` is not an address range; write `10.0.0.0/8`, `fd00::/8` or a single address")]
pub struct NetworkError {
    /// The text.
    pub found: String,
}

impl Network {
    /// True if the range contains `address`. An IPv4-mapped IPv6 address is treated as IPv4.
    pub fn contains(&self, address: IpAddr) -> bool {
        bits(address) & mask(self.length) == self.prefix
    }

    /// True if the range contains all addresses of `other`.
    pub fn covers(&self, other: &Self) -> bool {
        self.length <= other.length && other.prefix & mask(self.length) == self.prefix
    }

    /// True if the range begins with a loopback address, as `127.0.0.0/8` and `::1` do.
    pub fn is_loopback(&self) -> bool {
        Ipv6Addr::from(self.prefix).to_canonical().is_loopback()
    }
}

impl From<IpAddr> for Network {
    fn from(address: IpAddr) -> Self {
        Self { prefix: bits(address), length: 128 }
    }
}

impl FromStr for Network {
    type Err = NetworkError;

    fn from_str(text: &str) -> Result<Self, NetworkError> {
        let invalid = || NetworkError { found: text.to_owned() };
        let (address, length) = match text.split_once('/') {
            Some((address, length)) => (address, Some(length)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().map_err(|_| invalid())?;

        let (width, offset) = match address {
            IpAddr::V4(_) => (32, 96),
            IpAddr::V6(_) => (128, 0),
        };
        let length = match length {
            Some(digits) => digits.parse::<u32>().map_err(|_| invalid())?,
            None => width,
        };
        if length > width {
            return Err(invalid());
        }

        let length = length.saturating_add(offset);
        Ok(Self { prefix: bits(address) & mask(length), length })
    }
}

crate::try_from_string!(Network);

impl From<Network> for String {
    fn from(network: Network) -> Self {
        network.to_string()
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = Ipv6Addr::from(self.prefix).to_canonical();
        match address {
            IpAddr::V4(_) => write!(f, "{address}/{}", self.length.saturating_sub(96)),
            IpAddr::V6(_) => write!(f, "{address}/{}", self.length),
        }
    }
}

fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u128::from(address.to_ipv6_mapped()),
        IpAddr::V6(address) => u128::from(address),
    }
}

fn mask(length: u32) -> u128 {
    u128::MAX.checked_shl(128_u32.saturating_sub(length)).unwrap_or(0)
}

/// The header in which a router names the visitor behind several proxies. It is trusted only if `Connection` names it:
/// routers of all releases remove a client's `Connection`, so a visitor cannot forge that header.
pub const VISITOR_HEADER: &str = "x-forwarded-visitor";

/// The option in a response's `Connection` with which `pm static` lets routers cache a file. Routers of all releases
/// remove that header, so visitors never see it.
pub const CACHEABLE: &str = "pm-cacheable";

/// The address in an entry of `X-Forwarded-For`. Some proxies add a port.
pub fn forwarded_address(entry: &str) -> Option<IpAddr> {
    let entry = entry.trim();
    let with_port = || entry.parse::<std::net::SocketAddr>().map(|address| address.ip());
    entry.parse().or_else(|_| with_port()).ok()
}

/// Addresses or networks, separated by commas.
pub fn list(addresses: &[impl fmt::Display]) -> String {
    let texts: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    texts.join(", ")
}

/// True for an address that the internet cannot reach.
pub fn is_private(address: IpAddr) -> bool {
    const PRIVATE_NETWORKS: &str = "10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 169.254.0.0/16 172.16.0.0/12 192.168.0.0/16 \
         198.18.0.0/15 ::1 fc00::/7 fe80::/10";
    PRIVATE_NETWORKS.split(' ').any(|network| network.parse().is_ok_and(|network: Network| network.contains(address)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_contain_only_their_own_addresses() {
        let network: Network = "10.1.0.0/16".parse().unwrap();
        assert!(network.contains("10.1.255.3".parse().unwrap()));
        assert!(network.contains("::ffff:10.1.0.1".parse().unwrap()));
        assert!(!network.contains("10.2.0.0".parse().unwrap()));
        assert!(!network.contains("fd00::1".parse().unwrap()));
        assert_eq!(network.to_string(), "10.1.0.0/16");

        let single: Network = "fd00::7".parse().unwrap();
        assert!(single.contains("fd00::7".parse().unwrap()));
        assert!(!single.contains("fd00::8".parse().unwrap()));

        let everything: Network = "::/0".parse().unwrap();
        assert!(everything.contains("192.0.2.1".parse().unwrap()));

        for bad in ["", "10.0.0.0/33", "10.0.0/8", "::/129", "a", "1.2.3.4/-1"] {
            assert!(bad.parse::<Network>().is_err(), "{bad}");
        }
    }
}
