//! The addresses at which others reach this machine: from its settings, or else detected.
//!
//! The address that was detected at joining is the machine's home address: a machine with several addresses must not
//! move just because it asked another pacemaker. If the machine loses that address, a new address is detected
//! ([`ConfiguredAddresses::detect_change`]) as at joining: the local address of the route to the cluster. When the
//! machine has its home address again, as after a switch has restarted, it returns to that address.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _, UdpSocket};

use crate::error::{Error, Reason};
use crate::settings::{DEFAULT_API_PORT, Endpoint};

/// Addresses that are reserved for documentation. Looking up the routes to them sends nothing.
const PROBE_TARGETS: [&str; 2] = ["192.0.2.1:9", "[2001:db8:ffff::1]:9"];

/// The addresses at which others reach a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AdvertisedAddresses {
    /// The address of its API.
    pub(crate) advertise: Endpoint,
    /// The address of its instances.
    pub(crate) instances: IpAddr,
}

/// The addresses that are set in the configuration; the others are detected.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConfiguredAddresses {
    /// The address of its API.
    pub(crate) advertise: Option<Endpoint>,
    /// The address of its instances.
    pub(crate) instance_address: Option<IpAddr>,
}

impl ConfiguredAddresses {
    /// Detects the addresses that are not set. `previous` is the last result, and `peers` are the cluster's
    /// addresses.
    ///
    /// Blocks if the system has to resolve a name.
    pub(crate) fn find(&self, previous: Option<&Endpoint>, peers: &[String]) -> Result<AdvertisedAddresses, Error> {
        let advertise = match (&self.advertise, previous) {
            (Some(configured), _) => configured.clone(),
            (None, Some(previous)) if !is_lost(previous) => previous.clone(),
            // Without a network, as during a boot, the node starts with its previous address.
            (None, Some(previous)) => local_endpoint(previous, peers).unwrap_or_else(|| previous.clone()),
            (None, None) => first_endpoint(peers)?,
        };
        let instances = match self.instance_address {
            Some(address) => address,
            None => address_of(&advertise)?,
        };
        Ok(AdvertisedAddresses { advertise, instances })
    }

    /// The new addresses of a node that was reached at `current`, if they have changed.
    ///
    /// Blocks like [`find`](Self::find), but only if the machine has lost an address or has its home address again.
    pub(crate) fn detect_change(
        &self,
        original: &Endpoint,
        current: &AdvertisedAddresses,
        peers: &[String],
    ) -> Option<AdvertisedAddresses> {
        let is_back = *original != current.advertise && !is_lost(original);
        let previous = if is_back {
            original
        } else if current.is_lost() {
            &current.advertise
        } else {
            return None;
        };

        let detected = self.find(Some(previous), peers).ok()?;
        // A listener on all IPv4 addresses cannot be reached over IPv6, and vice versa.
        let is_same_family = detected.instances.is_ipv4() == current.instances.is_ipv4();
        (detected != *current && is_same_family).then_some(detected)
    }
}

impl AdvertisedAddresses {
    /// True if the machine lacks one of these addresses, as is always the case behind a gateway.
    pub(crate) fn is_lost(&self) -> bool {
        is_lost(&self.advertise) || !heart::is_local(self.instances)
    }
}

/// True for an address that this machine does not have. Names are not checked.
fn is_lost(endpoint: &Endpoint) -> bool {
    endpoint.host.parse::<IpAddr>().is_ok_and(|address| !heart::is_local(address))
}

/// The wildcard address of the same IP version.
fn wildcard(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    }
}

/// This machine's address on the route to the cluster, with the default port.
fn first_endpoint(peers: &[String]) -> Result<Endpoint, Error> {
    let fallback = PROBE_TARGETS.map(str::to_owned);
    let targets = if peers.is_empty() { &fallback[..] } else { peers };
    local_ip_for_any(targets.iter().map(String::as_str))
        .map(|address| Endpoint { host: address.to_string(), port: DEFAULT_API_PORT })
        .ok_or_else(|| Error::new("find this machine's address", Reason::NoNetwork))
}

/// The new address of a machine that was reached at `previous`. Tries the routes to other pacemakers first, then the
/// route to its previous network, then the default route.
fn local_endpoint(previous: &Endpoint, peers: &[String]) -> Option<Endpoint> {
    let previous_text = previous.to_string();
    let targets = peers
        .iter()
        .map(String::as_str)
        .filter(|target| strip_scheme(target) != previous_text)
        .chain([previous_text.as_str(), PROBE_TARGETS[0]]);
    local_ip_for_any(targets).map(|address| Endpoint { host: address.to_string(), port: previous.port })
}

fn local_ip_for_any<'a>(mut targets: impl Iterator<Item = &'a str>) -> Option<IpAddr> {
    let is_usable = |address: &IpAddr| !address.is_unspecified();
    targets.find_map(|target| local_ip_for(target).ok().filter(is_usable))
}

/// The local address of the route to `target`; sends no packet.
fn local_ip_for(target: &str) -> std::io::Result<IpAddr> {
    let remote = strip_scheme(target)
        .to_socket_addrs()?
        .next()
        .ok_or_else(|| std::io::Error::from(std::io::ErrorKind::NotFound))?;
    let socket = UdpSocket::bind(SocketAddr::new(wildcard(remote.ip()), 0))?;
    socket.connect(remote)?;
    socket.local_addr().map(|address| address.ip())
}

fn strip_scheme(target: &str) -> &str {
    target.trim_start_matches("https://")
}

fn address_of(endpoint: &Endpoint) -> Result<IpAddr, Error> {
    if let Ok(address) = endpoint.host.parse::<IpAddr>() {
        if address.is_unspecified() {
            return Err(Error::setting(
                "advertise",
                "is the address at which others reach this machine, so it cannot be 0.0.0.0 or ::",
            ));
        }
        return Ok(address);
    }

    let lookup_error = |error| {
        let action = format!("find the address of `{}`", endpoint.host);
        Error::new(action, Reason::Lookup(error))
    };
    (endpoint.host.as_str(), endpoint.port)
        .to_socket_addrs()
        .map_err(lookup_error)?
        .map(|address| address.ip())
        .next()
        .ok_or_else(|| lookup_error(std::io::Error::other("the name has no address")))
}

/// This machine's addresses on its default routes, IPv4 first.
pub fn outgoing_addresses() -> Vec<IpAddr> {
    PROBE_TARGETS.iter().filter_map(|target| local_ip_for(target).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An address that no machine has.
    const LOST_ADDRESS: &str = "192.0.2.7:4999";
    const CLUSTER_URL: &str = "https://127.0.0.1:1";

    fn endpoint(text: &str) -> Endpoint {
        text.parse().unwrap()
    }

    fn advertised(advertise: &str) -> AdvertisedAddresses {
        let advertise = endpoint(advertise);
        AdvertisedAddresses { instances: advertise.host.parse().unwrap(), advertise }
    }

    #[test]
    fn detected_address_is_kept_while_the_machine_still_has_it() {
        let configured = ConfiguredAddresses::default();
        let peers = [CLUSTER_URL.to_owned()];
        let home = endpoint("127.0.0.7:4999");

        let detected = configured.find(Some(&home), &peers).unwrap();

        assert_eq!(detected, advertised("127.0.0.7:4999"));
        assert_eq!(configured.detect_change(&home, &detected, &peers), None);

        // The machine was elsewhere, and has its home address again.
        let elsewhere = advertised("127.0.0.8:4999");
        assert_eq!(configured.detect_change(&home, &elsewhere, &peers), Some(detected));
    }

    #[test]
    fn lost_address_is_detected_again_from_the_route_to_the_cluster() {
        let peers = [format!("https://{LOST_ADDRESS}"), CLUSTER_URL.to_owned()];

        let moved =
            ConfiguredAddresses::default().detect_change(&endpoint(LOST_ADDRESS), &advertised(LOST_ADDRESS), &peers);

        assert_eq!(moved, Some(advertised("127.0.0.1:4999")));
    }

    #[test]
    fn configured_addresses_are_never_replaced() {
        let peers = [CLUSTER_URL.to_owned()];
        let configured = ConfiguredAddresses { advertise: Some(endpoint(LOST_ADDRESS)), instance_address: None };
        assert_eq!(configured.detect_change(&endpoint(LOST_ADDRESS), &advertised(LOST_ADDRESS), &peers), None);

        let configured = ConfiguredAddresses { advertise: None, instance_address: Some("192.0.2.7".parse().unwrap()) };
        let moved = configured.detect_change(&endpoint(LOST_ADDRESS), &advertised(LOST_ADDRESS), &peers).unwrap();
        assert_eq!(moved.advertise, endpoint("127.0.0.1:4999"));
        assert_eq!(moved.instances, advertised(LOST_ADDRESS).instances);
    }
}
